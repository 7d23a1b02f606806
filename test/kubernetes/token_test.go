//go:build kubernetes

package kubernetes

import "github.com/homeiac/homelab/test/expect"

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
