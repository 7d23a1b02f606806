package api

import (
	"errors"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
)

// HoldSelftest reserves the selftest until the caller disconnects, so that a second selftest cannot mistake the guests of
// the first for leftovers.
func (s *Service) HoldSelftest(_ *controllerv1.HoldSelftestRequest, stream controllerv1.ControllerService_HoldSelftestServer) error {
	ctx := stream.Context()
	table := s.Fleet.Store.SelftestLock
	caller, err := rpc.PeerIdentity(ctx)
	if err != nil {
		return err
	}

	lock, err := table.Acquire(ctx, caller.String(), s.Fleet.Now())
	if errors.Is(err, errdefs.ErrBusy) {
		return errdefs.Errorf(errdefs.ErrBusy, "nothing was done: another selftest is running; %v", remediation.Status.See())
	}
	if err != nil {
		return err
	}
	defer lock.Unlock()

	if err := stream.Send(&controllerv1.HoldSelftestResponse{}); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case <-s.Life.Done():
	case <-lock.Lost():
	}
	return nil
}
