package api

import (
	"cmp"
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/controller/status"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/spec"
)

// GetSpec returns a stored Spec.
func (s *Service) GetSpec(ctx context.Context, req *controllerv1.GetSpecRequest) (*controllerv1.GetSpecResponse, error) {
	chosen, err := s.Fleet.ChooseSpec(ctx, req.GetGuest())
	if err != nil || !chosen.IsStored() {
		return nil, cmp.Or(err, specs.ErrNone)
	}

	resp := &controllerv1.GetSpecResponse{File: chosen.File, Text: chosen.Text, By: chosen.By, At: status.Timestamp(chosen.At)}
	if !req.GetResolved() {
		return resp, nil
	}
	if chosen.Complete == nil {
		return nil, errUnreadable
	}

	stored, err := s.Fleet.ReadRecords(ctx, chosen.Complete)
	if err != nil {
		return nil, err
	}
	assigned := map[string]spec.Assigned{}
	for name, rec := range stored.Guests {
		if rec.Generation > 0 && rec.Lifecycle().VM != records.VMDeleted { // a key in the entry of an adopted guest would make apply manage that setting
			assigned[name] = spec.Assigned{VMID: rec.VMID, MACs: rec.MACs}
		}
	}

	resp.Text, err = chosen.Complete.Resolved(chosen.Text, assigned)
	return resp, err
}

// CreateBackup writes a backup of the fleet, and waits for its copies.
func (s *Service) CreateBackup(ctx context.Context, _ *controllerv1.CreateBackupRequest) (*controllerv1.CreateBackupResponse, error) {
	if err := s.observeAndStore(ctx); err != nil {
		return nil, err
	}
	all, err := s.addressedSpecs(ctx)
	if err != nil {
		return nil, err
	}

	resp, err := s.Backups.Create(ctx)
	if err != nil {
		return nil, err
	}
	resp.BacksUpGuests = slices.ContainsFunc(all, func(sp *spec.Spec) bool { return slices.ContainsFunc(sp.GuestNames(), sp.BacksUp) })
	return resp, nil
}

// ListBackups lists the backups at all destinations.
func (s *Service) ListBackups(ctx context.Context, _ *controllerv1.ListBackupsRequest) (*controllerv1.ListBackupsResponse, error) {
	if err := s.observeAndStore(ctx); err != nil {
		return nil, err
	}
	return s.Backups.List(ctx)
}

// GetBackup streams a backup.
func (s *Service) GetBackup(req *controllerv1.GetBackupRequest, stream controllerv1.ControllerService_GetBackupServer) error {
	file, err := s.Backups.Get(stream.Context(), req.GetName())
	if err != nil {
		return err
	}
	defer file.Close()
	return rpc.SendChunks(file, func(data []byte) error { return stream.Send(&controllerv1.GetBackupResponse{Data: data}) })
}

// observeAndStore observes all hosts now, and stores their addresses.
func (s *Service) observeAndStore(ctx context.Context) error {
	if _, err := s.Fleet.Specs(ctx); err != nil { // for their hosts
		return err
	}
	s.Fleet.Observer.Observe(ctx, s.Fleet.Targets(ctx, nil))
	return s.Fleet.StoreHosts(ctx)
}
