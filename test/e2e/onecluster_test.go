//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Two servers and an agent miss a restore, and form the old cluster again. One apply brings them into the restored one.
// Then a server goes back to older data of its etcd member.
func TestServersWithOldDataJoinAgain(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 4, standalone: true})
	spec := l.hasty(l.spec)
	l.missRestore(spec, names(4)[1:]...)
	l.hlctl("plan", "-f", spec).wantStdout(t, "/var/lib/rancher/hl-old-server", "the old cluster")
	l.mustTell(l.mustApply(spec, 0), "moved its data to /var/lib/rancher/hl-old-server")
	l.mustBeOneCluster(spec, 4)

	db := filepath.Join(l.etcdFiles("k3s-3"), "../../db/etcd")
	backup := filepath.Join(t.TempDir(), "etcd")
	l.whileK3sStops("k3s-3", func() error { return os.CopyFS(backup, os.DirFS(db)) })
	l.tellEtcd("later", "yes")
	l.mustBeHealthy(names(4)...)

	l.whileK3sStops("k3s-3", func() error {
		if err := os.RemoveAll(db); err != nil {
			return err
		}
		return os.CopyFS(db, os.DirFS(backup))
	})
	l.awaitStatus("k3s-3 has outdated cluster data")
	l.mustTell(l.mustApply(spec, 0), "moved its data to /var/lib/rancher/hl-old-server")
	l.mustBeOneCluster(spec, 4)
}

// Without records, nothing says which of two clusters counts. A person chooses.
func TestAPersonChoosesOneOfTwoClusters(t *testing.T) {
	begin(t)
	l, spec := newSplitLab(t)
	l.mustDo(0, "k3s", "rejoin", "k3s-2")
	l.mustBeOneCluster(spec, 3)
}

// The restored server answers at the address of its member in the old cluster.
func TestAPersonChoosesTheOldOfTwoClusters(t *testing.T) {
	begin(t)
	l, spec := newSplitLab(t)
	l.mustDo(0, "k3s", "rejoin", "k3s-1")
	l.mustBeHealthy(names(3)...)
	l.awaitStatus("3 servers (1 can fail)")
	l.mustChangeNothing(spec)
}

// newSplitLab returns a lab without records, in which k3s-1 has a restored cluster, and the others have the old one.
func newSplitLab(t *testing.T) (l *lab, spec string) {
	t.Helper()
	l = newLab(t, options{standalone: true})
	spec = l.hasty(l.spec)
	l.missRestore(spec, "k3s-2", "k3s-3")
	l.eventually("the old cluster answers", func() (bool, string) {
		r := l.hlctl("exec", "k3s-2", "--", "k3s", "kubectl", "get", "nodes")
		return r.exit == 0, r.stderr
	})
	l.loseStore()
	l.eventually("apply refuses", func() (bool, string) {
		a := l.apply(spec)
		l.mustTouchNothing(a)
		return strings.Contains(a.told(), "to keep the cluster of k3s-1: hlctl k3s rejoin k3s-2"), a.told()
	})
	l.awaitStatus("The cluster is split", "hlctl k3s rejoin k3s-1")
	return l, spec
}

// missRestore creates the cluster, and restores it while the hosts of some guests are off. Then those hosts boot.
func (l *lab) missRestore(spec string, guests ...string) {
	l.t.Helper()
	l.mustApply(spec, 0)
	l.mustDo(0, "k3s", "snapshot", "--name", "one")
	off := l.edited(spec, func(d doc) {
		for _, g := range guests {
			host := strings.Replace(g, "k3s-", "pve", 1)
			at(at(d, "hosts"), host)["enabled"] = false
			l.fault("host-off", host)
		}
	})
	l.mustDo(0, "k3s", "restore", "one", "-f", off, "--confirm", "homelab")
	l.tellEtcd("cluster", "restored")
	for _, g := range guests {
		l.fault("host-on", strings.Replace(g, "k3s-", "pve", 1))
	}
	for _, g := range guests {
		l.eventually(g+" is seen", func() (bool, string) {
			r := l.hlctl("plan", "-f", spec)
			return strings.Contains(r.stdout, g+" ") && !strings.Contains(r.stdout, "skipped"), r.stdout
		})
	}
}

func (l *lab) awaitStatus(words ...string) {
	l.t.Helper()
	for _, w := range words {
		l.eventually("status says "+w, func() (bool, string) {
			r := l.hlctl("status")
			return strings.Contains(r.stdout, w), r.stdout
		})
	}
}

func (l *lab) whileK3sStops(guest string, do func() error) {
	l.t.Helper()
	l.hlctl("exec", guest, "--", "systemctl", "stop", "k3s").mustExit(l.t, 0)
	if err := do(); err != nil {
		l.t.Fatal(err)
	}
	l.hlctl("exec", guest, "--", "timeout", "5", "systemctl", "start", "k3s") // it fails with old data
}

func (l *lab) mustBeOneCluster(spec string, guests int) {
	l.t.Helper()
	l.mustBeHealthy(names(guests)...)
	l.mustHaveBeenTold("cluster", "restored")
	l.awaitStatus("3 servers (1 can fail)")
	l.mustChangeNothing(spec)
}
