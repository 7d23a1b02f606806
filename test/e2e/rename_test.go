//go:build e2e

package e2e

import (
	"path/filepath"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// The VM of a renamed guest still names the snippets of its old name, and Proxmox does not migrate those files.
func TestRenameKeepsTheVM(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	l.applyChanges(withoutCluster, sameStorage)
	l.changeSpec(withRenamedGuest("k3s-1", "web"), withGuestKeys("web", doc{"disk": "9GiB"}))
	l.changeSpec(withRenamedGuest("k3s-2", "files"), withGuestKeys("files", doc{"host": "pve1"}))
	l.mustSettleInOneApply(l.spec, "web", "files")

	l.stage("the hostname changes only with a recreation", func(l *lab) {
		l.mustDo(0, "guests", "restart", "web")
		l.mustAnswer("web", "hostname", "k3s-1")
		l.mustDo(0, "guests", "recreate", "web", "--destroy", "web")
		l.mustAnswer("web", "hostname", "web")
		l.mustChangeNothing(l.spec)
	})

	l.stage("the snippets move and are deleted with the VM", func(l *lab) {
		l.mustDo(0, "guests", "restart", "files")
		expect.Equal(l.t, "snippets", len(l.snippetsNamed("pve1", "k3s-2-*")), 3)
		l.mustDo(0, "guests", "delete", "files", "--confirm", "files")
		expect.None(l.t, "snippets", l.snippetsNamed("pve1", "k3s-2-*"))
	})
}

func (l *lab) snippetsNamed(host, pattern string) []string {
	found, _ := filepath.Glob(l.host(host, "var/lib/vz/snippets/hl-homelab-"+pattern))
	return found
}
