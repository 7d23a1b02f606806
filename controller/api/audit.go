package api

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/status"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// ListAudit returns the latest entries of the audit log.
func (s *Service) ListAudit(ctx context.Context, req *controllerv1.ListAuditRequest) (*controllerv1.ListAuditResponse, error) {
	limit := int(req.GetLimit())
	if limit <= 0 {
		limit = 100
	}
	var since time.Time
	if req.GetSince() != nil {
		since = req.GetSince().AsTime()
	}

	acts, err := s.Fleet.Store.Audit.Latest(ctx, limit, since, req.GetBy())
	if err != nil {
		return nil, err
	}

	resp := new(controllerv1.ListAuditResponse)
	isUnfinished := s.unfinishedGoals(ctx)
	for _, a := range acts {
		if a.Result == store.ResultInterrupted && isUnfinished(a.Goal) {
			a.Ended = time.Time{}
			a.Result = store.ResultRunning
			a.Text = "continues after a restart of the controller"
		}

		e := &controllerv1.AuditEntry{
			Time: timestamppb.New(a.Time), Ended: status.Timestamp(a.Ended), Who: a.Who, Method: a.Method, What: a.What, On: a.On,
			Result: a.Result, Text: a.Text, Count: int32(a.Count), Controller: a.Controller,
		}
		resp.Entries = append(resp.Entries, e)
	}
	return resp, nil
}
