package resolve_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/internal/spec"
)

// editedFleet is a fleet with a short Spec that is edited.
type editedFleet struct {
	*fleet
	counts map[string]int
	order  []string // of the entries in the file
	first  int      // the range begins there
	// fixed holds the host, the address and the VMID of each guest that has a VM.
	fixed map[string]string
}

func (l *editedFleet) text() string {
	entries := map[string]string{"server": "k3s: {role: server}", "worker": "memory: 8G, k3s: {role: agent}", "db": "dataDisks: [{size: 2G}, {size: 1G}]", "app": "cpus: 1"}
	text := head + fmt.Sprintf("networks:\n  lan: {range: 192.0.2.%d-200}\nguests:\n", l.first)
	for _, name := range l.order {
		text += fmt.Sprintf("  %s: {count: %d, %s}\n", name, l.counts[name], entries[name])
	}
	return text
}

func (l *editedFleet) powerOnAll() {
	for _, h := range l.Hosts {
		h.Off = false
	}
}

// edit changes anything but the keys of the guests that exist.
func (l *editedFleet) edit(t *rapid.T) {
	switch rapid.IntRange(0, 8).Draw(t, "edit") {
	case 0:
		l.order = rapid.Permutation(l.order).Draw(t, "order")
	case 1:
		l.addHost().MemoryBytes = rapid.Int64Range(48, 256).Draw(t, "memory") << 30
	case 2:
		l.powerOnAll()
		l.Hosts[rapid.SampledFrom(slices.Sorted(maps.Keys(l.Hosts))).Draw(t, "off")].Off = true
	case 3:
		l.first = rapid.IntRange(5, 90).Draw(t, "range")
		l.version = "v1.35.9+k3s1"
		l.answering[fmt.Sprintf("192.0.2.%d", l.first+1)] = true
	case 4:
		l.powerOnAll()
		l.apply(l.text())
		version := l.last.K3s.Version
		l.loseRecords()
		l.version = version // the controller asks the cluster then
	case 5:
		l.powerOnAll()
		l.counts["server"] = rapid.SampledFrom([]int{1, 3, 5}).Draw(t, "servers")
	default:
		l.counts[rapid.SampledFrom([]string{"worker", "db", "app"}).Draw(t, "entry")] = rapid.IntRange(0, 4).Draw(t, "count")
	}
}

// check compares every guest that has a VM with its earlier values, and with the other guests.
func (l *editedFleet) check(t *rapid.T) {
	now := map[string]string{}
	owners := map[string]string{}
	for _, h := range l.Hosts {
		for _, vm := range h.VMs {
			g := l.last.Guests[vm.Guest]
			if g == nil {
				continue
			}

			now[g.Name] = fmt.Sprint(placeOf(g), " ", vm.VMID, " ", g.DataDisks)
			if was, ok := l.fixed[g.Name]; ok && was != now[g.Name] {
				t.Fatalf("%s is %s, want %s as before", g.Name, now[g.Name], was)
			}
			if h.Name != g.Host {
				t.Fatalf("the VM of %s is on %s, want %s", g.Name, h.Name, g.Host)
			}

			for _, unique := range []string{g.NICs[0].Address.String(), fmt.Sprint(vm.VMID)} {
				if other := owners[unique]; other != "" {
					t.Fatalf("%s and %s share %s", other, g.Name, unique)
				}
				owners[unique] = g.Name
			}
		}
	}
	l.fixed = now
}

// The model also fails the test if a lower count loses the quorum or a data disk.
func TestUnrelatedEditNeverMovesOrRenumbersGuest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := &editedFleet{fleet: newFleet(t, 3), counts: map[string]int{"server": 3, "worker": 2, "db": 1}, order: []string{"server", "worker", "db", "app"}, first: 20}
		for range 7 {
			l.apply(l.text())
			l.check(t)
			l.edit(t)
		}
	})
}

func TestServersOnThreeHostsHaveNoMajorityOnOne(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := newFleet(t, rapid.IntRange(3, 6).Draw(t, "hosts"))
		for _, name := range slices.Sorted(maps.Keys(f.Hosts)) {
			f.Hosts[name].MemoryBytes = rapid.Int64Range(16, 512).Draw(t, name) << 30
		}

		var text strings.Builder
		text.WriteString(head + lan + "guests:\n  app: {count: 3}\n")
		total := 0
		for _, name := range []string{"a", "b"} { // a second entry of servers comes later, while a host may be off
			count := rapid.IntRange(1, 3).Draw(t, name)
			total += count
			fmt.Fprintf(&text, "  %s: {count: %d, k3s: {role: server}}\n", name, count)
			f.Hosts["pve1"].Off = rapid.Bool().Draw(t, "off")
			f.apply(text.String())
		}
		f.Hosts["pve1"].Off = false
		f.apply(text.String())

		on := map[string]int{}
		for _, g := range f.last.Guests {
			if g.IsServer() {
				on[g.Host]++
			}
		}
		if len(f.last.Guests) != total+3 {
			t.Fatalf("places = %s, want %d guests", describePlacement(f.last), total+3)
		}
		if most := slices.Max(slices.Collect(maps.Values(on))); 2*most > total {
			t.Fatalf("one host has %d of %d servers, want at most half: %s", most, total, describePlacement(f.last))
		}
	})
}

// guests describes each guest with all that was assigned to it.
func (f *fleet) guests() map[string]string {
	all := map[string]string{}
	for name, g := range f.last.Guests {
		rec := f.Records[name]
		all[name] = fmt.Sprint(placeOf(g), rec.VMID, rec.MACs, g.DataDisks, g.CPUs, g.Memory, g.Disk, g.Image, g.SSHKeys, f.last.K3s.Version)
	}
	return all
}

func TestResolvedSpecGivesAnEmptyFleetTheSameGuests(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := &editedFleet{fleet: newFleet(t, 3), counts: map[string]int{"server": 3, "worker": 2, "db": 1}, order: []string{"server", "worker", "db", "app"}, first: 20}
		for range 3 {
			l.apply(l.text())
			l.edit(t)
		}
		l.powerOnAll()
		l.apply(l.text())

		assigned := map[string]spec.Assigned{}
		for name, rec := range l.Records {
			assigned[name] = spec.Assigned{VMID: rec.VMID, MACs: rec.MACs}
		}
		text, err := l.last.Resolved([]byte(l.text()), assigned)
		if err != nil {
			t.Fatal(err)
		}

		empty := newFleet(t, len(l.Hosts))
		empty.version = "v1.37.2+k3s1"
		empty.keys = nil
		for name, h := range l.Hosts {
			empty.Hosts[name].MemoryBytes = h.MemoryBytes
		}
		empty.apply(string(text))
		if got, want := empty.guests(), l.guests(); !maps.Equal(got, want) {
			t.Fatalf("the empty fleet got %v, want %v, from:\n%s", got, want, text)
		}
	})
}
