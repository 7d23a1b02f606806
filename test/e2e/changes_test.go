//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/sys/loopback/loopbacktest"
)

// mustHave wants lines in the configuration of a guest's VM.
func (l *lab) mustHave(guest string, lines ...string) {
	l.t.Helper()
	text := l.confOf(guest).text
	for _, line := range lines {
		if !strings.Contains(text, line) {
			l.t.Errorf("%s lacks %q:\n%s", guest, line, text)
		}
	}
}

// classes are the classes of a key of the Spec (docs/reference/spec.md), each with changes of it for k3s-2.
var classes = []struct {
	class string
	set   doc
	// args carry the change out where apply only tells of it.
	args []string
	// step is the one at whose beginning agent and controller are killed.
	step string
	has  []string // lines of the VM's configuration at the end
	// refused is what the plan says of a change that is not possible; way is the way out.
	refused string
	way     doc
}{
	{
		class: "live", step: "change/pve2/k3s-2",
		set: doc{
			"disk": "9GiB", "dataDisks": []doc{{"slot": "scsi1", "storage": "disks", "size": "1GiB"}},
			"backup": "exclude", "startup": doc{"order": 3}, "tags": []string{"db"},
		},
		has: []string{"size=9G", "scsi1: ", "backup=0", "startup: order=3", "tags: db\n"},
	},
	{
		class: "restart", step: "start/pve2/k3s-2", set: doc{"memory": "5GiB", "cpus": 3},
		has: []string{"memory: 5120\n", "cores: 3\n"},
	},
	{
		class: "recreate", step: "create/pve2/k3s-2", set: doc{"firmware": "ovmf"},
		args: []string{"guests", "recreate", "k3s-2", "--destroy", "k3s-2"},
		has:  []string{"bios: ovmf\n", "efidisk0: ", "memory: 5120\n", "scsi1: "},
	},
	{
		class: "fixed", step: "change/pve2/k3s-2", set: doc{"disk": "8GiB", "tags": []string{"small"}},
		has: []string{"size=9G", "tags: small\n"}, refused: "a disk cannot shrink", way: doc{"disk": "9GiB"},
	},
}

// The Spec changes, once for each class of change, and the agent and the controller are killed in the
// middle of it. The same command finishes it, and nothing is recreated that need not be. Then
// Proxmox migrates a VM, and the Spec follows.
func TestAChangedSpecIsCarriedOut(t *testing.T) {
	begin(t)
	l := newLab(t, options{})
	spec := l.hasty(l.spec, oneServer)
	l.mustApply(spec, 0)

	for _, c := range classes {
		before := l.portrait("k3s-2")
		spec = l.edited(spec, func(d doc) { maps.Copy(at(d, "guests", "k3s-2"), c.set) })
		args := []string{"apply", "-f", spec}
		if c.args != nil {
			if a := l.mustChangeNothing(spec); !strings.Contains(a.notes("info", "k3s-2"), "hlctl guests recreate k3s-2") {
				t.Errorf("%s: it is not said how the change gets to k3s-2:\n%s", c.class, a)
			}
			args = c.args
		}

		l.killIn(c.class+": "+c.step, func(e eventDoc) bool { return e.Step == c.step && e.Kind == "step-started" },
			func(*applying) func(eventDoc) {
				agent := l.killer(l.agentPID("pve2"))
				controller := l.killer(l.controllerPID("controller-1"))
				return func(eventDoc) { agent(); controller() }
			}, args...)
		if c.refused != "" {
			l.eventually("all but the refused change is done", func() (bool, string) {
				a := l.apply(spec)
				return a.exit == 3 && len(a.steps()) == 0 && strings.Contains(a.notes("refused", "k3s-2"), c.refused), a.String()
			})
			spec = l.edited(spec, func(d doc) { maps.Copy(at(d, "guests", "k3s-2"), c.way) })
		}

		l.convergeWithin(spec, time.Minute, "agent and controller killed at "+c.step)
		l.mustHave("k3s-2", c.has...)
		if c.args != nil {
			before.mustBeMadeAnew(l, "k3s-2", true)
		} else if now := l.portrait("k3s-2"); fmt.Sprint(now) != fmt.Sprint(before) {
			t.Errorf("%s: k3s-2 is %v, was %v", c.class, now, before)
		}
		l.mustChangeNothing(spec)
	}
	l.mustBeHealthy(names(3)...)

	l.qm("pve1", "migrate", "201", "pve3", "--online", "--with-local-disks")
	p, _ := l.plan(spec)
	if text := fmt.Sprint(p.Notes); !strings.Contains(text, "set guests.k3s-1.host to pve3") {
		t.Errorf("it is not said what to do about the migrated VM: %s", text)
	}

	moved := l.edited(spec, func(d doc) { at(d, "guests", "k3s-1")["host"] = "pve3" })
	l.mustApply(moved, 0)
	l.mustBeHealthy(names(3)...)
	l.mustChangeNothing(moved)
}

// What the host lacks for a clone is said, and nothing is left half-built. Another Spec's cluster is not mixed with
// this one. What people set in Proxmox outlives a recreation.
func TestWhatTheSpecDoesNotNameIsKept(t *testing.T) {
	begin(t)
	l := newLab(t, options{})
	spec := l.hasty(l.spec, oneServer)
	l.mustApply(spec, 0)

	hooked := l.edited(spec, func(d doc) {
		at(d, "guests")["hooked"] = doc{"host": "pve1", "clone": "linked", "networks": []string{"lan"}, "hookscript": "local:snippets/not-there.sh"}
	})
	a := l.mustApply(hooked, 3)
	l.mustTouchNothing(a)
	l.mustTell(a, "hook script not-there.sh is not in storage local of pve1")
	l.mustNotBeMade("hooked")

	staging := l.edited(spec, func(d doc) {
		d["name"] = "staging"
		d["vmids"] = "301-399"
		d["guests"] = doc{"stage-1": doc{"host": "pve1", "networks": []string{"lan"}, "k3s": doc{"role": "server"}}}
	})
	members := fmt.Sprint(l.members())
	a = l.apply(staging)
	l.mustTouchNothing(a)
	l.mustTell(a, "--new-spec staging")
	now := fmt.Sprint(l.members())
	a.wantExit(t, 1)
	if now != members {
		t.Errorf("members = %v, want %v", now, members)
	}

	l.mustDo(0, "apply", "-f", staging, "--new-spec", "staging")
	own := l.members()
	if len(own) != 1 {
		t.Fatalf("members of staging = %v, want one", own)
	}
	if own[0].Guest != "stage-1" {
		t.Errorf("own[0].Guest = %q, want stage-1", own[0].Guest)
	}
	if !own[0].Healthy {
		t.Error("own[0].Healthy = false, want true")
	}

	back := l.mustDo(0, "apply", "-f", spec, "--new-spec", "homelab")
	if got := back.steps(); len(got) > 0 {
		t.Errorf("steps = %v, want none\n%v", got, back)
	}
	if got := fmt.Sprint(l.members()); got != members {
		t.Errorf("members = %v, want %v\n%v", got, members, back)
	}

	set := func(key, more string) {
		_, value, _ := strings.Cut(l.confOf("k3s-2").text, "\n"+key+": ")
		value, _, _ = strings.Cut(value, "\n")
		l.qm("pve2", "set", "202", "--"+key, value+more)
	}

	l.qm("pve2", "set", "202", "--cpu", "x86-64-v2-AES", "--numa", "1", "--balloon", "2048", "--searchdomain", "home.lan", "--net1", "virtio,bridge=vmbr0,tag=20")
	set("net0", ",firewall=1")
	set("scsi0", ",ssd=1,iothread=1")

	l.mustDo(0, "guests", "restart", "k3s-2")
	l.mustDo(0, "guests", "recreate", "k3s-2", "--destroy", "k3s-2")
	l.mustHave("k3s-2", "cpu: x86-64-v2-AES\n", "numa: 1\n", "balloon: 2048\n", "searchdomain: home.lan\n", "bridge=vmbr0,tag=20", "firewall=1", "ssd=1", "iothread=1")
	l.mustChangeNothing(spec)
}

// A guest gets a second interface, loses its balloon and has a disk left out of backups, although Proxmox rejects
// another of its changes. Templates and kept disks are in no backup; clones and a disk that comes back are.
func TestChangesEndAsThePlanSaid(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 1})
	first := doc{"network": "lan", "ip": l.net + ".120/24"}
	second := loopbacktest.Network(t)
	spec := l.edited(l.hasty(l.spec), func(d doc) {
		delete(d, "k3s")
		at(d, "networks")["servers"] = doc{"subnet": second + ".0/24", "vlan": 20}
		at(d, "hosts", "pve1", "bridges")["servers"] = "vmbr0"
		d["guests"] = doc{"web": doc{"host": "pve1", "clone": "linked", "networks": []doc{first}}}
	})

	set := func(keys doc) { spec = l.edited(spec, func(d doc) { maps.Copy(at(d, "guests", "web"), keys) }) }
	mustLeaveOut := func(want int) {
		t.Helper()
		files, _ := filepath.Glob(filepath.Join(l.dir, "hosts/pve1/root/etc/pve/qemu-server/*.conf"))
		var all []byte
		for _, file := range files {
			text, _ := os.ReadFile(file)
			all = append(all, text...)
		}
		if strings.Count(string(all), "backup=0") != want {
			t.Errorf("backups are to leave out %d disks:\n%s", want, all)
		}
	}

	l.mustApply(spec, 0)
	mustLeaveOut(1)

	set(doc{"options": doc{"cpulimit": "much", "cpuunits": 50}, "cpus": 1, "tags": []string{"web"}})
	l.mustApply(spec, 3)
	l.mustHave("web", "cpuunits: 50\n", "tags: web\n", "[PENDING]")
	l.mustApply(spec, 3)
	if strings.Contains(l.confOf("web").text, "[PENDING]") {
		t.Errorf("the failed change holds up the restart:\n%s", l.confOf("web").text)
	}

	set(doc{
		"options": doc{"balloon": 0}, "networks": []doc{first, {"network": "servers", "ip": second + ".10/24"}},
		"dataDisks": []doc{{"slot": "scsi1", "storage": "disks", "size": "1GiB", "backup": "exclude"}},
	})
	l.mustApply(spec, 0)
	l.mustHave("web", "balloon: 0\n", "tag=20")
	if r := l.hlctl("exec", "web", "--", "ip", "-j", "addr"); !strings.Contains(r.stdout, second+".10") {
		t.Errorf("the new interface has no address: %s", r)
	}
	mustLeaveOut(2)
	l.mustChangeNothing(spec)

	set(doc{"networks": []doc{first}})
	if a := l.mustApply(spec, 0); len(a.steps()) != 1 {
		t.Errorf("an interface is removed without a restart:\n%s", a)
	}

	l.mustDo(0, "guests", "recreate", "web", "--destroy", "web")
	mustLeaveOut(3)
	l.mustDo(0, "guests", "undo", "web")
	l.mustChangeNothing(spec)
}
