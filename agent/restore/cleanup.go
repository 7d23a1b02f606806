package restore

import (
	"context"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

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
	retryInterval  = 15 * time.Second
)

// activeRestore is a restore, or a clean-up, that is in progress.
type activeRestore struct {
	cancel context.CancelCauseFunc
	ended  chan struct{}
}

// claim reserves the name of a record until release is called.
func (r *Restorer) claim(record string, cancel context.CancelCauseFunc) (release func(), err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.active[record] != nil {
		return nil, errdefs.Errorf(errdefs.ErrBusy, "an earlier attempt of this restore is still active; try again when it has ended")
	}
	if r.active == nil {
		r.active = map[string]*activeRestore{}
		r.leftovers = map[string]string{}
	}

	c := &activeRestore{cancel, make(chan struct{})}
	r.active[record] = c
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.active, record)
		close(c.ended)
	}, nil
}

// End ends a copy, and waits for its clean-up.
func (r *Restorer) End(ctx context.Context, id string) error {
	r.mu.Lock()
	c := r.active[id+copyRecordSuffix]
	r.mu.Unlock()
	if c == nil {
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
	for more := true; more; more = sleep.Idle(ctx, retryInterval) {
		r.RemoveLeftoversOnce(ctx)
	}
}

// RemoveLeftoversOnce makes one attempt for each record.
func (r *Restorer) RemoveLeftoversOnce(ctx context.Context) {
	records, _ := os.ReadDir(r.Dir) // the first restore creates it
	for _, record := range records {
		r.removeLeftover(ctx, record.Name())
	}
}

func (r *Restorer) removeLeftover(ctx context.Context, record string) {
	release, err := r.claim(record, func(error) {})
	if err != nil {
		return
	}
	defer release()

	req := &agentv1.CopyFilesRequest{}
	switch filepath.Ext(record) {
	case vmRecordSuffix:
		r.cleanUpVM(ctx, record, discardEvent)
	case copyRecordSuffix:
		if r.readRecord(record, req) == nil { // otherwise the copy has ended meanwhile, or its record proves nothing
			r.cleanUpCopy(ctx, record, req)
		}
	}
}

// cleanUpCopy removes all that a copy has left, or remembers why it could not.
func (r *Restorer) cleanUpCopy(ctx context.Context, record string, req *agentv1.CopyFilesRequest) {
	what := "the copy in " + req.GetWant().GetIdentity().GetGuest()
	r.tryCleanUp(ctx, record, what, func(ctx context.Context) error { return r.removeCopy(ctx, record, req) })
}

// tryCleanUp calls remove, and remembers its failure for Leftover.
func (r *Restorer) tryCleanUp(ctx context.Context, record, what string, remove func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, cleanUpTimeout)
	defer cancel()
	err := remove(ctx)

	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.leftovers, record)
	if err != nil {
		r.Log.Warn("restore not cleaned up", "record", record, "error", err)
		r.leftovers[record] = what + ": " + human.FirstLine(err.Error())
	}
}

func (r *Restorer) removeCopy(ctx context.Context, record string, req *agentv1.CopyFilesRequest) error {
	id := req.GetWant().GetIdentity()
	if err := r.removeSpareVM(ctx, record, id); err != nil {
		return err
	}

	vm, _, err := r.Guests.FindAnyVM(ctx, id.GetVmid())
	if err != nil {
		return err
	}
	if vm.GetMark() == id.GetMark() && !req.GetTests() { // the copy cannot be reached in a VM that was recreated or has moved
		if _, err := r.runForEach(ctx, req.GetWant(), req.GetFiles(), verbDiscard); err != nil {
			return err
		}
	}
	return durable.Remove(r.recordPath(record))
}

// spareVMRecord is the part of a record of d8e9ef2 about the VM into which that release has unpacked the archive.
type spareVMRecord struct {
	Spare *homelabv1.Identity
	Files struct{ Storage string }
}

// removeSpareVM removes such a VM, if the record names one, and takes its disks out of the guest.
func (r *Restorer) removeSpareVM(ctx context.Context, record string, guest *homelabv1.Identity) error {
	data, err := os.ReadFile(r.recordPath(record))
	if err != nil {
		return err
	}
	var old spareVMRecord
	if err := json.Unmarshal(data, &old); err != nil || old.Spare == nil {
		return err
	}

	req := &driverv1.DiscardRestoreRequest{Identity: old.Spare, Storage: old.Files.Storage, PluggedInto: guest}
	_, err = r.Driver.DiscardRestore(ctx, req, discardEvent)
	return err
}

func (r *Restorer) recordPath(record string) string { return filepath.Join(r.Dir, record) }

func (r *Restorer) writeRecord(record string, req proto.Message) error {
	data, err := protojson.Marshal(req)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(r.Dir, 0o700); err != nil {
		return err
	}
	return durable.Write(r.recordPath(record), data)
}

func (r *Restorer) readRecord(record string, req proto.Message) error {
	data, err := os.ReadFile(r.recordPath(record))
	if err != nil {
		return err
	}
	return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, req)
}

func discardEvent(*homelabv1.Event) {}
