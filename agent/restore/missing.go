package restore

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"path"
	"strings"

	"github.com/homeiac/homelab/agent/filelist"
	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/sshexec"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/filename"
)

// copyMissing copies what a folder lacks from a saved disk into its entry. saved are the lists that the plan has compared. It compares
// them again, because the folder may have changed while the archive was read.
func copyMissing(ctx context.Context, shell Shell, t target, disk savedDisk, saved []filelist.Listing) error {
	run := func(ctx context.Context, argv []string, stdout io.Writer) (int, error) {
		return shell.RunCommand(ctx, argv, nil, stdout, io.Discard)
	}

	read := t.GetAddition().GetRead()
	hasNoList := len(saved) == 0
	if hasNoList {
		if err := runMounted(ctx, shell, verbList, t, disk); err != nil {
			return err
		}
		file := path.Join(t.GetMount(), words.RestoreFolder, t.GetEntry(), "saved.list")
		saved = append(saved, filelist.FileListing(run, file, strings.TrimSuffix("./"+filename.Unquote(t.GetPath()), "/")))
		read = []int32{0}
	}

	comparison, err := filelist.Compare(ctx, run, filelist.FolderOf(t.RestoreTarget), saved, true)
	if err != nil {
		return err
	}
	found, err := comparison.Describe(ctx)
	if err != nil {
		return err
	}
	refusal := words.WhyDatabaseForbidsAdding(t.GetName(), found, t.GetArchive())
	if hasNoList && !refusal.Exists() && len(found.GetMissing()) == 0 {
		refusal = words.WhyAddingIsNotEnough(t.GetName(), cmp.Or(t.GetAddition().GetNewest(), found.GetBackups()[0]), t.GetArchive())
	}
	if refusal.Exists() {
		return errdefs.Errorf(errdefs.ErrRefused, "%v", refusal)
	}

	var wanted bytes.Buffer
	if err := comparison.WriteWanted(ctx, read, &wanted); err != nil {
		return errdefs.Errorf(errdefs.ErrRefused, "%s: read the backup's list of files: %w", t.GetName(), err)
	}
	if err := sendWanted(ctx, shell, t, &wanted); err != nil {
		return err
	}
	return runMounted(ctx, shell, verbGather, t, disk)
}

// sendWanted stores a list of paths in the target's entry. The input of a script that mounts a saved disk is taken by that disk.
func sendWanted(ctx context.Context, shell Shell, t target, wanted io.Reader) error {
	var stdout, stderr sshexec.Output
	exit, err := shell.RunCommand(ctx, []string{"sh", "-c", locked + t.buildScript(verbWant, "")}, wanted, &stdout, &stderr)
	if err != nil {
		return err
	}
	return t.checkResult(verbCopy, guest.Result{Exit: exit, Stdout: stdout.Bytes(), Stderr: stderr.Bytes()})
}
