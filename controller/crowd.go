package controller

import (
	"github.com/homeiac/homelab/controller/fleet"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/spec"
)

// crowd holds back guests that a plan creates, so that not all of a host are created and boot for the first
// time at once: where they are too many for its processors and disks, each takes longer. Guests that exist
// never wait: a cluster may need all of them. A nil crowd holds nothing back.
type crowd struct {
	atOnce func(host string) crowdLimits
	made   map[string]bool              // guests that the plan creates
	boots  map[string]bool              // those whose boot it waits for
	busy   map[string]map[string]bool   // by host: those that are being created, or boot
	copies map[string]int               // by host: how many of them are being created
	held   map[string][]*homelabv1.Step // by host
}

func newCrowd(steps []*homelabv1.Step, atOnce func(host string) crowdLimits) *crowd {
	c := &crowd{atOnce: atOnce, made: map[string]bool{}, boots: map[string]bool{}, busy: map[string]map[string]bool{}, copies: map[string]int{}, held: map[string][]*homelabv1.Step{}}
	for _, s := range steps {
		switch action.Of(s.GetAction()).Load {
		case action.LoadWhile:
			c.made[s.GetGuest()] = true
		case action.LoadUntil:
			c.boots[s.GetGuest()] = true
		case action.NoLoad, action.LoadFrom:
		}
	}
	return c
}

// takes says whether a step may begin. One that may not is kept until there is room.
func (c *crowd) takes(s *homelabv1.Step) bool {
	load := action.Of(s.GetAction()).Load
	if c == nil || !c.made[s.GetGuest()] || load != action.LoadWhile && load != action.LoadFrom {
		return true
	}
	busy := c.busy[s.GetHost()]
	if busy == nil {
		busy = map[string]bool{}
		c.busy[s.GetHost()] = busy
	}
	limits := c.atOnce(s.GetHost())
	if !busy[s.GetGuest()] && (len(busy) >= limits.busy || c.copies[s.GetHost()] >= limits.created) {
		c.held[s.GetHost()] = append(c.held[s.GetHost()], s)
		return false
	}
	busy[s.GetGuest()] = true
	if load == action.LoadWhile {
		c.copies[s.GetHost()]++
	}
	return true
}

// ended returns the steps that may begin now that another one has ended, or will not begin.
func (c *crowd) ended(s *homelabv1.Step, well bool) []*homelabv1.Step {
	if c == nil || !c.busy[s.GetHost()][s.GetGuest()] {
		return nil
	}
	load := action.Of(s.GetAction()).Load
	if load == action.NoLoad || load == action.LoadFrom && well && c.boots[s.GetGuest()] {
		return nil
	}
	if load == action.LoadWhile {
		c.copies[s.GetHost()]--
	}
	delete(c.busy[s.GetHost()], s.GetGuest())
	next := c.held[s.GetHost()]
	delete(c.held, s.GetHost())
	return next
}

// crowdLimits say how many new guests of a host are created at once, and how many are created or boot.
// No guest starts while creations wait: its boot would slow them down.
type crowdLimits struct{ created, busy int }

// newAtOnce returns the limits of a host. A creation copies a disk, while a boot mostly waits. docs/speed.md
// has the measurement.
func newAtOnce(want *spec.Host, seen fleet.HostState) crowdLimits {
	if want != nil && want.Limits.New > 0 {
		return crowdLimits{want.Limits.New, want.Limits.New}
	}
	cpus := max(1, int(seen.Observation.GetCpus()))
	return crowdLimits{created: 2 * cpus, busy: 5 * cpus}
}
