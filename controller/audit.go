package controller

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/rpc"
)

const (
	// auditTimeout limits the writing of one entry. The write does not use the call's context, because the result
	// is written when the call has ended.
	auditTimeout = 5 * time.Second
	// maxAuditText and maxAuditWord limit the texts and names in one entry, in bytes.
	maxAuditText = 500
	maxAuditWord = 64
)

// auditor returns the rpc.Auditor that records callers, requests and results in the store and the log.
func (c *Controller) auditor() *rpc.Auditor {
	return &rpc.Auditor{
		Begin: func(ctx context.Context, call rpc.Call) (func(rpc.Outcome), error) {
			what, on := describeRequest(call.Request)
			return c.beginAudit(ctx, call.Caller.String(), methodName(call.Method), what, on)
		},
		Denied: func(call rpc.Call, err error, n int) {
			now := c.Now().UTC()
			a := store.AuditEntry{
				Time: now, Ended: now, Who: call.Caller.String(), Method: methodName(call.Method),
				Result: rpc.KindName(err), Text: cut(err.Error(), maxAuditText), Count: n,
			}
			c.appendAudit(a)
		},
	}
}

// beginAudit records the start of an action. If it returns an error, the action must not start. The returned
// function records the result.
func (c *Controller) beginAudit(ctx context.Context, who, method, what string, on []string) (func(rpc.Outcome), error) {
	a := store.AuditEntry{
		Time: c.Now().UTC(), Who: who, Method: method, What: what, On: on, Result: store.ResultRunning, Count: 1,
	}
	n, err := c.Store.Audit.Append(ctx, a)
	if err != nil {
		return nil, fmt.Errorf("nothing was done, because the audit log cannot be written: %w", err)
	}
	c.logAudit(a)
	return func(o rpc.Outcome) {
		defer c.backups.Check() // every change of records or trust is audited
		a.Ended, a.Result, a.Text = c.Now().UTC(), rpc.KindName(o.Err), cut(o.Summary, maxAuditText)
		switch {
		case o.Err != nil:
			a.Text = cut(errorText(o.Err), maxAuditText)
		case o.Result != "":
			a.Result = o.Result
		}
		for _, thing := range o.Targets {
			if !slices.Contains(a.On, thing) {
				a.On = append(a.On, thing)
			}
		}
		c.logAudit(a)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), auditTimeout)
		defer cancel()
		if err := c.Store.Audit.End(ctx, n, a); err != nil {
			c.Log.Error("audit not written", "error", err)
		}
	}, nil
}

func (c *Controller) logAudit(a store.AuditEntry) {
	level := slog.LevelInfo
	if a.Result != store.ResultOK && a.Result != store.ResultRunning {
		level = slog.LevelWarn
	}
	c.Log.Log(context.Background(), level, "audit", "who", a.Who, "method", a.Method, "what", a.What,
		"on", strings.Join(a.On, ", "), "result", a.Result, "text", a.Text, "count", a.Count)
}

// auditEnrolment records that somebody got a certificate, with a token or with their previous certificate. The
// auditor does not see these calls, because they come without a valid client certificate.
func (c *Controller) auditEnrolment(who, method, what string) {
	now := c.Now().UTC()
	c.appendAudit(store.AuditEntry{Time: now, Ended: now, Who: who, Method: method, What: what, On: holderTargets(who), Result: store.ResultOK, Count: 1})
	c.backups.Check()
}

func (c *Controller) appendAudit(a store.AuditEntry) {
	c.logAudit(a)
	ctx, cancel := context.WithTimeout(c.life, auditTimeout)
	defer cancel()
	if _, err := c.Store.Audit.Append(ctx, a); err != nil {
		c.Log.Error("audit not written", "error", err)
	}
}
