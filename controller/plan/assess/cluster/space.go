package cluster

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// IsEtcdFull reports whether etcd has a quorum, but accepts no writes because a database has reached its quota.
func (c *State) IsEtcdFull() bool { return slices.Contains(c.Alarms, k3s.AlarmNoSpace) }

// CheckWritable returns why nothing in Kubernetes can be changed although etcd answers, or the zero Reason.
func (c *State) CheckWritable() blocker.Reason {
	if c.IsEtcdFull() {
		return blocker.Skipped("waiting until etcd accepts writes again")
	}
	return blocker.Reason{}
}

// addSpace adds the alarms and the database that one server reports.
func (c *State) addSpace(v *homelabv1.EtcdView) {
	c.Alarms = append(c.Alarms, v.GetAlarms()...)
	slices.Sort(c.Alarms)
	c.Alarms = slices.Compact(c.Alarms)
	if s := v.GetSpace(); s.GetQuotaBytes() > 0 && (c.Space == nil || k3s.IsFuller(s, c.Space)) {
		c.Space = s
	}
}
