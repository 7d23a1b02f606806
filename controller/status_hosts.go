package controller

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// hostStatuses returns the status of each host, sorted by name.
func hostStatuses(hosts map[string]fleet.HostState) []*homelabv1.HostStatus {
	list := make([]*homelabv1.HostStatus, 0, len(hosts))
	for name, s := range hosts {
		h := &homelabv1.HostStatus{
			Name: name, State: s.State, Address: s.Address, Version: s.Version, Reason: s.Reason, Observation: s.Observation,
			ClockOffsetMs: s.ClockOffset.Milliseconds(), Since: stamp(s.Since), OnlineSince: stamp(s.OnlineSince),
			WebAnswers: s.WebAnswers, Removed: s.Removed,
		}
		list = append(list, h)
	}
	slices.SortFunc(list, func(a, b *homelabv1.HostStatus) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return list
}

// oldestObservation returns the time of the oldest observation among the hosts that answer.
func oldestObservation(hosts map[string]fleet.HostState, now time.Time) *timestamppb.Timestamp {
	at := now
	for _, s := range hosts {
		if fleet.Answers(s) && s.ObservedAt.Before(at) {
			at = s.ObservedAt
		}
	}
	return timestamppb.New(at)
}

// addDrains marks the drained hosts.
func (c *Controller) addDrains(sp *spec.Spec, w fleet.State, hosts []*homelabv1.HostStatus) {
	off, back := assess.Drained(c.Want(sp, w), fleet.Seen(sp, w), c.Now())
	for _, h := range hosts {
		_, drained := off[h.GetName()]
		if is := slices.Contains(back, h.GetName()); drained || is {
			d := w.Drained[h.GetName()]
			h.Drained = &homelabv1.HostDrain{Host: h.GetName(), Since: timestamppb.New(d.At), By: d.By, Guests: d.Guests, Back: is}
		}
	}
}
