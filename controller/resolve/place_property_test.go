package resolve_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/guestos/catalogue"
	"github.com/homeiac/homelab/internal/spec"
)

// newUnequalFleet returns up to so many unequal hosts with containers, and with any kind of storage.
func newUnequalFleet(t *rapid.T, most int) *fleet {
	f := newFreshFleet(t, rapid.SliceOfN(rapid.SampledFrom([]int64{16, 8, 32, 12, 64}), 1, most).Draw(t, "memory")...)
	size := rapid.Int64Range(20, 400)
	san := storage("san", "lvm", thick, size.Draw(t, "san")*gib)
	san.Shared = true
	vlan := rapid.SampledFrom([]int32{0, 99}).Draw(t, "vlan")

	for _, name := range slices.Sorted(maps.Keys(f.Hosts)) {
		h := f.Hosts[name]
		free := size.Draw(t, "pool") * gib
		h.CPUs = rapid.SampledFrom([]int32{4, 2, 8}).Draw(t, "cpus")
		h.Bridges[0].Networks[0].Vlan = vlan
		h.ContainerLimits, h.Programs = rapid.Int64Range(0, 24).Draw(t, "limits")*gib, rapid.Int64Range(1, 3).Draw(t, "programs")*gib
		h.ContainerUse = h.ContainerLimits * rapid.Int64Range(0, 30).Draw(t, "use") / 100
		h.Storages[1] = []*homelabv1.Storage{
			storage("local-lvm", "lvmthin", thin, free), storage("local-zfs", "zfspool", thin, free), storage("tank", "zfspool", thick, free), storage("vg", "lvm", thick, free), san,
		}[rapid.IntRange(0, 4).Draw(t, "layout")]
		if h.Storages[1].GetType() == "zfspool" {
			h.ZFSCache = h.MemoryBytes / 10
		}
	}

	if image, _ := catalogue.Find(spec.DefaultImage); rapid.Bool().Draw(t, "fetched before") {
		f.images = map[string]records.Image{image.Name: {Source: records.SourceOf(spec.ImageFor(image)), SHA256: strings.Repeat("a", 64), Bytes: gib / 2, VirtualBytes: 7 * gib / 2}}
	}
	return f
}

// randomCountEntry returns the line of a count with random sizes.
func randomCountEntry(t *rapid.T, name string, most int) string {
	extra := rapid.SampledFrom([]string{"", ", dataDisks: [{size: 30G}]", ", clone: full", ", state: stopped, onboot: false", ", onboot: false"}).Draw(t, "extra")
	if name == "server" {
		extra = ", k3s: {role: server}"
	}
	return fmt.Sprintf("  %s: {count: %d, cpus: %d, memory: %dG, disk: %dG%s}\n", name, rapid.IntRange(1, most).Draw(t, "count"), rapid.IntRange(1, 4).Draw(t, "cpus"),
		rapid.SampledFrom([]int{4, 2, 8, 6, 12, 24}).Draw(t, "memory"), rapid.SampledFrom([]int{32, 10, 80}).Draw(t, "disk"), extra)
}

// refusals returns what the planner refuses of the guests that got a place, and how many got none.
func (f *fleet) refusals(text string) (refused []string, unplaced int) {
	sp, r := f.mustResolve(text)
	for _, n := range f.planOf(sp, r, nil).GetNotes() {
		if n.GetKind() == homelabv1.NoteKind_NOTE_KIND_REFUSED {
			refused = append(refused, n.GetGuest()+": "+n.GetText())
		}
	}
	return refused, len(r.Notes)
}

func TestPlannerAcceptsAllPlacements(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := newUnequalFleet(t, 5)
		text := head + lan + "guests:\n" + randomCountEntry(t, "server", 3) + randomCountEntry(t, "app", 4)
		if refused, _ := f.refusals(text); len(refused) > 0 {
			t.Fatalf("refusals = %q, want none for:\n%s", refused, text)
		}

		f.apply(text)
		if f.last.Guests["app-1"] != nil { // it grows, if that fits by itself
			grown := text + fmt.Sprintf("  app-1: {memory: %dG, disk: 90G}\n", f.last.Guests["app-1"].Memory.Bytes/gib+3)
			if refused, _ := f.refusals(grown); len(refused) == 0 && !f.last.Guests["app-1"].IsStandby() {
				text = grown
			}
		}

		text += randomCountEntry(t, "added", 3) + randomCountEntry(t, "zone", 2)
		if refused, _ := f.refusals(text); len(refused) > 0 {
			t.Fatalf("refusals after the edit = %q, want none for:\n%s", refused, text)
		}
	})
}

// fitsByBruteForce reports whether the planner accepts any assignment of the guests to the hosts.
func (f *fleet) fitsByBruteForce(text string, guests []string) bool {
	if len(guests) == 0 {
		refused, unplaced := f.refusals(text)
		return len(refused)+unplaced == 0
	}
	for host := range f.Hosts {
		if f.fitsByBruteForce(text+fmt.Sprintf("  %s: {host: %s}\n", guests[0], host), guests[1:]) {
			return true
		}
	}
	return false
}

// With -v it prints the figure of docs/developers/speed.md.
func TestPlacementSeldomMissesWhatBruteForceFinds(t *testing.T) {
	placed := 0
	missed := 0
	rapid.Check(t, func(t *rapid.T) {
		f := newUnequalFleet(t, 3)
		text := head + lan + "guests:\n" + randomCountEntry(t, "server", 1) + randomCountEntry(t, "app", 2) + randomCountEntry(t, "db", 2)
		if _, unplaced := f.refusals(text); unplaced == 0 {
			placed++
		} else if f.fitsByBruteForce(text, f.parse(text).GuestNames()) {
			missed++
		}
	})
	t.Logf("%d of %d fleets that have a placement are refused", missed, placed+missed)
	if missed*5 > placed {
		t.Error("that is too many")
	}
}
