//go:build e2e

package e2e

import (
	"os"
	"strings"

	"github.com/google/go-cmp/cmp"
)

func dryRunsChangeNothing(l *lab) {
	t := l.t
	l.mustDo(0, "k3s", "snapshot", "--name", "before")
	l.publishUpdates("plain,kernel", "pve1", "k3s-2")
	larger := l.writeEditedSpec(l.spec, func(d doc) { at(d, "defaults")["memory"] = "5GiB" })

	stored := func() (all []string) {
		for _, line := range []string{"runs -o json", "spec", "k3s snapshot ls -o json"} {
			all = append(all, l.mustSay(l.hlctl(strings.Fields(line)...), 0).stdout)
		}
		return all
	}
	dryRun := func(exit int, lines ...string) {
		for _, line := range lines {
			p := decode[planDoc](l, exit, l.hlctl(strings.Fields(line+" --yes --dry-run -o json")...))
			if (len(p.Steps) > 0) != (exit == 2) {
				t.Errorf("%s: the plan has %d steps, which does not fit exit code %d", line, len(p.Steps), exit)
			}
		}
	}

	before := stored()
	calls := len(l.calls())
	boots := l.countBoots()

	dryRun(0, "guests start k3s-2", "guests recreate --outdated", "hosts undrain pve2", "images prune", "orphans --delete")
	dryRun(2, "apply -f "+larger, "update --hosts", "destroy --all --confirm homelab", "selftest pve1",
		"hosts reboot pve2", "hosts drain pve2", "hosts remove pve2 --no-ssh",
		"guests stop --all", "guests restart k3s-2", "guests recreate k3s-2", "guests delete k3s-2 --destroy k3s-2",
		"k3s snapshot", "k3s snapshot rm before", "k3s restore before --confirm homelab", "k3s rejoin k3s-2", "k3s remove k3s-2", "k3s defrag")

	config := l.config
	l.config = l.savedKeys()
	dryRun(2, "recover root@"+l.net+".2", "recover root@"+l.net+".2 --replace --no-ssh")
	if _, err := os.Stat(l.config); err == nil {
		t.Error("recover has written a configuration")
	}
	l.config = config

	if diff := cmp.Diff(before, stored()); diff != "" {
		t.Errorf("stored state (-before +after):\n%s", diff)
	}
	for _, c := range l.calls()[calls:] {
		if c.isMutating() {
			t.Errorf("%s ran %q, want no change", c.Host, c.Argv)
		}
	}
	l.mustHaveBooted(boots())
	l.mustChangeNothing(l.spec)
}
