//go:build kubernetes

package kubernetes

import (
	"crypto/rand"
	"strings"

	"github.com/homeiac/homelab/test/expect"
)

// renewBootstrapToken restores a snapshot that lacks the worker's token, and then deletes the new token under the running worker.
func (c *cluster) renewBootstrapToken() {
	const (
		readToken   = `grep -E '::[a-z0-9]{6}\.[a-z0-9]{16}$' /etc/rancher/k3s/token`
		deleteToken = "delete secrets -n kube-system -l homelab/worker-token"
	)
	restartWorker := func() {
		c.mustInGuest(onlyWorker, readToken+" >/root/token && timeout 120 systemctl restart k3s-agent")
	}
	mustHaveNewToken := func() { c.mustInGuest(onlyWorker, readToken+" | grep -qvFf /root/token") }

	restartWorker()
	c.kubectl(deleteToken)
	expect.Absent(c.t, c.hlctl(0, c.takeSnapshot()).stdout, "server token")
	mustHaveNewToken()

	restartWorker()
	c.kubectl(deleteToken)
	c.hlctl(0, "apply -f homelab.yaml --yes")
	mustHaveNewToken()
	restartWorker()
}

// withholdServerToken lets the worker rejoin, and rotates the server token while the worker has it, as after an earlier release.
func (c *cluster) withholdServerToken() {
	mustHaveBootstrapToken := func() {
		c.mustInGuest(onlyWorker, `grep -qE '::[a-z0-9]{6}\.[a-z0-9]{16}$' /etc/rancher/k3s/token && ! grep -rq ::server: /etc/rancher`)
	}

	mustHaveBootstrapToken()
	c.hlctl(0, "k3s rejoin "+onlyWorker+" --yes")
	mustHaveBootstrapToken()

	serverToken := strings.TrimSpace(c.mustInGuest(onlyServer, "cat /var/lib/rancher/k3s/server/token"))
	c.mustInGuest(onlyWorker, "echo "+serverToken+" >/etc/rancher/k3s/token")
	c.mustInGuest(onlyServer, "k3s token rotate --new-token="+rand.Text())
	c.hlctl(0, "apply -f homelab.yaml --yes")
	mustHaveBootstrapToken()

	c.mustInGuest(onlyWorker, "timeout 120 systemctl restart k3s-agent")
	c.kubectl("wait --timeout=2m --for=condition=Ready nodes --all")
}
