package problem

import (
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// judgePools adds the problems of a host's ZFS pools and md arrays.
func (j *judge) judgePools(h *homelabv1.HostStatus) {
	host := h.GetName()
	for _, pool := range h.GetObservation().GetHealth().GetPools() {
		name := pool.GetName()
		about := partSubject(h, Device, name)
		title := "ZFS pool " + name + " on " + host
		inspect := remediation.OnHost(host, "to see its disks", "zpool status -v %s", name)
		if pool.GetMd() {
			title = "Array " + name + " on " + host
			inspect = remediation.OnHost(host, "to see its disks", "mdadm --detail %s", "/dev/"+name)
		}

		switch {
		case pool.GetSuspended():
			resume, reset := remediation.ForSuspendedPool(host, name)
			p := j.add(PoolSuspended, about, resume, "%s is %s", title, strings.ToLower(pool.GetState()))
			p.Detail = "it cannot read or write"
			p.Else = reset
		case pool.GetDegraded():
			j.addDegradedPool(about, title, pool, inspect)
		case pool.GetRebuilding():
			j.add(PoolRebuilding, about, inspect, "%s is being rebuilt", title).Detail = "homelab does not reboot the host meanwhile"
		}
	}
}

func (j *judge) addDegradedPool(about Subject, title string, pool *homelabv1.DiskPool, inspect remediation.Fix) {
	state := "has errors"
	if pool.GetState() == "DEGRADED" {
		state = "is degraded"
	}
	if !pool.GetMd() {
		inspect = inspect.FollowedBy(remediation.OnHost(about.Host, "after the repair", "zpool clear %s", pool.GetName()))
	}

	var details []string
	if devices := pool.GetFaultyDevices(); len(devices) > 0 {
		details = append(details, "check "+human.Abbreviate(devices, maxNames))
	}
	if n := pool.GetDataErrors(); n > 0 {
		details = append(details, countWithNoun(int(n), "data error")+" could not be repaired")
	}
	if pool.GetRebuilding() {
		details = append(details, "a rebuild is in progress")
	}
	j.add(PoolDegraded, about, inspect, "%s %s", title, state).Detail = strings.Join(details, "; ")
}
