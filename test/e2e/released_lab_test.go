//go:build e2e

package e2e

import (
	"os/exec"
	"testing"
)

// sinceLabFolders is the first release whose lab folders later versions must open.
const sinceLabFolders = "c594e4f"

func TestReleasedLabFolderStillWorks(t *testing.T) {
	runInParallel(t)
	forEachRelease(t, func(t *testing.T, r release) {
		if !r.has(sinceLabFolders) {
			return
		}

		must := func(program string, args ...string) {
			t.Helper()
			if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
				t.Fatalf("run %s %v: %v\n%s", program, args, err, out)
			}
		}
		must("../build-release.sh", r.commit, "lab")

		l := emptyLab(t)
		must(r.bin+"-lab/hl-lab", "up", "--dir", l.dir, "--detach", "--learner-tick", "500ms")
		must(r.bin+"-lab/hlctl", "--config", l.config, "apply", "-f", l.spec, "--yes")
		must(r.bin+"-lab/hl-lab", "down", "--dir", l.dir)

		l.up()
		l.eventually("the cluster to return by itself", func() (bool, string) {
			plan := l.hlctl("plan", "-f", l.spec)
			return plan.exit == 0, plan.String()
		})
		l.mustDo(0, "guests", "restart", "k3s-3")
	})
}
