package records

import (
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
)

var noon = time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)

func TestARecreatedGuestIsTheSameMachineInTheNextGeneration(t *testing.T) {
	ready := Guest{
		Name: "k3s-1", Host: "pve1", VMID: 201, UUID: "u-1", Generation: 2, MACs: []string{"BC:24:11:00:00:01"}, HostKeys: []string{"k"},
		MachineID: "m", Addresses: []string{"10.0.0.11"}, Joined: true, Made: true, ReadyAt: noon, Failures: 1, Recreating: true,
		Attempts: []Attempt{{Action: homelabv1.Action_ACTION_RESET, At: noon}}, Holder: Holder{VMID: 250, UUID: "h", Generation: 2},
	}
	later := noon.Add(time.Hour)
	next := Guest{
		Name: "k3s-1", Host: "pve1", VMID: 201, UUID: "u-1", Generation: 3, MACs: ready.MACs, Addresses: ready.Addresses,
		Holder: ready.Holder, Began: later, Recreating: true,
	}
	never := ready
	adopted := ready
	first := ready
	never.ReadyAt = time.Time{}
	adopted.Generation = 0
	adopted.ReadyAt = time.Time{}
	first.Generation = 1
	first.ReadyAt = time.Time{}
	failed := next
	ofAdopted := next
	ofFirst := next
	failed.Failures = 2
	ofAdopted.Generation = 1
	ofFirst.Generation = 2
	step := func(uuid string, generation int32) *homelabv1.Step {
		return &homelabv1.Step{Host: "pve1", Vmid: 201, Uuid: uuid, Generation: generation}
	}
	for _, c := range []struct {
		name  string
		rec   Guest
		step  *homelabv1.Step
		drawn string
		want  Guest
		err   error
	}{
		{"recreated", ready, step("u-1", 3), "", next, nil},
		{"its second attempt", next, step("u-1", 3), "", next, nil},
		{"recreated, its uuid left to us", ready, step("", 3), "", next, nil},
		{"one that never was well", never, step("u-1", 3), "", failed, nil},
		{"an adopted one", adopted, step("u-1", 1), "", ofAdopted, nil},
		{"a first one that never was well is no failed recreation", first, step("u-1", 2), "", ofFirst, nil},
		{"a number that this run gave", Guest{Name: "k3s-1", Host: "pve1", VMID: 201, UUID: "u-9", Generation: 4}, step("", 1), "u-9", Guest{Name: "k3s-1", Host: "pve1", VMID: 201, UUID: "u-9", Generation: 4}, nil},
		{"two generations on", ready, step("u-1", 4), "", Guest{}, errdefs.ErrRefused},
		{"a generation back", ready, step("u-1", 1), "", Guest{}, errdefs.ErrRefused},
		{"another VM", ready, step("u-2", 3), "", Guest{}, errdefs.ErrRefused},
		{"nobody remembered", Guest{Name: "k3s-1", Generation: 1}, step("u-1", 1), "", Guest{}, errdefs.ErrRefused},
	} {
		got, err := identify(c.rec, c.step, c.drawn, later)
		if !errors.Is(err, c.err) || err == nil && !cmp.Equal(got, c.want) {
			t.Errorf("%s: %v\n%s", c.name, err, cmp.Diff(c.want, got))
		}
	}
}

func TestANewGuestIsAnotherMachine(t *testing.T) {
	gone := Guest{Name: "k3s-1", Generation: 4, Holder: Holder{VMID: 250, UUID: "h", Generation: 3}}
	got, err := identify(gone, &homelabv1.Step{Host: "pve1", Vmid: 201, Generation: 1}, "new", noon)
	if err != nil || got.UUID == "" || got.Generation != 4 || got.Holder != gone.Holder || !got.Began.Equal(noon) {
		t.Errorf("one that was forgotten: %+v, %v", got, err)
	}
	old := Guest{Name: "k3s-1", Host: "pve2", VMID: 201, UUID: "u-1", Generation: 1, MACs: []string{"BC:24:11:00:00:01"}, MachineID: "m", Joined: true}
	got, err = identify(old, &homelabv1.Step{Host: "pve1", Vmid: 201, Generation: 2}, "new", noon)
	if err != nil || got.UUID == "" || got.UUID == old.UUID || got.Joined || got.MachineID != "" || !cmp.Equal(got.MACs, old.MACs) {
		t.Errorf("one that was on another host: %+v, %v", got, err)
	}
}

func TestWhatAStepFoundOutIsRemembered(t *testing.T) {
	holder := Holder{VMID: 250, UUID: "h", Generation: 1}
	for _, c := range []struct {
		name   string
		action homelabv1.Action
		before Guest
		found  *agentv1.Learned
		member bool
		want   Guest
	}{
		{"save", homelabv1.Action_ACTION_SAVE, Guest{Volumes: []string{"x"}}, &agentv1.Learned{Config: []byte("cores: 2"), Volumes: []*homelabv1.Volume{{Volid: "v"}}}, true, Guest{SavedConfig: "cores: 2", SavedAt: noon, Volumes: []string{"v"}}},
		{"leave", homelabv1.Action_ACTION_LEAVE, Guest{Joined: true, ReadyAt: noon}, nil, true, Guest{ReadyAt: noon}},
		{"attach", homelabv1.Action_ACTION_ATTACH, Guest{Holder: holder}, nil, true, Guest{}},
		{"detach", homelabv1.Action_ACTION_DETACH, Guest{Holder: holder}, nil, true, Guest{Holder: holder}},
		{"a member boots", homelabv1.Action_ACTION_BOOT, Guest{Recreating: true}, &agentv1.Learned{MachineId: "m"}, true, Guest{MachineID: "m", Recreating: true}},
		{"no member boots", homelabv1.Action_ACTION_BOOT, Guest{Recreating: true}, &agentv1.Learned{MachineId: "m"}, false, Guest{MachineID: "m", ReadyAt: noon}},
		{"join", homelabv1.Action_ACTION_JOIN, Guest{Recreating: true}, nil, true, Guest{Joined: true, ReadyAt: noon}},
		{"a later join", homelabv1.Action_ACTION_JOIN, Guest{ReadyAt: noon.Add(-time.Hour)}, nil, true, Guest{Joined: true, ReadyAt: noon.Add(-time.Hour)}},
		{"start", homelabv1.Action_ACTION_START, Guest{Resting: true}, nil, true, Guest{}},
		{"addresses", homelabv1.Action_ACTION_ADOPT, Guest{}, &agentv1.Learned{Addresses: []string{"10.0.0.9/24"}, User: "debian"}, false, Guest{Addresses: []string{"10.0.0.9"}, User: "debian"}},
	} {
		got := c.before
		got.learn(c.action, c.found, c.member, noon)
		if !cmp.Equal(got, c.want) {
			t.Errorf("%s:\n%s", c.name, cmp.Diff(c.want, got))
		}
	}
}

// What its own entry wants of an adopted VM counts as the Spec's only if the VM has it.
func TestAnAdoptedVMHasWhatItsEntryWants(t *testing.T) {
	vm := func(cpus int32, tags ...string) *homelabv1.Hardware {
		return &homelabv1.Hardware{Cpus: cpus, Tags: tags}
	}
	g := &spec.Guest{Own: map[string]bool{"tags": true}}
	for _, c := range []struct {
		name       string
		have, want *homelabv1.Hardware
		is         bool
	}{
		{"all of it", vm(2, "a", "b"), vm(2, "a", "b"), true},
		{"and more", vm(2, "a", "b"), vm(2, "a"), true},
		{"but for defaults", vm(4, "a"), vm(2, "a"), true},
		{"not a tag", vm(2, "a"), vm(2, "a", "b"), false},
		{"not seen", nil, vm(2), false},
	} {
		if hasOwnSettings(c.have, c.want, g) != c.is {
			t.Error(c.name)
		}
	}
}

func TestAnInterfaceKeepsItsMAC(t *testing.T) {
	g := &spec.Guest{NICs: []spec.NIC{{MAC: "stated"}, {}, {}}}
	if got := assignMACs(g, []string{"first", "second"}, func() string { return "new" }); !cmp.Equal(got, []string{"stated", "second", "new"}) {
		t.Error(got)
	}
}
