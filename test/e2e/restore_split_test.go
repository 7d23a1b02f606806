//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// All nodes but k3s-1 miss a restore, and form the old cluster again. Each fix leaves one cluster.
func TestRestoreReachesNodesThatMissedIt(t *testing.T) {
	runInParallel(t)
	type splitFix struct {
		name  string
		hosts int
		join  func(*lab)
	}
	for _, fix := range sample([]splitFix{
		{"the user keeps the restored cluster", 3, func(l *lab) {
			discardClusterOf(l, "k3s-2")
			l.mustHaveEtcdValue("cluster", "restored")
		}},
		{"the records name the restored cluster", 4, joinByTheRecords},
		{"the user keeps the old cluster", 3, func(l *lab) { discardClusterOf(l, "k3s-1") }},
	}, 1) {
		t.Run(fix.name, func(t *testing.T) {
			runInParallel(t)
			l := newSteadyLab(t, options{hosts: fix.hosts, standalone: true})
			l.changeSpec(withTimeout("unwellAfter", "3s"))
			l.missRestore(l.spec, guestNames(fix.hosts)[1:]...)

			fix.join(l)
			l.mustBeHealthy(guestNames(fix.hosts)...)
			l.mustBeClean(guestNames(3)...)
			l.mustChangeNothing(l.spec)
		})
	}
}

// After the nodes have joined, a server goes back to older data of its etcd member.
func joinByTheRecords(l *lab) {
	l.hlctl("plan", "-f", l.spec).wantStdout(l.t, "/var/lib/rancher/hl-old-server", "the old cluster")
	l.mustReport(l.mustApply(l.spec, 0), "moved its data to /var/lib/rancher/hl-old-server")
	l.mustHaveEtcdValue("cluster", "restored")

	db := filepath.Join(l.etcdFiles("k3s-3"), "../../db/etcd")
	backup := filepath.Join(l.t.TempDir(), "etcd")
	l.whileK3sStops("k3s-3", func() error { return os.CopyFS(backup, os.DirFS(db)) })
	l.awaitHeartbeat("k3s-3")
	l.putEtcdValue("later", "yes")
	l.mustBeHealthy(guestNames(4)...)

	l.whileK3sStops("k3s-3", func() error {
		if err := os.RemoveAll(db); err != nil {
			return err
		}
		return os.CopyFS(db, os.DirFS(backup))
	})
	l.awaitStatus("k3s-3 has outdated cluster data")
	l.mustReport(l.mustApply(l.spec, 0), "moved its data to /var/lib/rancher/hl-old-server")
	l.mustHaveEtcdValue("cluster", "restored")
}

// Without records, only the user can say which of the two clusters to keep.
func discardClusterOf(l *lab, server string) {
	l.eventually("the old cluster answers", func() (bool, string) {
		r := l.hlctl("exec", "k3s-2", "--", "k3s", "kubectl", "get", "nodes")
		return r.exit == 0, r.stderr
	})
	l.loseStore()
	l.eventually("apply refuses", func() (bool, string) {
		a := l.apply(l.spec)
		l.mustTouchNothing(a)
		return strings.Contains(a.allText(), "to keep the cluster of k3s-1: hlctl k3s rejoin k3s-2"), a.allText()
	})
	l.awaitStatus("The cluster is split", "hlctl k3s rejoin k3s-1")
	l.mustDo(0, "k3s", "rejoin", server)
}

// missRestore creates the cluster, and restores it while the hosts of some guests are off. Then those hosts boot.
func (l *lab) missRestore(spec string, guests ...string) {
	l.t.Helper()
	l.mustApply(spec, 0)
	l.mustDo(0, "k3s", "snapshot", "--name", "one")
	off := l.writeEditedSpec(spec, func(d doc) {
		for _, g := range guests {
			host := strings.Replace(g, "k3s-", "pve", 1)
			at(at(d, "hosts"), host)["enabled"] = false
			l.fault("host-off", host)
		}
	})
	l.mustDo(0, "k3s", "restore", "one", "-f", off, "--confirm", "homelab")
	l.putEtcdValue("cluster", "restored")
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

func (l *lab) whileK3sStops(guest string, do func() error) {
	l.t.Helper()
	l.hlctl("exec", guest, "--", "systemctl", "stop", "k3s").mustExit(l.t, 0)
	if err := do(); err != nil {
		l.t.Fatal(err)
	}
	l.hlctl("exec", guest, "--", "timeout", "5", "systemctl", "start", "k3s") // it fails with old data
}
