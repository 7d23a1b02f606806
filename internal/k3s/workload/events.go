package workload

import (
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Event holds the parts of an Event that we need. Only events say why a volume cannot be mounted or attached.
type Event struct {
	Type, Reason, Message string
	InvolvedObject        struct{ UID string }
	LastTimestamp         time.Time
}

// NeedsEvents reports whether a pod of the workloads has been on its Node for a LongWait without starting.
func (c *Cluster) NeedsEvents(moved []*homelabv1.Workload) bool {
	all := c.podsByWorkload()
	return slices.ContainsFunc(moved, func(w *homelabv1.Workload) bool { return slices.ContainsFunc(all[IDOf(w)], c.isStalled) })
}

func (c *Cluster) isStalled(p *Pod) bool {
	return p.Status.Phase == "Pending" && p.failureReason() == "" && c.Now.Sub(p.Metadata.CreationTimestamp) > LongWait
}

// lastWarning returns the latest warning about a pod that stalls, or "". Those about a running pod may quote the output of a probe.
func (c *Cluster) lastWarning(p *Pod) string {
	var last Event
	for _, e := range c.Events {
		if e.Type == "Warning" && e.InvolvedObject.UID == p.Metadata.UID && c.isStalled(p) && e.LastTimestamp.After(last.LastTimestamp) {
			last = e
		}
	}
	return withMessage(last.Reason, last.Message)
}
