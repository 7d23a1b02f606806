package cloudinit

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestRunningGuestGetsOnlyAddedPackages(t *testing.T) {
	packagesOf := func(text string) Packages {
		var document yaml.Node
		if err := yaml.Unmarshal([]byte(text), &document); err != nil {
			t.Fatal(err)
		}
		return (&Config{root: document.Content[0]}).Packages()
	}

	for _, c := range []struct {
		created, wanted, installs string
		outdated                  bool
	}{
		{created: "{}", wanted: "packages: [jq, g++]", installs: "jq g++"},
		{created: "packages: [jq]", wanted: "packages:\n- vim\n- jq", installs: "vim"},
		{created: "packages: [jq]", wanted: "packages: [vim]", installs: "vim", outdated: true},
		{created: "{}", wanted: "{packages: [jq], runcmd: [date]}", installs: "jq", outdated: true},
		{created: "{}", wanted: "{packages: [jq], apt: {sources: {}}}", outdated: true},
		{created: "{}", wanted: "packages: [vim-, --purge, {snap: [lxd]}]", outdated: true},
	} {
		has, want := packagesOf(c.created), packagesOf(c.wanted)
		if got := strings.Join(has.Missing(want), " "); got != c.installs {
			t.Errorf("%s to %s installs %q, want %q", c.created, c.wanted, got, c.installs)
		}
		if got := !has.IsSubsetOf(want); got != c.outdated {
			t.Errorf("%s to %s: outdated is %t, want %t", c.created, c.wanted, got, c.outdated)
		}
	}
}
