package plan_test

import (
	"fmt"
	"testing"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

func TestNetworkDataIsWrittenWhereTheVMRuns(t *testing.T) {
	for _, c := range []struct{ name, host, want string }{
		{name: "a move", host: "pve2", want: "ACTION_MIGRATE"},
		{name: "the file is lost", host: "pve1", want: "ACTION_SNIPPET"},
	} {
		m := newMoveStory(t)
		m.want.Spec.Guests["db"].Host = c.host
		m.vm.Snippets = []string{"local:snippets/hl-lab-db-1.net", "local:snippets/hl-lab-db-1.yaml"}
		local := m.storage(m.from, "local")
		local.Snippets = []string{"hl-lab-db-1.yaml"}
		local.HookScriptsKnown = fact.Yes("")

		p := plan.Make(m.want, m.seen, m.now)
		expect.Contains(t, fmt.Sprint(p.GetSteps()), c.want)
	}
}
