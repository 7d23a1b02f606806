package plan_test

import (
	"net/netip"
	"testing"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

func TestSpecDigestCoversEachEqualGuest(t *testing.T) {
	seen := map[string]string{}
	for what, change := range map[string]func(*spec.Guest){
		"name":    func(g *spec.Guest) { g.Name += "x" },
		"was":     func(g *spec.Guest) { g.Was = "x" },
		"host":    func(g *spec.Guest) { g.Host = "x" },
		"vmid":    func(g *spec.Guest) { g.VMID = 200 },
		"address": func(g *spec.Guest) { g.NICs[0].Address = netip.MustParsePrefix("192.0.2.7/24") },
		"mac":     func(g *spec.Guest) { g.NICs[0].MAC = "BC:24:11:00:00:01" },
		"network": func(g *spec.Guest) { g.NICs[0].Network = "x" },
		"cpus":    func(g *spec.Guest) { g.CPUs = 3 },
	} {
		for _, changed := range []string{"a", "b", "c"} {
			sp := &spec.Spec{Guests: map[string]*spec.Guest{}}
			for _, name := range []string{"a", "b", "c"} {
				sp.Guests[name] = &spec.Guest{Name: name, NICs: []spec.NIC{{Network: "lan"}}}
			}

			change(sp.Guests[changed])
			digest := plan.SpecDigest(sp)
			if other := seen[digest]; other != "" {
				t.Errorf("the %s of %s gives the same digest as %s", what, changed, other)
			}
			seen[digest] = "the " + what + " of " + changed
		}
	}
}

// Releases have stored such digests.
func TestSpecDigestIgnoresEmptyOptionsAfterAnEqualGuest(t *testing.T) {
	sp := &spec.Spec{Guests: map[string]*spec.Guest{"a": {Name: "a", CPUs: 1}, "b": {Name: "b", CPUs: 1}}}
	want := plan.SpecDigest(sp)

	sp.Guests["b"].DiskOptions = spec.Options{}
	expect.Equal(t, "digest", plan.SpecDigest(sp), want)
}
