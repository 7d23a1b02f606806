package plan_test

import (
	"fmt"
	"testing"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

func TestNetworkDataNeedsNewerAgent(t *testing.T) {
	for _, c := range []struct {
		name, host string
		newer      bool
		want       string
	}{
		{name: "a move", host: "pve2", newer: true, want: "ACTION_MIGRATE"},
		{name: "a move to an older agent", host: "pve2", newer: false, want: "hlctl hosts upgrade pve2"},
		{name: "the file is lost", host: "pve1", newer: true, want: "ACTION_SNIPPET"},
		{name: "an older agent lacks the file", host: "pve1", newer: false, want: "hlctl hosts upgrade pve1"},
	} {
		m := newMoveStory(t)
		m.want.Spec.Guests["db"].Host = c.host
		m.vm.Snippets = []string{"local:snippets/hl-lab-db-1.net", "local:snippets/hl-lab-db-1.yaml"}
		m.from.WritesNetworkData = c.newer
		m.to.WritesNetworkData = c.newer
		m.from.PlacesSnippets = c.host == "pve1"
		local := m.storage(m.from, "local")
		local.Snippets = []string{"hl-lab-db-1.yaml"}
		local.HookScriptsKnown = fact.Yes("")

		p := plan.Make(m.want, m.seen, m.now)
		expect.Equal(t, c.name+": has steps", len(p.GetSteps()) > 0, c.newer)
		expect.Contains(t, fmt.Sprint(p), c.want)
	}
}
