package cluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/text/human"
)

const (
	// fullDiskPercent is the usage in percent at which a guest's disk counts as full. The kubelet starts
	// to evict pods at 90.
	fullDiskPercent = 95
	// maxClockOffset is the offset beyond which a clock counts as wrong. Clocks synchronised over the
	// network differ by less.
	maxClockOffset = time.Minute
	// renewBefore is how long before expiry the certificates are reported. k3s renews them at any
	// start within their last 90 days.
	renewBefore = 30 * 24 * time.Hour
	// crashLoopRestarts is the number of restarts by systemd after which k3s counts as dead.
	crashLoopRestarts = 3
	// logLines is the number of log lines in a report.
	logLines = 5
)

// needsFact reports whether the guest meets k3s's needs: disk space, a correct clock and valid
// certificates.
func needsFact(n k3s.Needs, now time.Time) *homelabv1.Fact {
	off := n.Time.Sub(now)
	no := func(cause homelabv1.Cause, format string, args ...any) *homelabv1.Fact {
		f := fact.No(fmt.Sprintf(format, args...))
		f.Cause = cause
		return f
	}

	switch {
	case n.DiskPercent >= fullDiskPercent:
		return no(homelabv1.Cause_CAUSE_DISK_FULL, "the disk is full: %d %% of %s is used", n.DiskPercent, n.Disk)
	case n.Time.IsZero():
		return fact.Unknown("the guest's clock could not be read")
	case off > maxClockOffset:
		return no(homelabv1.Cause_CAUSE_CLOCK_WRONG, "the guest's clock is %s ahead of the host's", human.Span(off))
	case off < -maxClockOffset:
		return no(homelabv1.Cause_CAUSE_CLOCK_WRONG, "the guest's clock is %s behind the host's", human.Span(-off))
	case n.ValidUntil.IsZero():
	case !n.ValidUntil.After(now):
		return no(homelabv1.Cause_CAUSE_CERTIFICATES_EXPIRED, "the certificates of k3s expired on %s", n.ValidUntil.Format(time.DateOnly))
	case n.ValidUntil.Sub(now) < renewBefore:
		return fact.Yes("the certificates of k3s expire on " + n.ValidUntil.Format(time.DateOnly))
	}
	return fact.Yes("")
}

// unitFact reports whether a k3s unit runs. For a stopped unit, the last log lines follow the first
// line of the reason.
func unitFact(r k3s.Reading[string], n k3s.Needs, want *homelabv1.GuestWant) *homelabv1.Fact {
	switch {
	case !r.Known:
		return fact.Unknown(r.Reason)
	case r.Value == "active" || r.Value == "reloading":
		return fact.Yes("")
	}

	f := fact.No(r.Value)
	if !n.Stopped {
		return f // there is no such unit
	}
	ends := n.Restarts >= crashLoopRestarts
	damaged := n.HasDamagedEtcd()
	if r.Value == "failed" || r.Value == "inactive" || ends || damaged {
		f.Cause = homelabv1.Cause_CAUSE_K3S_DEAD
	}
	if ends {
		f.Reason = fmt.Sprintf("k3s exited %d times", n.Restarts)
	}

	if damaged {
		f.Reason += ": etcd cannot read its files"
	} else if why, ok := k3s.ClassifyJournal(n.Log, k3s.FailureContext{Guest: want.GetIdentity().GetGuest(), Node: want.GetNodeName(), JoinsNothing: true}); ok {
		f.Reason += ": " + why.Reason
	}
	if log := guest.Tail([]byte(n.Log), logLines); log != "" {
		f.Reason += "\n" + strings.ReplaceAll(log, " | ", "\n")
	}
	return f
}

// restart restarts a dead or unhealthy k3s in a guest. It does not wait until k3s is ready.
func (s *Steps) restart(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	sh, err := s.Guests.Open(ctx, req.GetWant())
	if err != nil {
		return nil, err
	}
	defer sh.Close()

	p, err := k3s.ParseProbe(runCheckScript(ctx, sh, k3s.K3sScript, time.Minute))
	if err != nil {
		return nil, err
	}

	done := "k3s is restarting"
	if now := s.Now(); needsFact(p.Needs, now).GetCause() == homelabv1.Cause_CAUSE_CLOCK_WRONG {
		if err := runChangeScript(ctx, sh, e, k3s.SetClockScript(now), "set clock", "set-clock"); err != nil {
			return nil, err
		}
		done += ", and the guest's clock was corrected"
	}

	if k3s.ClassifyFailure(p.Needs.Log, k3s.FailureContext{}).Kind == k3s.FailurePasswords {
		if err := runChangeScript(ctx, sh, e, k3s.DropPasswordsScript, "move cred/passwd away", "token"); err != nil {
			return nil, err
		}
		e.Warn("k3s rejected its file cred/passwd, which was moved away; if this server's agent-token differs from the cluster's, k3s fails again at its next start")
	}

	guest.AddStartHooks(ctx, sh, "", e)
	if err := runChangeScript(ctx, sh, e, k3s.RestartScript, "restart", "restart"); err != nil {
		return nil, err
	}
	return step.Done(true, "%s", done), nil
}
