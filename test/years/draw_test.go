package years

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/homeiac/homelab/test/years/oracle"
)

// eventsPerHistory is the length of a random history.
const eventsPerHistory = 40

// weights favour the events that take long or move data, and those that interrupt them. Any other kind has the weight 1.
var weights = map[string]int{
	"move": 8, "owner-destroys": 4, "host-dies": 3, "update": 5, "recreate": 2, "restart": 2, "pause": 2, "ctrl-c": 2, "kill-controller": 3,
	"crash": 2, "nas-stalls": 2, "delete-file": 2, "wipe": 3, "owner-protects": 2, "owner-runs": 4,
	"doctor": 2, "apply": 3,
}

type dice struct{ *rand.Rand }

// drawHistory returns the random history of a seed. It has only a few kinds of events, so that these meet more often.
func drawHistory(seed uint64) history {
	d := dice{rand.New(rand.NewPCG(seed, 0))}
	h := history{comment: fmt.Sprintf("# Seed %d.\n", seed), start: d.drawStart()}

	var possible, chosen []kind
	for _, k := range kinds {
		if len(k.targets(h.start)) > 0 && !k.isScripted {
			possible = append(possible, slices.Repeat([]kind{k}, max(1, weights[k.name]))...)
		}
	}
	for range 3 + d.IntN(9) {
		chosen = append(chosen, pick(d, possible...))
	}

	isHectic := d.IntN(3) > 0
	followsCommand := false
	for range eventsPerHistory {
		k := pick(d, chosen...)
		e := event{when: d.drawMoment(followsCommand, isHectic), kind: k.name, target: pick(d, k.targets(h.start)...)}
		if k.lasts {
			e.lasts = d.drawFaultTime(isHectic)
		}
		if n := len(h.events); n > 0 && e.when.change > 0 && slices.Contains(k.targets(h.start), h.events[n-1].target) && d.IntN(2) == 0 {
			e.target = h.events[n-1].target // it meets the command before it on the same guest
		}
		if n := len(h.events); n > 0 && h.events[n-1].when.change > 0 && d.IntN(2) == 0 {
			// The next command would often hide what an interruption has left behind.
			e.when = moment{after: h.events[n-1].lasts + 2*h.start.backupTime + 2*oracle.RunsWithin}
		}
		h.events = append(h.events, e)
		followsCommand = len(k.commands) > 0
	}
	return h
}

func pick[T any](d dice, choices ...T) T { return choices[d.IntN(len(choices))] }

// between gives each order of magnitude the same chance.
func (d dice) between(low, high time.Duration) time.Duration {
	exact := time.Duration(float64(low) * math.Pow(float64(high)/float64(low), d.Float64()))
	if exact > time.Hour {
		return exact.Round(time.Minute)
	}
	return exact.Round(time.Second)
}

func (d dice) drawStart() start {
	s := start{
		hosts: pick(d, oneHost, standalone, proxmoxCluster), servers: pick(d, 0, 0, 1, 1, 3),
		backupTime: d.between(time.Minute, pick(d, time.Hour, time.Hour, 30*time.Hour)), quietDays: 1,
	}
	if s.hosts == oneHost {
		s.servers = min(s.servers, 1)
	}

	for _, f := range features {
		if d.IntN(2) == 0 {
			s.features = append(s.features, f)
		}
	}
	return s
}

// drawMoment leaves days between some events, so that archives age. A hectic history has no such pauses.
func (d dice) drawMoment(followsCommand, isHectic bool) moment {
	switch n := d.IntN(100); {
	case n < 8 && !isHectic:
		return moment{after: d.between(day, 6*day)}
	case n < 12 && !isHectic:
		return moment{timeOfDay: windowOpens + d.between(time.Second, 5*time.Minute)}
	case n < 20 && (!isHectic || n > 13):
		return moment{timeOfDay: jobTime + time.Duration(d.IntN(3000)-2400)*time.Second}
	case n < 23, n < 75 && followsCommand:
		return moment{change: 1 + d.IntN(pick(d, 3, 9))}
	}
	return moment{after: d.between(10*time.Second, 5*time.Hour)}
}

func (d dice) drawFaultTime(isHectic bool) time.Duration {
	if !isHectic && d.IntN(5) == 0 {
		return d.between(2*time.Hour, 5*day)
	}
	return d.between(20*time.Second, 2*time.Hour)
}
