package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/text/human"
)

// A copy cleans up when it ends. If that fails, or if the agent is killed, the copy's record remains, and RemoveLeftovers tries again.

const (
	cleanUpTimeout = 30 * time.Minute
	// guestTimeout limits the wait for a guest that may hang. The unplugging is then tried anyway, and repeated until the guest runs.
	guestTimeout  = 30 * time.Second
	retryInterval = 15 * time.Second
)

// activeCopy is a copy, or a clean-up, that is in progress.
type activeCopy struct {
	uuid   string // of its spare VM
	cancel context.CancelCauseFunc
	ended  chan struct{}
}

// claim reserves a spare VMID until release is called.
func (r *Restorer) claim(vmid int32, uuid string, cancel context.CancelCauseFunc) (release func(), err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.active[vmid] != nil {
		return nil, errdefs.Errorf(errdefs.ErrBusy, "another restore is using VM %d; try again when it has ended", vmid)
	}
	if r.active == nil {
		r.active = map[int32]*activeCopy{}
		r.leftovers = map[int32]string{}
	}

	c := &activeCopy{uuid, cancel, make(chan struct{})}
	r.active[vmid] = c
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.active, vmid)
		close(c.ended)
	}, nil
}

// End ends the copy with a spare VM, and waits for its clean-up.
func (r *Restorer) End(ctx context.Context, spare *homelabv1.Identity) error {
	r.mu.Lock()
	c := r.active[spare.GetVmid()]
	r.mu.Unlock()
	if c == nil || c.uuid != spare.GetUuid() {
		return nil
	}

	c.cancel(nil)
	select {
	case <-c.ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Leftover says why a clean-up has failed, or returns "".
func (r *Restorer) Leftover() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(slices.Sorted(maps.Values(r.leftovers)), "; ")
}

// RemoveLeftovers cleans up after the restores that have not, until ctx ends.
func (r *Restorer) RemoveLeftovers(ctx context.Context) {
	for more := true; more; more = sleep.For(ctx, retryInterval) {
		paths, _ := filepath.Glob(filepath.Join(r.Dir, "*")) // the pattern is valid
		for _, path := range paths {
			r.removeLeftover(ctx, path)
		}
	}
}

func (r *Restorer) removeLeftover(ctx context.Context, path string) {
	suffix := filepath.Ext(path)
	vmid, err := strconv.ParseInt(strings.TrimSuffix(filepath.Base(path), suffix), 10, 32)
	if err != nil { // a record is being written
		return
	}
	release, err := r.claim(int32(vmid), "", nil)
	if err != nil {
		return
	}
	defer release()

	req := &agentv1.CopyFilesRequest{}
	switch {
	case suffix == vmRecordSuffix:
		r.cleanUpVM(ctx, int32(vmid), path, discardEvent)
	case readRecord(path, req) == nil: // otherwise the copy has ended meanwhile, or its record proves nothing
		r.cleanUp(ctx, req, discardEvent)
	}
}

// cleanUp removes all that a copy has left, or remembers why it could not.
func (r *Restorer) cleanUp(ctx context.Context, req *agentv1.CopyFilesRequest, e step.Emit) {
	vmid := req.GetSpare().GetVmid()
	what := fmt.Sprintf("VM %d or its copy in %s", vmid, req.GetWant().GetIdentity().GetGuest())
	r.tryCleanUp(ctx, vmid, what, func(ctx context.Context) error { return r.removeAll(ctx, req, e) })
}

// tryCleanUp calls remove, and remembers its failure for Leftover.
func (r *Restorer) tryCleanUp(ctx context.Context, vmid int32, what string, remove func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, cleanUpTimeout)
	defer cancel()
	err := remove(ctx)

	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.leftovers, vmid)
	if err != nil {
		r.Log.Warn("restore not cleaned up", "vmid", vmid, "error", err)
		r.leftovers[vmid] = what + ": " + human.FirstLine(err.Error())
	}
}

func (r *Restorer) removeAll(ctx context.Context, req *agentv1.CopyFilesRequest, e step.Emit) error {
	stopErr := r.stopCopy(ctx, req.GetWant())
	if err := r.detach(ctx, req, e); err != nil {
		return err
	}

	// The copy cannot be reached in a VM that was recreated or has moved.
	switch {
	case errors.Is(stopErr, errOtherVM):
	case stopErr != nil:
		return stopErr
	case req.GetTests(): // a discard would also finish the exchanges of other restores
	default:
		if err := r.runForEach(ctx, req.GetWant(), req.GetFiles(), verbDiscard); err != nil {
			return err
		}
	}
	return durable.Remove(r.recordPath(req.GetSpare().GetVmid()))
}

var errOtherVM = errors.New("the guest has another VM by now")

func (r *Restorer) stopCopy(ctx context.Context, want *homelabv1.GuestWant) error {
	ctx, cancel := context.WithTimeout(ctx, guestTimeout)
	defer cancel()
	switch vm, _, err := r.Guests.FindAnyVM(ctx, want.GetIdentity().GetVmid()); {
	case err != nil:
		return err
	case vm.GetMark() != want.GetIdentity().GetMark():
		return errOtherVM
	}

	shell, err := r.Guests.Open(ctx, want)
	if err != nil {
		return err
	}
	defer shell.Close()
	_, err = shell.Run(ctx, stopCopyScript, nil)
	return err
}

func (r *Restorer) detach(ctx context.Context, req *agentv1.CopyFilesRequest, e step.Emit) error {
	detach := &driverv1.DetachArchiveRequest{Identity: req.GetWant().GetIdentity(), Spare: req.GetSpare(), Storage: req.GetFiles().GetStorage()}
	_, err := r.Driver.DetachArchive(ctx, detach, driver.Report(e))
	return err
}

func (r *Restorer) recordPath(vmid int32) string {
	return filepath.Join(r.Dir, fmt.Sprint(vmid, ".json"))
}

func (r *Restorer) writeRecord(path string, req proto.Message) error {
	data, err := protojson.Marshal(req)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(r.Dir, 0o700); err != nil {
		return err
	}
	return durable.Write(path, data)
}

func readRecord(path string, req proto.Message) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, req)
}
