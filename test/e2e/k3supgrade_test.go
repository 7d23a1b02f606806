//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// release writes a k3s binary of another version, as hosts hold it.
func (l *lab) release(version string) string {
	l.t.Helper()
	file := filepath.Join(l.dir, "files", "k3s-"+version)
	expect.NoError(l.t, "os.WriteFile", os.WriteFile(file, []byte("#!hl-lab-k3s "+version+"\n"), 0o755))
	return file
}

// versions returns the versions of all Nodes, each once.
func (l *lab) versions() string {
	l.t.Helper()
	cluster := decode[struct{ Nodes []struct{ Version string } }](l, 0, l.hlctl("k3s", "status", "-o", "json"))
	var all []string
	for _, n := range cluster.Nodes {
		all = append(all, n.Version)
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), " ")
}

func TestK3sUpgradeKeepsTheQuorum(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{})
	l.applyChanges(withTimeout("drain", "1s"))

	l.stage("nothing begins without the release", func(l *lab) {
		before := l.versions()
		l.mustReport(l.mustApply(l.writeEditedSpec(l.spec, withK3sKeys(doc{"version": nextK3sPatch})), 3), "scp k3s root@pve3:")
		expect.Equal(l.t, "versions", l.versions(), before)
	})
	l.stage("one server after another, despite kills", upgradeAllServers)
	l.stage("a lower and a skipped version are refused", func(l *lab) {
		l.mustReport(l.mustApply(l.writeEditedSpec(l.spec, withK3sKeys(doc{"version": "v1.35.0+k3s1"})), 3), "hlctl k3s upgrade v1.35.0+k3s1 --back")
		l.mustReport(l.mustApply(l.writeEditedSpec(l.spec, withK3sKeys(doc{"version": "v1.37.0+k3s1"})), 3), "v1.36")
	})
	l.stage("a broken setting is rolled back", func(l *lab) {
		l.mustReport(l.apply(l.writeEditedSpec(l.spec, withK3sKeys(doc{"config": doc{"kubelet-arg": "no-such-flag=x"}}))), "rolled back", "node is healthy")
		l.converge(l.spec)
		l.mustBeHealthy(guestNames(3)...)
	})
}

const nextK3sPatch = "v1.35.1+k3s1"

// withNextK3sPatch sets the next version, and gives its binary to the hosts.
func (l *lab) withNextK3sPatch(d doc) {
	at(d, "k3s")["version"] = nextK3sPatch
	at(d, "k3s", "source")["binary"] = l.release(nextK3sPatch)
}

func upgradeAllServers(l *lab) {
	before := l.identityOf("k3s-2")
	l.inGuest("k3s-1", "echo '{kind: PodDisruptionBudget, metadata: {name: web}}' | k3s kubectl create -f -")
	l.changeSpec(l.withNextK3sPatch, func(d doc) {
		at(d, "k3s", "config")["disable"] = []string{"servicelb", "traefik"}
		at(d, "guests", "k3s-2", "k3s")["labels"] = doc{"node-role.kubernetes.io/gpu": "true"}
	})

	checkQuorum := l.watchQuorumOf(1, 2, 3)
	l.mustResume("snapshot drain update uncordon soak", "apply", "-f", l.spec)
	checkQuorum()

	expect.Equal(l.t, "versions", l.versions(), nextK3sPatch)
	before.mustBeUnchanged(l, "k3s-2")
	expect.Absent(l.t, l.mustSay(l.hlctl("why", "k3s-3"), 0, "drained node k3s-3").stdout, "PodDisruptionBudget") // the budget's pods keep running
	snapshots := l.mustSay(l.hlctl("k3s", "snapshot", "ls"), 0, "before-upgrade-").stdout
	expect.None(l.t, "snapshots of the new version", regexp.MustCompile(`before-upgrade-.*v1\.35\.1`).FindAllString(snapshots, -1))
	l.mustChangeNothing(l.spec)
}
