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
			files.Listed[t.Archives[i].Saved] = listed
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

	members, err := pl.checkFileSteps(ctx, req, w, p)
	if err == nil {
		plan.CheckMembers(p, pl.fleet.Assess(req.Spec, w), members)
		return
	}

	note := blocker.Skipped("").Note("", "")
	if errors.Is(err, errdefs.ErrRefused) {
		note.Kind = homelabv1.NoteKind_NOTE_KIND_REFUSED
	}
	note.Text, note.WaysOut = remediation.TextOf(err).Fields()
	plan.Refuse(p, note)
}

// checkFileSteps checks the files in each guest, and then the pods of the whole claims. It returns the members of their workloads.
func (pl *Planner) checkFileSteps(ctx context.Context, req Request, w fleet.State, p *homelabv1.Plan) ([]*homelabv1.ClaimUser, error) {
	var server string
	claims := &homelabv1.FileRestore{}
	for _, s := range p.GetSteps() {
		switch s.GetAction() {
		case homelabv1.Action_ACTION_SWAP_FILES:
			if _, err := pl.checkRestore(ctx, req, w, s.GetGuest(), &agentv1.CheckRestoreRequest{Files: s.GetFiles()}); err != nil {
				return nil, err
			}
		case homelabv1.Action_ACTION_REPLACE_PODS:
			server = s.GetThrough()
			claims.Targets = append(claims.Targets, s.GetFiles().GetTargets()...)
		default:
		}
	}
	if server == "" {
		return nil, nil
	}

	resp, err := pl.checkRestore(ctx, req, w, server, &agentv1.CheckRestoreRequest{Files: claims, Pods: true})
	return resp.GetMembers(), err
}

func (pl *Planner) checkRestore(
	ctx context.Context, req Request, w fleet.State, guest string, check *agentv1.CheckRestoreRequest,
) (_ *agentv1.CheckRestoreResponse, err error) {
	rec := w.Guests[guest]
	if check.Want, err = pl.fleet.Signer.GuestWant(req.Spec, rec); err != nil {
		return nil, err
	}
	client, err := pl.fleet.Agents.Client(rec.Host, pl.fleet.AddressOf(rec.Host))
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, checkFilesTimeout)
	defer cancel()
	return client.CheckRestore(ctx, check)
}
