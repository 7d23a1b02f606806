package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
	"uuid"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// endCopyTimeout limits the wait for a host agent's clean-up, which continues afterwards.
const endCopyTimeout = 3 * time.Minute

// fileCopies has the open calls of a run's copies. A host agent keeps a copy as long as its call lasts.
type fileCopies struct {
	mu   sync.Mutex
	ends []func()
}

func (c *fileCopies) add(end func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ends = append(c.ends, end)
}

// end has the host agents delete the copies that were not used. No other run waits for that.
func (c *fileCopies) end(lock FleetLock) {
	if len(c.ends) == 0 {
		return
	}

	lock.Release()
	for _, end := range c.ends {
		end()
	}
}

// copyFiles returns when the host agent has made the copy of a step.
func (r *run) copyFiles(ctx context.Context, s *homelabv1.Step) error {
	client, err := r.agentOf(s)
	if err != nil {
		return err
	}

	id := uuid.NewV4().String()
	call, hangUp := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, hangUp)()
	r.copies.add(func() {
		hangUp()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endCopyTimeout)
		defer cancel()
		_, _ = client.EndCopy(ctx, &agentv1.EndCopyRequest{Id: id}) // the status reports what is left
	})

	_, err = r.readArchive(call, s, &agentv1.CopyFilesRequest{Id: id})
	if err == nil || errors.Is(err, errdefs.ErrRefused) || errors.Is(err, errdefs.ErrDamaged) {
		return err
	}
	return fmt.Errorf("%w\nno file was changed, and the host agent removes what is left", cmp.Or(context.Cause(ctx), err))
}

// readArchive completes a request with the guest and the files of a step, and returns when the host agent has read them.
func (r *run) readArchive(ctx context.Context, s *homelabv1.Step, req *agentv1.CopyFilesRequest) (_ []*homelabv1.VolumeContent, err error) {
	req.Files = s.GetFiles()
	if req.Want, err = r.fleet.Signer.GuestWant(r.req.Spec, r.guests[s.GetGuest()]); err != nil {
		return nil, err
	}
	client, err := r.agentOf(s)
	if err != nil {
		return nil, err
	}

	stream, err := client.CopyFiles(ctx, req)
	for err == nil {
		var resp *agentv1.CopyFilesResponse
		switch resp, err = stream.Recv(); {
		case resp.GetEvent() != nil:
			r.forwardStepEvent(s, resp.GetEvent())
		case err == nil:
			return resp.GetContents(), nil
		}
	}
	if errors.Is(err, errdefs.ErrDamaged) {
		r.fleet.RecordDamage(r.life, s.GetFiles().GetArchive())
	}
	return nil, err
}
