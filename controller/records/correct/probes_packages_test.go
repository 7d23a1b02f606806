package correct

import (
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/guestos/cloudinit"
	"github.com/homeiac/homelab/internal/spec"
)

func TestRecordOfAReleaseGetsOnlyPackagesThatAreAddedLater(t *testing.T) {
	with := func(names ...string) *spec.Guest {
		return &spec.Guest{CloudInitDigest: strings.Join(names, " "), Packages: cloudinit.Packages{Names: names}}
	}
	last := &spec.Spec{Guests: map[string]*spec.Guest{"nas": with("jq", "vim")}}
	wanted := with("jq", "vim", "socat")

	for created, outdated := range map[string]bool{"jq vim": false, "jq": true} {
		g := guest{inSpec: wanted, rec: records.Guest{Name: "nas", GuestSettings: map[string]string{"cloudInit": created}}}
		has := g.earlierPackages(last)
		if got := has.Missing(wanted.Packages); !slices.Equal(got, []string{"socat"}) {
			t.Errorf("a guest created with %s gets %v, want only socat", created, got)
		}
		if got := !has.IsSubsetOf(wanted.Packages); got != outdated {
			t.Errorf("a guest created with %s: outdated is %t, want %t", created, got, outdated)
		}
	}
}
