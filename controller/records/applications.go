package records

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
)

// Application is what the checks know of a Deployment or StatefulSet.
type Application struct {
	Seen     *homelabv1.Application `json:"seen"`
	WasReady bool                   `json:"wasReady,omitempty"`
	// Down is the observed time without a Ready pod, and DownByItself the part since it last awaited a Node. Both stop at the grace period.
	Down         time.Duration `json:"down,omitempty"`
	DownByItself time.Duration `json:"downByItself,omitempty"`
}

func (a Application) equal(b Application) bool {
	return a.WasReady == b.WasReady && a.Down == b.Down && a.DownByItself == b.DownByItself && proto.Equal(a.Seen, b.Seen)
}

func (a Application) key() string { return a.Seen.GetKind() + " " + a.Seen.GetName() }

// ObserveApplications replaces the applications with those that a check has found, some time after the last check.
func (c *ClusterCheck) ObserveApplications(found []*homelabv1.Application, elapsed time.Duration) {
	before := map[string]Application{}
	for _, old := range c.Applications {
		before[old.key()] = old
	}

	gap := min(elapsed, longestGap)
	c.Applications = nil
	for _, seen := range found {
		app := Application{Seen: seen}
		old := before[app.key()]
		app.WasReady = old.WasReady || seen.GetReady() > 0

		if workload.LacksReadyPod(old.Seen) && workload.LacksReadyPod(seen) {
			app.Down = min(old.Down+gap, workload.ReadyGrace)
			if !old.Seen.GetAwaitsNode() && !seen.GetAwaitsNode() {
				app.DownByItself = min(old.DownByItself+gap, workload.ReadyGrace)
			}
		}
		c.Applications = append(c.Applications, app)
	}
}

// ApplicationStatuses returns the applications, with what the earlier checks add to the last one.
func (c *ClusterCheck) ApplicationStatuses() (all []*homelabv1.Application) {
	for _, app := range c.Applications {
		status := proto.CloneOf(app.Seen)
		status.WasReady = app.WasReady
		status.Down = app.Down >= workload.ReadyGrace
		status.DownByItself = app.DownByItself >= workload.ReadyGrace
		all = append(all, status)
	}
	return all
}

// AwaitsApplication reports whether an application has no Ready pod, and is still within its grace period.
func (c *ClusterCheck) AwaitsApplication() bool {
	return slices.ContainsFunc(c.Applications, func(a Application) bool { return workload.LacksReadyPod(a.Seen) && a.Down < workload.ReadyGrace })
}
