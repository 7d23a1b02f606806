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

func TestRecreatedGuestIsTheSameMachineInTheNextGeneration(t *testing.T) {
	ready := Guest{
		Name: "k3s-1", Host: "pve1", VMID: 201, UUID: "u-1", Generation: 2, MACs: []string{"BC:24:11:00:00:01"}, HostKeys: []string{"k"},
		MachineID: "m", Addresses: []string{"10.0.0.11"}, Joined: true, TrackedSinceCreation: true, ReadyAt: noon, Failures: 1, Recreating: true,
		Attempts: []Attempt{{Action: homelabv1.Action_ACTION_RESET, At: noon}}, Placeholder: PlaceholderVM{VMID: 250, UUID: "h", Generation: 2},
	}
	later := noon.Add(time.Hour)
	next := Guest{
		Name: "k3s-1", Host: "pve1", VMID: 201, UUID: "u-1", Generation: 3, MACs: ready.MACs, Addresses: ready.Addresses,
		Placeholder: ready.Placeholder, Began: later, Recreating: true,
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
		{name: "recreated", rec: ready, step: step("u-1", 3), drawn: "", want: next, err: nil},
		{name: "its second attempt", rec: next, step: step("u-1", 3), drawn: "", want: next, err: nil},
		{name: "recreated, its uuid left to us", rec: ready, step: step("", 3), drawn: "", want: next, err: nil},
		{name: "one that never was well", rec: never, step: step("u-1", 3), drawn: "", want: failed, err: nil},
		{name: "an adopted one", rec: adopted, step: step("u-1", 1), drawn: "", want: ofAdopted, err: nil},
		{
			name: "a first one that never was well is no failed recreation", rec: first, step: step("u-1", 2),
			drawn: "", want: ofFirst, err: nil,
		},
		{
			name: "a number that this run gave",
			rec:  Guest{Name: "k3s-1", Host: "pve1", VMID: 201, UUID: "u-9", Generation: 4}, step: step("", 1),
			drawn: "u-9", want: Guest{Name: "k3s-1", Host: "pve1", VMID: 201, UUID: "u-9", Generation: 4},
			err: nil,
		},
		{name: "two generations on", rec: ready, step: step("u-1", 4), drawn: "", want: Guest{}, err: errdefs.ErrRefused},
		{name: "a generation back", rec: ready, step: step("u-1", 1), drawn: "", want: Guest{}, err: errdefs.ErrRefused},
		{name: "another VM", rec: ready, step: step("u-2", 3), drawn: "", want: Guest{}, err: errdefs.ErrRefused},
		{
			name: "nobody remembered", rec: Guest{Name: "k3s-1", Generation: 1}, step: step("u-1", 1),
			drawn: "", want: Guest{}, err: errdefs.ErrRefused,
		},
	} {
		got, err := withNewIdentity(c.rec, c.step, c.drawn, later)
		if !errors.Is(err, c.err) {
			t.Errorf("%s: error = %v, want %v", c.name, err, c.err)
		}
		if diff := cmp.Diff(c.want, got); err == nil && diff != "" {
			t.Errorf("%s: record (-want +got):\n%s", c.name, diff)
		}
	}
}

func TestNewGuestIsAnotherMachine(t *testing.T) {
	gone := Guest{Name: "k3s-1", Generation: 4, Placeholder: PlaceholderVM{VMID: 250, UUID: "h", Generation: 3}}
	got, err := withNewIdentity(gone, &homelabv1.Step{Host: "pve1", Vmid: 201, Generation: 1}, "new", noon)
	if err != nil {
		t.Fatalf("identify a forgotten guest: %v", err)
	}
	want := Guest{Name: "k3s-1", Host: "pve1", VMID: 201, UUID: "new", Generation: 4, Placeholder: gone.Placeholder, Began: noon}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("a forgotten guest (-want +got):\n%s", diff)
	}

	old := Guest{Name: "k3s-1", Host: "pve2", VMID: 201, UUID: "u-1", Generation: 1, MACs: []string{"BC:24:11:00:00:01"}, MachineID: "m", Joined: true}
	got, err = withNewIdentity(old, &homelabv1.Step{Host: "pve1", Vmid: 201, Generation: 2}, "new", noon)
	if err != nil {
		t.Fatalf("identify a guest from another host: %v", err)
	}
	want = Guest{Name: "k3s-1", Host: "pve1", VMID: 201, UUID: "new", Generation: 2, MACs: old.MACs, Began: noon}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("a guest from another host (-want +got):\n%s", diff)
	}
}

func TestGuestRecordLearnsFromStepResults(t *testing.T) {
	placeholder := PlaceholderVM{VMID: 250, UUID: "h", Generation: 1}
	for _, c := range []struct {
		name   string
		action homelabv1.Action
		before Guest
		found  *agentv1.Learned
		member bool
		want   Guest
	}{
		{
			name: "save", action: homelabv1.Action_ACTION_SAVE, before: Guest{Volumes: []string{"x"}},
			found:  &agentv1.Learned{Config: []byte("cores: 2"), Volumes: []*homelabv1.Volume{{Volid: "v"}}},
			member: true, want: Guest{SavedConfig: "cores: 2", SavedAt: noon, Volumes: []string{"v"}},
		},
		{
			name: "leave", action: homelabv1.Action_ACTION_LEAVE, before: Guest{Joined: true, ReadyAt: noon},
			found: nil, member: true, want: Guest{ReadyAt: noon},
		},
		{
			name: "attach", action: homelabv1.Action_ACTION_ATTACH, before: Guest{AcrossVMs: AcrossVMs{Placeholder: placeholder}}, found: nil,
			member: true, want: Guest{},
		},
		{
			name: "detach", action: homelabv1.Action_ACTION_DETACH, before: Guest{AcrossVMs: AcrossVMs{Placeholder: placeholder}}, found: nil,
			member: true, want: Guest{AcrossVMs: AcrossVMs{Placeholder: placeholder}},
		},
		{
			name: "a member boots", action: homelabv1.Action_ACTION_BOOT, before: Guest{Recreating: true},
			found: &agentv1.Learned{MachineId: "m"}, member: true,
			want: Guest{MachineID: "m", Recreating: true},
		},
		{
			name: "no member boots", action: homelabv1.Action_ACTION_BOOT, before: Guest{Recreating: true},
			found: &agentv1.Learned{MachineId: "m"}, member: false, want: Guest{MachineID: "m", ReadyAt: noon},
		},
		{
			name: "join", action: homelabv1.Action_ACTION_JOIN, before: Guest{Recreating: true}, found: nil,
			member: true, want: Guest{Joined: true, ReadyAt: noon},
		},
		{
			name: "a later join", action: homelabv1.Action_ACTION_JOIN,
			before: Guest{ReadyAt: noon.Add(-time.Hour)}, found: nil, member: true,
			want: Guest{Joined: true, ReadyAt: noon.Add(-time.Hour)},
		},
		{name: "start", action: homelabv1.Action_ACTION_START, before: Guest{StoppedByHomelab: true}, found: nil, member: true, want: Guest{}},
		{
			name: "addresses", action: homelabv1.Action_ACTION_ADOPT, before: Guest{},
			found: &agentv1.Learned{Addresses: []string{"10.0.0.9/24"}, User: "debian"}, member: false,
			want: Guest{Addresses: []string{"10.0.0.9"}, User: "debian"},
		},
	} {
		got := c.before
		got.recordLearned(c.action, c.found, c.member, noon)
		if !cmp.Equal(got, c.want) {
			t.Errorf("%s: record (-want +got):\n%s", c.name, cmp.Diff(c.want, got))
		}
	}
}

// The settings in an adopted VM's own entry count as applied from the Spec only if the VM has them.
func TestAdoptedVMHasWhatItsEntryWants(t *testing.T) {
	vm := func(cpus int32, tags ...string) *homelabv1.Hardware {
		return &homelabv1.Hardware{Cpus: cpus, Tags: tags}
	}
	g := &spec.Guest{Own: map[string]bool{"tags": true}}

	for _, c := range []struct {
		name       string
		have, want *homelabv1.Hardware
		is         bool
	}{
		{name: "all of it", have: vm(2, "a", "b"), want: vm(2, "a", "b"), is: true},
		{name: "and more", have: vm(2, "a", "b"), want: vm(2, "a"), is: true},
		{name: "but for defaults", have: vm(4, "a"), want: vm(2, "a"), is: true},
		{name: "not a tag", have: vm(2, "a"), want: vm(2, "a", "b"), is: false},
		{name: "not seen", have: nil, want: vm(2), is: false},
	} {
		if hasOwnSettings(c.have, c.want, g) != c.is {
			t.Errorf("%s: hasOwnSettings = %t, want %t", c.name, !c.is, c.is)
		}
	}
}

func TestInterfaceKeepsItsMAC(t *testing.T) {
	g := &spec.Guest{NICs: []spec.NIC{{MAC: "stated"}, {}, {}}}
	got := assignMACs(g, []string{"first", "second"}, func() string { return "new" })
	if want := []string{"stated", "second", "new"}; !cmp.Equal(got, want) {
		t.Errorf("assignMACs = %v, want %v", got, want)
	}
}
