// Package fencing says whether other hosts would reset themselves while one is down. The planner and the agent both ask it.
package fencing

import (
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// VotesLeft returns the votes without the inspected host, and without a QDevice that goes down with it.
func VotesLeft(votes *homelabv1.Votes, losesQDevice bool) int32 {
	left := votes.GetTotal() - votes.GetOwn()
	if losesQDevice {
		left -= votes.GetQdevice()
	}
	return left
}

// MayFenceOtherHost reports whether HA may reset another host that loses its quorum. HA's configuration counts only where the state of
// a watchdog is not known.
func MayFenceOtherHost(in *homelabv1.HostInspection) bool {
	w := in.GetWatchdogs()
	unknown := w == nil || len(w.GetUnreported()) > 0
	return len(w.GetArmed()) > 0 || w.GetArmedByShutdown() || (unknown && len(in.GetHaResources()) > 0)
}
