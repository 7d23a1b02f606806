package api

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/status"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
)

// Why returns the event log of one guest, and its current status.
func (s *Service) Why(ctx context.Context, req *controllerv1.WhyRequest) (*controllerv1.WhyResponse, error) {
	limit := int(req.GetLimit())
	if limit <= 0 {
		limit = 100
	}

	name := req.GetGuest()
	set, err := s.Fleet.Specs(ctx)
	if err != nil {
		return nil, err
	}
	sp := cmp.Or(set.Owner(name), set.Default).Complete

	resp := new(controllerv1.WhyResponse)
	if sp != nil && sp.Guests[name] != nil {
		w, err := s.Fleet.ReadState(ctx, sp, rpc.ProbeGuests)
		if err != nil {
			return nil, err
		}
		for _, g := range status.Guests(s.Fleet.Assess(sp, w)) {
			if g.GetName() == name {
				resp.Now = g
			}
		}
	}

	// The event log is read after the observation, which may have added to it.
	history, err := s.Fleet.Store.GuestEvents.Latest(ctx, name, limit)
	if err != nil {
		return nil, err
	}
	if resp.GetNow() == nil && len(history) == 0 {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no guest %s; %v", name, remediation.Guests.See())
	}

	for _, e := range history {
		if e.Run != 0 && s.hidesTextsOf(ctx, e.Run) {
			e.Text = onlyForAdmins
		}
		resp.Entries = append(resp.Entries, &controllerv1.WhyEntry{Time: timestamppb.New(e.At), Kind: e.Kind, Text: e.Text, Run: e.Run})
	}
	return resp, nil
}
