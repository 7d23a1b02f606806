package fleet

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// A run waits for a host or a guest that was reachable when its command began, and is unreachable now. It does not wait for a
// machine that was unreachable already, because the confirmed plan does without that machine, or repairs it.

// Patience says what a command waits for. The zero value waits for nothing.
type Patience struct {
	// Seen are the hosts when the command began.
	Seen        map[string]HostState
	Poll, Limit time.Duration
	// Report tells the user what is awaited.
	Report func(why string)
}

// WhyUnreachableSince names a host or a running guest that was reachable in before, and is unreachable now. Otherwise it returns "".
func (w State) SilenceSince(before map[string]HostState) string {
	for _, name := range slices.Sorted(maps.Keys(w.Hosts)) {
		host := w.Hosts[name]
		mayReboot := w.Maintenance[records.HostMachine(name)].State == records.Rebooting
		if !Answers(before[name]) || host.State == homelabv1.HostState_HOST_STATE_DISABLED || mayReboot {
			continue
		}
		if !Answers(host) {
			return HostSilence(name)
		}

		for _, guest := range slices.Sorted(maps.Keys(before[name].Looks)) {
			answered := fact.IsYes(before[name].Looks[guest].GetBooted()) && !w.Specs.OfAnother(guest)
			if answered && isStalled(VMOf(host, w.Guests[guest]), host.Looks[guest]) {
				return whyGuestUnreachable(guest)
			}
		}
	}
	return ""
}

// isStalled reports whether a VM has a process, and that process or the guest in it has not answered. vm and probe may be nil.
func isStalled(vm *homelabv1.VirtualMachine, look *homelabv1.GuestLook) bool {
	if vm.GetPower() == homelabv1.Power_POWER_UNSPECIFIED {
		return fact.IsYes(vm.GetProcess())
	}
	unanswered := fact.IsUnknown(look.GetBooted()) || fact.IsUnknown(look.GetK3S().GetLooked())
	return vm.GetPower() == homelabv1.Power_POWER_RUNNING && look != nil && unanswered
}

// WhyHostUnreachable returns the message for a host whose agent does not respond.
func HostSilence(host string) string { return "the host agent of " + host + " does not respond" }

func whyGuestUnreachable(guest string) string { return guest + " does not respond" }

// InspectWithRetries repeats Inspect while a machine that was reachable before is missing from the result.
func (f *Fleet) InspectPatiently(ctx context.Context, m Machines, p Patience) (found assess.Inspection, err error) {
	reported := ""
	wait.Until(ctx, p.Poll, p.Limit, func() bool {
		found, err = f.Inspect(ctx, m)
		why := p.findOwed(m, found)
		if err != nil || why == "" {
			return true
		}

		if why != reported {
			reported = why
			p.Report(why)
		}
		return false
	})
	return found, err
}

// findOwed names a machine that an inspection lacks although it answered before, or returns "".
func (p Patience) findOwed(m Machines, found assess.Inspection) string {
	for _, name := range slices.Sorted(maps.Keys(p.Seen)) {
		host := p.Seen[name]
		if !Answers(host) || host.Observation.GetBootId() == "" { // an agent without it is too old for an inspection
			continue
		}
		if slices.Contains(m.Hosts, name) && found.Hosts[name] == nil {
			return HostSilence(name)
		}

		for _, guest := range m.Guests {
			if fact.IsYes(host.Looks[guest].GetBooted()) && found.Guests[guest].GetKnown().GetCause() == homelabv1.Cause_CAUSE_NO_ANSWER {
				return whyGuestUnreachable(guest)
			}
		}
	}
	return ""
}
