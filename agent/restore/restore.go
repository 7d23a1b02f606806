// Package restore gets files back from the backups of VMs, while their applications run. It also restores lost VMs; see vm.go.
//
// For a copy, the host agent reads the archive where it lies, and serves one of its disks to the guest; see serve.go. The guest mounts that
// disk, and copies the files beside the present ones. That is a long step. Another step then swaps the files by
// renames. restore.sh describes the state in the guest. A folder may get only its missing files; see missing.go. A test of a backup
// only scans the disk; see scan.go.
//
// Each copy has a record on the host from before its first change until nothing is left of it; see cleanup.go.
package restore

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"

	"github.com/homeiac/homelab/agent/archive"
	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/filelist"
	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Restorer restores the files and the VMs of one host.
type Restorer struct {
	Driver   driver.Full
	Host     *host.Host
	Guests   *guest.Finder
	Archives *archive.Store
	Lists    *filelist.Lists
	Dir      string // has the records
	Log      *slog.Logger

	mu        sync.Mutex
	active    map[string]*activeRestore // by the name of its record
	leftovers map[string]string         // why a clean-up has failed
}

// Check returns ErrRefused if one of the targets cannot be replaced now.
func (r *Restorer) Check(ctx context.Context, want *homelabv1.GuestWant, files *homelabv1.FileRestore) error {
	check := verbCheck
	if files.GetUndo() {
		check = verbCheckUndo
	}
	_, err := r.runForEach(ctx, want, files, check)
	return err
}

// Swap is the handler that puts copies in place, or undoes that. It is safe to repeat.
func (r *Restorer) Swap(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	files := req.GetStep().GetFiles()
	do := verbSwap
	if files.GetUndo() {
		do = verbUndo
	}
	var names []string
	for _, t := range files.GetTargets() {
		names = append(names, t.GetName())
	}

	// The targets belong together, so all are checked before the first changes.
	if len(names) > 1 {
		if err := r.Check(ctx, req.GetWant(), files); err != nil {
			return nil, err
		}
	}
	var outputs []string
	err := e.Call(step.CallGuest, append([]string{"swap"}, names...), func() (_ int, err error) {
		outputs, err = r.runForEach(ctx, req.GetWant(), files, do)
		return 0, err
	})
	if err != nil {
		return nil, err
	}
	return step.Done(true, "%s", reportSwap(files, outputs, e)), nil
}

// reportSwap says what has happened to each target, and warns if one got nothing. The output of an addition is the number of its paths.
func reportSwap(files *homelabv1.FileRestore, outputs []string, e step.Emit) string {
	var all []string
	for i, t := range files.GetTargets() {
		added, _ := strconv.Atoi(outputs[i]) // only an addition prints a number
		switch {
		case files.GetUndo():
			all = append(all, "undid the restore of "+t.GetName())
		case t.GetAddition() == nil:
			all = append(all, "restored "+t.GetName())
		case added == 0:
			e.Warnf("no file was added to %s, because the backup has none that it lacks", t.GetName())
			all = append(all, "left "+t.GetName()+" as it is")
		default:
			all = append(all, fmt.Sprintf("files and folders added to %s: %d", t.GetName(), added))
		}
	}
	return strings.Join(all, "; ")
}

// runForEach runs a verb for each target, and returns the outputs.
func (r *Restorer) runForEach(ctx context.Context, want *homelabv1.GuestWant, files *homelabv1.FileRestore, v verb) (outputs []string, _ error) {
	shell, err := r.Guests.Open(ctx, want)
	if err != nil {
		return nil, err
	}
	defer shell.Close()

	name := want.GetIdentity().GetGuest()
	if v == verbCheck {
		if err := checkCanRead(ctx, shell, name); err != nil {
			return nil, err
		}
	}
	for _, t := range files.GetTargets() {
		output, err := runScript(ctx, shell, v, target{t, name})
		if err != nil {
			return nil, err
		}
		outputs = append(outputs, output)
	}
	return outputs, nil
}
