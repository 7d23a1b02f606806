package request

import (
	"context"
	"errors"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

// SearchFileLists adds to a restore of files what the lists of the backups say about its targets. It asks once, so that all plans
// of a request choose the same backups.
func (pl *Planner) SearchFileLists(ctx context.Context, req Request, w fleet.State) {
	if !req.Is(assess.OpRestoreFiles) {
		return
	}
	files := req.Options.Op.Files
	if files.Undo || files.Listed != nil {
		return
	}

	files.Listed = map[assess.SavedPath]*homelabv1.ListedFile{}
	st := pl.fleet.Assess(req.Spec, w)
	for _, name := range files.Targets {
		t, reason := st.FindFileTarget(name)
		if reason.Blocks() || t.Path == "" { // each of the backups has the whole volume
			continue
		}

		history, _ := pl.fleet.SearchFileLists(ctx, t, nil) // a restore needs no list
		files.Indexed = append(files.Indexed, history.GetIndexed()...)
		for i, listed := range history.GetBackups() {
			files.Listed[t.Backups[i].Saved] = listed
		}
	}
}

// checkFilesTimeout limits a question about a restore of files. The guest lists all files of a folder for it.
const checkFilesTimeout = 90 * time.Second

// refuseForFiles asks the guests and the cluster whether the files of a restore can be replaced now, and otherwise refuses the plan.
func (pl *Planner) refuseForFiles(ctx context.Context, req Request, w fleet.State, p *homelabv1.Plan) {
	if !req.Is(assess.OpRestoreFiles) {
		return
	}

	var server string
	var err error
	claims := &homelabv1.FileRestore{}
	for _, s := range p.GetSteps() {
		switch {
		case s.GetAction() == homelabv1.Action_ACTION_SWAP_FILES && err == nil:
			err = pl.checkRestore(ctx, req, w, s.GetGuest(), &agentv1.CheckRestoreRequest{Files: s.GetFiles()})
		case s.GetAction() == homelabv1.Action_ACTION_REPLACE_PODS:
			server = s.GetThrough()
			claims.Targets = append(claims.Targets, s.GetFiles().GetTargets()...)
		}
	}
	if err == nil && server != "" {
		err = pl.checkRestore(ctx, req, w, server, &agentv1.CheckRestoreRequest{Files: claims, Pods: true})
	}
	if err == nil {
		return
	}

	note := blocker.Skipped("").Note("", "")
	if errors.Is(err, errdefs.ErrRefused) {
		note.Kind = homelabv1.NoteKind_NOTE_KIND_REFUSED
	}
	note.Text, note.WaysOut = remediation.TextOf(err).Fields()
	plan.Refuse(p, note)
}

func (pl *Planner) checkRestore(ctx context.Context, req Request, w fleet.State, guest string, check *agentv1.CheckRestoreRequest) (err error) {
	rec := w.Guests[guest]
	if check.Want, err = pl.fleet.Signer.GuestWant(req.Spec, rec); err != nil {
		return err
	}
	client, err := pl.fleet.Agents.Client(rec.Host, pl.fleet.AddressOf(rec.Host))
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, checkFilesTimeout)
	defer cancel()
	_, err = client.CheckRestore(ctx, check)
	return err
}
