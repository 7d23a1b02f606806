package controller

import (
	"context"

	"google.golang.org/protobuf/types/known/timestamppb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Why returns the story of one guest, and its current status.
func (s *service) Why(ctx context.Context, req *controllerv1.WhyRequest) (*controllerv1.WhyResponse, error) {
	limit := int(req.GetLimit())
	if limit <= 0 {
		limit = 100
	}
	c, name := s.c, req.GetGuest()
	sp, err := c.LastSpec(ctx)
	if err != nil {
		return nil, err
	}
	resp := new(controllerv1.WhyResponse)
	if sp != nil && sp.Guests[name] != nil {
		w, err := c.fleetState(ctx, sp, true, true)
		if err != nil {
			return nil, err
		}
		for _, g := range guestStatuses(c.Assess(sp, w), w) {
			if g.GetName() == name {
				resp.Now = g
			}
		}
	}
	// The story is read after the observation, which may have added to it.
	story, err := c.Store.Stories.Latest(ctx, name, limit)
	if err != nil {
		return nil, err
	}
	if resp.GetNow() == nil && len(story) == 0 {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no guest %s; see: hlctl guests", name)
	}
	for _, e := range story {
		resp.Entries = append(resp.Entries, &controllerv1.WhyEntry{Time: timestamppb.New(e.At), Kind: e.Kind, Text: e.Text, Run: e.Run})
	}
	return resp, nil
}
