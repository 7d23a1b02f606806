package request

import (
	"context"
	"errors"
	"path"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// SearchFileLists adds to a restore of files what the lists of the backups and the guests say about its targets. It asks once, so that all plans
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
	files.Folders = map[string]assess.ComparedFolder{}
	st := pl.fleet.Assess(req.Spec, w)
	for _, name := range files.Targets {
		t, reason := st.FindFileTarget(name)
		if reason.Blocks() {
			continue
		}

		if files.MayAdd(t) {
			files.Folders[t.Name] = pl.compareFolder(ctx, req, t, st.ArchivesForMissingFiles(t), true)
		} else {
			files.Folders[t.Name] = pl.compareFolder(ctx, req, t, t.Archives, false)
		}
		if t.Path == "" && !files.Adds(t) { // each of the backups has the whole volume
			continue
		}

		history, _ := pl.fleet.SearchFileLists(ctx, t, nil) // a restore needs no list
		files.Indexed = append(files.Indexed, history.GetIndexed()...)
		for i, listed := range history.GetBackups() {
			files.Listed[t.Archives[i].Saved] = listed
		}
	}
}

func (pl *Planner) compareFolder(
	ctx context.Context, req Request, t *assess.FileTarget, archives []assess.VolumeArchive, findsMissing bool,
) assess.ComparedFolder {
	comparison, err := pl.fleet.CompareFolder(ctx, req.Spec, t, archives, findsMissing)
	if err != nil {
		return assess.ComparedFolder{Failure: remediation.TextOf(err).WithoutFixes()}
	}
	return assess.ComparedFolder{FolderComparison: comparison, Archives: archives}
}

// findDatabases compares the local claims of each pod that has several, one of which goes back. An operator's claims go back together
// in any case.
func (pl *Planner) findDatabases(ctx context.Context, req Request, st *assess.State, members []*homelabv1.ClaimUser, swapped []*homelabv1.RestoreTarget) {
	files := req.Options.Op.Files
	if files.Folders == nil {
		files.Folders = map[string]assess.ComparedFolder{}
	}

	for _, m := range members {
		local := st.LocalClaims(m)
		own := xslices.Filter(swapped, func(t *homelabv1.RestoreTarget) bool { return slices.Contains(local, t.GetClaim()) })
		if m.GetOfOperator() || len(local) < 2 || len(own) == 0 {
			continue
		}

		for _, claim := range local {
			t, _ := st.FindFileTarget(claim) // it is local
			if _, isCompared := files.Folders[claim]; !isCompared {
				files.Folders[claim] = pl.compareFolder(ctx, req, t, t.Archives, false)
			}
		}
		for _, target := range own {
			pl.findCopiedDatabases(ctx, req, st, target)
		}
	}
}

// findCopiedDatabases adds the databases in the copy of a claim, once that exists. If the claim was wiped and its backup has no list,
// nothing else shows them.
func (pl *Planner) findCopiedDatabases(ctx context.Context, req Request, st *assess.State, target *homelabv1.RestoreTarget) {
	files := req.Options.Op.Files
	folder := files.Folders[target.GetClaim()]
	if files.Undo || folder.Failure != "" || folder.HasServerDatabase() {
		return
	}

	t, _ := st.FindFileTarget(target.GetClaim()) // it is local
	t.Volume = path.Join(t.Mount, words.RestoreFolder, target.GetEntry(), "copy")
	copied := pl.compareFolder(ctx, req, t, nil, false)
	folder.Failure = copied.Failure
	folder.Databases = append(folder.Databases, copied.GetDatabases()...)
	files.Folders[target.GetClaim()] = folder
}

// checkFilesTimeout limits a question about a restore of files. The guest lists all files of a folder for it.
const checkFilesTimeout = 90 * time.Second

// refuseForFiles asks the guests and the cluster whether the files of a restore can be replaced now, and otherwise refuses the plan.
func (pl *Planner) refuseForFiles(ctx context.Context, req Request, w fleet.State, p *homelabv1.Plan) {
	if !req.Is(assess.OpRestoreFiles) {
		return
	}

	st := pl.fleet.Assess(req.Spec, w)
	members, err := pl.checkFileSteps(ctx, req, w, st, p)
	if err == nil {
		plan.CheckMembers(p, st, members)
		return
	}

	note := blocker.Skipped("").Note("", "")
	if errors.Is(err, errdefs.ErrRefused) {
		note.Kind = homelabv1.NoteKind_NOTE_KIND_REFUSED
	}
	note.Text, note.WaysOut = remediation.TextOf(err).Fields()
	plan.Refuse(p, note)
}

// checkFileSteps checks the files in each guest, and then the pods of the claims that go back. It returns the members of their workloads.
func (pl *Planner) checkFileSteps(ctx context.Context, req Request, w fleet.State, st *assess.State, p *homelabv1.Plan) ([]*homelabv1.ClaimUser, error) {
	var server string
	var swapped []*homelabv1.RestoreTarget
	pods := &agentv1.CheckRestoreRequest{Files: &homelabv1.FileRestore{}, Pods: true}
	for _, s := range p.GetSteps() {
		switch s.GetAction() {
		case homelabv1.Action_ACTION_SWAP_FILES:
			if _, err := pl.checkRestore(ctx, req, w, s.GetGuest(), &agentv1.CheckRestoreRequest{Files: s.GetFiles()}); err != nil {
				return nil, err
			}
			swapped = append(swapped, s.GetFiles().GetTargets()...)
		case homelabv1.Action_ACTION_REPLACE_PODS:
			server = s.GetThrough()
			pods.Files.Targets = append(pods.Files.Targets, s.GetFiles().GetTargets()...)
		default:
		}
	}

	if partial, through, reason := plan.PartialClaims(st); len(swapped) > 0 && len(partial) > 0 {
		if reason.Blocks() {
			return nil, remediation.Errorf("%v", reason.TextWithFixes())
		}
		pods.OtherClaims = partial
		server = through.Name
	}
	if server == "" {
		return nil, nil
	}

	resp, err := pl.checkRestore(ctx, req, w, server, pods)
	pl.findDatabases(ctx, req, st, resp.GetMembers(), swapped)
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
