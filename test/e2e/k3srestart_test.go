//go:build e2e

package e2e

import (
	"time"

	"github.com/homeiac/homelab/internal/k3s"
)

// restartK3s restarts a guest's k3s unit by hand, and waits until the new kubelet runs.
func (l *lab) restartK3s(guest, unit string) {
	l.t.Helper()
	l.inGuest(guest, "systemctl restart "+unit)
	l.awaitHeartbeat(guest)
}

// restartTwice restarts the k3s of servers. One with a wrong token for agents fails only at its second start.
func (l *lab) restartTwice(servers ...string) {
	l.t.Helper()
	for _, server := range servers {
		l.inGuest(server, "systemctl restart k3s")
		l.restartK3s(server, "k3s")
	}
}

// awaitHeartbeat waits until a guest's kubelet renews its lease. systemctl returns before the kubelet runs. Until that
// renewal, the Node is Ready only through the old lease, which can expire at any moment.
func (l *lab) awaitHeartbeat(guest string) {
	l.t.Helper()
	script := k3s.LeaseScript(k3s.Agent, guest) // a server has the kubelet's kubeconfig too
	began := time.Now()

	l.eventually("the kubelet of "+guest+" to renew its lease", func() (bool, string) {
		r := l.hlctl("exec", guest, "--", "sudo", "sh", "-c", script)
		renewed, err := k3s.ParseLease([]byte(r.stdout))
		return err == nil && renewed.After(began), r.String()
	})
}
