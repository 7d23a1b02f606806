package homeassistant

import (
	"encoding/json"
	"strings"

	"github.com/homeiac/homelab/controller/gauges"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
)

// topics names the topics of one fleet.
type topics struct {
	discovery string // Home Assistant's prefix
	fleet     string // the fleet's name, for people
	id        string // unique to the fleet
}

func (t topics) state(name string) string { return "homelab/" + t.id + "/" + name }

func (t topics) config(component, object string) string {
	return t.discovery + "/" + component + "/" + t.id + "/" + object + "/config"
}

// availability returns the topic that says online while a controller is connected.
func (t topics) availability() string { return t.state("status") }

// device is a host, a guest or the cluster. Its exported fields are its state, and the attributes of its
// sensor.
type device struct {
	key, name, model string
	parent           string // the key of the device that this device runs on

	State   string `json:"state"`
	Problem string `json:"problem"`
	Reason  string `json:"reason"`
	Host    string `json:"host,omitempty"`
	VMID    int32  `json:"vmid,omitempty"`
	MayFail *int32 `json:"may_fail,omitempty"`
}

// The states of a binary sensor in Home Assistant.
const (
	problem   = "ON"
	noProblem = "OFF"
	notKnown  = "None"
)

func hostDevice(h *homelabv1.HostStatus) device {
	d := device{
		key: "host-" + h.GetName(), name: h.GetName(), model: "Proxmox VE host",
		State: human.Word(h.GetState(), "HOST_STATE_"), Problem: problem, Reason: h.GetReason(),
	}
	switch s := h.GetState(); {
	case h.GetDrained() != nil:
		d.State, d.Problem = "drained", noProblem
	case s == homelabv1.HostState_HOST_STATE_ONLINE, s == homelabv1.HostState_HOST_STATE_DISABLED:
		d.Problem = noProblem
	case s == homelabv1.HostState_HOST_STATE_UNKNOWN:
		d.Problem = notKnown
	}
	return d
}

func guestDevice(g *controllerv1.GuestStatus) device {
	d := device{
		key: "guest-" + g.GetName(), name: g.GetName(), model: "VM", parent: "host-" + g.GetHost(),
		State: human.Word(g.GetHealth(), "HEALTH_"), Problem: noProblem, Reason: g.GetReason(), Host: g.GetHost(), VMID: g.GetVmid(),
	}
	switch g.GetHealth() {
	case controllerv1.Health_HEALTH_UNWELL:
		d.Problem = problem
	case controllerv1.Health_HEALTH_UNKNOWN:
		d.Problem = notKnown
	default:
	}
	return d
}

func clusterDevice(fleet string, c *controllerv1.ClusterStatus) device {
	d := device{key: "cluster", name: fleet + " cluster", model: "k3s cluster", State: "unknown", Problem: notKnown}
	switch {
	case gauges.Lost(c):
		d.State, d.Problem, d.Reason = "no-quorum", problem, c.GetLost()
	case gauges.Answers(c):
		d.State, d.Problem, d.MayFail = "quorum", noProblem, new(c.GetMayFail())
	}
	return d
}

// message is a retained message. An empty payload removes it from the broker.
type message struct{ topic, payload string }

// messages returns all retained messages for a status. Hosts come before their guests, which refer to them. The
// availability comes last, so that Home Assistant does not take an old state for the present one.
func (t topics) messages(s *controllerv1.StatusResponse) []message {
	var all []message
	for _, h := range s.GetHosts() {
		all = append(all, t.describe(hostDevice(h))...)
	}
	for _, g := range s.GetGuests() {
		all = append(all, t.describe(guestDevice(g))...)
	}
	if c := s.GetCluster(); c != nil {
		all = append(all, t.describe(clusterDevice(t.fleet, c))...)
	}
	return append(all, message{t.availability(), online})
}

// describe returns the state of a device, and the configurations of its two entities.
func (t topics) describe(d device) []message {
	type object = map[string]any
	d.Reason, _, _ = strings.Cut(d.Reason, "\n") // the rest came from inside a guest, and may hold secrets
	about := object{"identifiers": []string{t.id + "_" + d.key}, "name": d.name, "model": d.model, "manufacturer": "homelab"}
	if d.parent != "" {
		about["via_device"] = t.id + "_" + d.parent
	}
	entity := func(component, field string, config object) message {
		config["unique_id"] = t.id + "_" + d.key + "_" + field
		config["device"] = about
		config["availability_topic"] = t.availability()
		config["state_topic"] = t.state(d.key)
		config["value_template"] = "{{ value_json." + field + " }}"
		return message{t.config(component, d.key), encode(config)}
	}
	return []message{
		{t.state(d.key), encode(d)},
		entity("sensor", "state", object{"name": "State", "icon": "mdi:server", "json_attributes_topic": t.state(d.key)}),
		entity("binary_sensor", "problem", object{"name": "Problem", "device_class": "problem"}),
	}
}

func encode(v any) string {
	text, _ := json.Marshal(v) // strings and numbers cannot fail
	return string(text)
}
