package homeassistant

import (
	"encoding/json"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/text/human"
)

// topics names the topics of one fleet.
type topics struct {
	discovery string // Home Assistant's prefix
	fleet     string // the fleet's name, for people
	id        string // unique to the fleet
}

func (t topics) stateTopic(name string) string { return "homelab/" + t.id + "/" + name }

func (t topics) configTopic(component, object string) string {
	return t.discovery + "/" + component + "/" + t.id + "/" + object + "/config"
}

// availabilityTopic returns the topic that says online while a controller is connected.
func (t topics) availabilityTopic() string { return t.stateTopic("status") }

// device is a host, a guest, the cluster or the fleet. Its exported fields are its state, and the attributes of its
// sensor.
type device struct {
	key, name, model string
	parent           string // the key of the device that this device runs on

	State   string `json:"state"`
	Problem string `json:"problem"`
	Reason  string `json:"reason"`
	// Kind, Severity and Command are those of its worst problem.
	Kind     problem.Kind `json:"kind,omitempty"`
	Severity string       `json:"severity,omitempty"`
	Command  string       `json:"command,omitempty"`
	Host     string       `json:"host,omitempty"`
	VMID     int32        `json:"vmid,omitempty"`
	MayFail  *int32       `json:"may_fail,omitempty"`
}

// The states of a binary sensor in Home Assistant.
const (
	on       = "ON"
	off      = "OFF"
	notKnown = "None"
)

// withWorstProblem returns the device with the first of its problems, which is the worst. Automations take the binary sensor for an
// outage, so a warning leaves it off.
func (d device) withWorstProblem(problems problem.List) device {
	d.Problem = off
	if len(problems) == 0 {
		return d
	}

	p := problems[0]
	d.Reason = p.Text()
	d.Kind = p.Kind
	d.Severity = p.Severity.String()
	d.Command = p.Fix.FirstCommand().Line()

	switch {
	case p.Severity == problem.Info:
	case p.Kind == problem.GuestUnknown, p.Kind == problem.HostUnknown, p.Kind == problem.ClusterUnknown:
		d.Problem = notKnown
	case p.Severity == problem.Critical:
		d.Problem = on
	}
	return d
}

func hostDevice(h *homelabv1.HostStatus) device {
	d := device{key: "host-" + h.GetName(), name: h.GetName(), model: "Proxmox VE host", State: human.Word(h.GetState(), "HOST_STATE_")}
	if h.GetDrained() != nil {
		d.State = "drained"
	}
	return d
}

func guestDevice(g *controllerv1.GuestStatus) device {
	return device{
		key: "guest-" + g.GetName(), name: g.GetName(), model: "VM", parent: "host-" + g.GetHost(),
		State: human.Word(g.GetHealth(), "HEALTH_"), Host: g.GetHost(), VMID: g.GetVmid(),
	}
}

func clusterDevice(fleet string, c *controllerv1.ClusterStatus, problems problem.List) device {
	d := device{key: "cluster", name: fleet + " cluster", model: "k3s cluster", State: "unknown"}.withWorstProblem(problems)
	switch {
	case problems.NoQuorum():
		d.State = "no-quorum"
	case c.GetVoters() > 0:
		d.State = "quorum"
		d.MayFail = new(c.GetMayFail())
	case len(problems) == 0:
		d.Problem = notKnown
	}
	return d
}

// fleetDevice has the worst severity as its state, and the first problem that hlctl status lists. Its binary
// sensor is on for a warning too.
func fleetDevice(fleet string, problems problem.List) device {
	d := device{key: "fleet", name: fleet, model: "homelab fleet", State: problems.Worst().String()}.withWorstProblem(problems)
	if problems.Worst() > problem.Info {
		d.Problem = on
	}
	return d
}

// message is a retained message. An empty payload removes it from the broker.
type message struct{ topic, payload string }

// statusMessages returns all retained messages for a status. Hosts come before their guests, which refer to them. The
// availability comes last, so that Home Assistant does not take an old state for the present one.
func (t topics) statusMessages(s *controllerv1.StatusResponse, now time.Time) []message {
	problems := problem.Of(s, now)
	ofHost, ofGuest := problems.Index()

	all := t.deviceMessages(fleetDevice(t.fleet, problems))
	for _, h := range s.GetHosts() {
		if !h.GetSpare() {
			d := hostDevice(h).withWorstProblem(ofHost[h.GetName()])
			all = append(all, t.deviceMessages(d)...)
		}
	}
	for _, g := range problem.AllGuests(s) {
		d := guestDevice(g).withWorstProblem(ofGuest[g.GetName()])
		all = append(all, t.deviceMessages(d)...)
	}

	for _, one := range problem.Specs(s) {
		if one.GetCluster() == nil {
			continue
		}
		d := clusterDevice(t.fleet, one.GetCluster(), problems.OfSpec(one).OfCluster())
		if label := problem.Label(one); label != "" {
			d.key = d.key + "-" + label
			d.name = label + " cluster"
		}
		all = append(all, t.deviceMessages(d)...)
	}

	return append(all, message{t.availabilityTopic(), online})
}

// deviceMessages returns the state of a device, and the configurations of its two entities.
func (t topics) deviceMessages(d device) []message {
	type object = map[string]any
	about := object{"identifiers": []string{t.id + "_" + d.key}, "name": d.name, "model": d.model, "manufacturer": "homelab"}
	if d.parent != "" {
		about["via_device"] = t.id + "_" + d.parent
	}

	entity := func(component, field string, config object) message {
		config["unique_id"] = t.id + "_" + d.key + "_" + field
		config["device"] = about
		config["availability_topic"] = t.availabilityTopic()
		config["state_topic"] = t.stateTopic(d.key)
		config["value_template"] = "{{ value_json." + field + " }}"
		return message{t.configTopic(component, d.key), encodeJSON(config)}
	}

	return []message{
		{t.stateTopic(d.key), encodeJSON(d)},
		entity("sensor", "state", object{"name": "State", "icon": "mdi:server", "json_attributes_topic": t.stateTopic(d.key)}),
		entity("binary_sensor", "problem", object{"name": "Problem", "device_class": "problem"}),
	}
}

func encodeJSON(v any) string {
	text, _ := json.Marshal(v) // strings and numbers cannot fail
	return string(text)
}
