//go:build kubernetes

package kubernetes

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestUpdateKeepsAnApplicationWithItsHostPath(t *testing.T) {
	const wikiURL, getPods = "http://10.43.0.83/", "get pods -l app=wiki -o jsonpath={.items[*].metadata.name}"
	c := useCluster(t)
	c.removeAtEnd("wiki")
	t.Cleanup(func() { c.mustInGuest("worker-1", "rm -r /srv/wiki") })
	c.mustInGuest("worker-1", "mkdir -p /srv/wiki && echo precious >/srv/wiki/ledger")

	c.kubectl("cordon " + strings.Join(guests, " "))
	c.kubectl("uncordon worker-1")
	c.applyTemplate("wiki.yaml", nil)
	c.kubectl("rollout status deployment/wiki --timeout=3m")
	c.kubectl("uncordon " + strings.Join(guests, " "))
	expect.Contains(t, c.awaitAnswer(wikiURL), "precious")

	pod := c.kubectl(getPods)
	boots := c.nodeInfo("bootID")
	c.script("publish.sh")
	c.hlctl(0, "update --yes worker-1", "use a local volume: default/wiki")

	c.mustHaveChanged("bootID", boots, "worker-1")
	expect.Equal(t, "the pods", c.kubectl(getPods), pod)
	expect.Contains(t, c.awaitAnswer(wikiURL), "precious")
	c.mustHaveNoCordon()
}
