package api

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
)

const (
	// auditTimeout limits the writing of one entry. The write does not use the call's context, because the result
	// is written when the call has ended.
	auditTimeout = 5 * time.Second
	// maxAuditText and maxAuditWord limit the texts and names in one entry, in bytes.
	maxAuditText = 500
	maxAuditWord = 64
)

// Auditor returns the rpc.Auditor that records callers, requests and results in the store and the log.
func (s *Service) Auditor() *rpc.Auditor {
	return &rpc.Auditor{
		Begin: func(ctx context.Context, call rpc.Call) (func(rpc.Outcome), error) {
			what, on := describeRequest(call.Request)
			on = append(on, auditTargets("spec", rpc.SpecOf(ctx))...)
			a := store.AuditEntry{Who: call.Caller.String(), Method: methodName(call.Method), What: what, On: on}
			if apply, ok := call.Request.(*controllerv1.ApplyRequest); ok && checkGoalID(apply.GetGoalId()) == nil {
				a.Goal = apply.GetGoalId()
			}
			return s.BeginAudit(ctx, a)
		},
		Denied: func(call rpc.Call, err error, n int) {
			now := s.Fleet.Now().UTC()
			a := store.AuditEntry{
				Time: now, Ended: now, Who: call.Caller.String(), Method: methodName(call.Method),
				Result: rpc.KindName(err), Text: truncateText(err.Error(), maxAuditText), Count: n,
			}
			s.appendAudit(a)
		},
	}
}

// BeginAudit records the start of an action. If it returns an error, the action must not start. The returned
// function records the result.
func (s *Service) BeginAudit(ctx context.Context, a store.AuditEntry) (func(rpc.Outcome), error) {
	a.Time = s.Fleet.Now().UTC()
	a.Result = store.ResultRunning
	a.Count = 1
	n, err := s.Fleet.Store.Audit.Append(ctx, a)
	if err != nil {
		return nil, fmt.Errorf("nothing was done, because the audit log cannot be written: %w", err)
	}
	s.logAudit(a)

	return func(o rpc.Outcome) {
		defer s.Backups.RequestBackup() // every change of records or trust is audited

		a.Ended = s.Fleet.Now().UTC()
		a.Result = rpc.KindName(o.Err)
		a.Text = truncateText(o.Summary, maxAuditText)
		switch {
		case o.Err != nil:
			a.Text = truncateText(errorText(o.Err), maxAuditText)
		case o.Result != "":
			a.Result = o.Result
		}
		if a.Goal != "" && errors.Is(o.Err, engine.ErrShutdown) {
			a.Result = store.ResultInterrupted // the goal has not failed
		}
		for _, thing := range o.Targets {
			if !slices.Contains(a.On, thing) {
				a.On = append(a.On, thing)
			}
		}

		s.logAudit(a)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), auditTimeout)
		defer cancel()
		if err := s.Fleet.Store.Audit.End(ctx, n, a); err != nil {
			s.Fleet.Log.Error("audit not written", "error", err)
		}
	}, nil
}

func (s *Service) logAudit(a store.AuditEntry) {
	level := slog.LevelInfo
	if a.Result != store.ResultOK && a.Result != store.ResultRunning {
		level = slog.LevelWarn
	}
	s.Fleet.Log.Log(context.Background(), level, "audit", "who", a.Who, "method", a.Method, "what", a.What,
		"on", strings.Join(a.On, ", "), "result", a.Result, "text", a.Text, "count", a.Count)
}

// AuditEnrolment records that somebody got a certificate, with a token or with their previous certificate. The
// Auditor does not see these calls, because they come without a valid client certificate.
func (s *Service) AuditEnrolment(who, method, what string) {
	now := s.Fleet.Now().UTC()
	s.appendAudit(store.AuditEntry{Time: now, Ended: now, Who: who, Method: method, What: what, On: subjectTargets(who), Result: store.ResultOK, Count: 1})
	s.Backups.RequestBackup()
}

func (s *Service) appendAudit(a store.AuditEntry) {
	s.logAudit(a)
	ctx, cancel := context.WithTimeout(s.Life, auditTimeout)
	defer cancel()
	if _, err := s.Fleet.Store.Audit.Append(ctx, a); err != nil {
		s.Fleet.Log.Error("audit not written", "error", err)
	}
}
