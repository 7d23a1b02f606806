package parse

import (
	"encoding/json"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// HAResources parses /etc/pve/ha/resources.cfg. It skips the resources in the state ignored. guests give the nodes.
func HAResources(text []byte, guests []ClusterGuest) (all []*homelabv1.HaResource) {
	var current *homelabv1.HaResource
	for line := range strings.Lines(string(text)) {
		if saysIgnored(line) {
			all = slices.DeleteFunc(all, func(r *homelabv1.HaResource) bool { return r == current })
		}

		m := haHead.FindStringSubmatch(strings.TrimRight(line, "\r\n"))
		if m == nil {
			continue
		}
		current = &homelabv1.HaResource{Id: m[1] + ":" + m[2]}
		if i := slices.IndexFunc(guests, func(g ClusterGuest) bool { return g.VMID == parseInt32(m[2], 0) }); i >= 0 {
			current.Node = guests[i].Node
		}
		all = append(all, current)
	}
	return all
}

// HAState says what HA has to do with a VM or a container.
type HAState int

// The states.
const (
	NotInHA     HAState = iota
	IgnoredByHA         // it starts and stops like any other, but cannot be destroyed
	ManagedByHA
)

// HAManaged parses /etc/pve/ha/resources.cfg, and returns the state of each VMID in it.
func HAManaged(text []byte) map[int32]HAState {
	states := map[int32]HAState{}
	var vmid int32
	for line := range strings.Lines(string(text)) {
		if m := haHead.FindStringSubmatch(strings.TrimRight(line, "\r\n")); m != nil {
			vmid = parseInt32(m[2], 0)
			states[vmid] = ManagedByHA
		} else if saysIgnored(line) {
			states[vmid] = IgnoredByHA
		}
	}
	return states
}

func saysIgnored(line string) bool {
	return slices.Equal(strings.Fields(line), []string{"state", "ignored"})
}

// LRM is the state of a node's local resource manager.
type LRM struct {
	// Idle is true if it holds no watchdog. Disarmed is true if it takes no resource either.
	Idle, Disarmed bool
}

// LRMStatus parses /etc/pve/nodes/NODE/lrm_status. What cannot be parsed is not idle. The age does not matter: a manager that
// has stopped writing has not closed its watchdog.
func LRMStatus(text []byte) LRM {
	var file struct {
		State string `json:"state"`
		Mode  string `json:"mode"`
	}
	if json.Unmarshal(text, &file) != nil {
		return LRM{}
	}
	return LRM{Idle: file.State == "wait_for_agent_lock", Disarmed: file.Mode == "disarm"}
}

// MigratesAtShutdown reports whether datacenter.cfg has HA move the guests of a node that shuts down.
func MigratesAtShutdown(text []byte) bool {
	return Options(VM(text).Main.Keys["ha"], "")["shutdown_policy"] == "migrate"
}
