//go:build kubernetes

package kubernetes

import (
	"errors"
	"regexp"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"
)

// deployWebhook starts an admission webhook on a Node. While its pod is down, no Secret can be created or deleted.
func (c *cluster) deployWebhook(node string) {
	c.t.Helper()
	if _, err := transport.SelfCert(zap.NewNop(), theSite.path("webhook"), []string{"webhook.default.svc:443"}, 1); err != nil {
		c.t.Fatal(err)
	}
	c.removeAtEnd("webhook")
	c.applyTemplate("webhook.yaml", map[string]string{
		"Node": node,
		"Cert": c.must("base64", "-w0", "webhook/cert.pem"),
		"Key":  c.must("base64", "-w0", "webhook/key.pem"),
	})
	c.awaitWebhook()
}

// awaitWebhook waits until the webhook reviews a Secret, and checks that it is as strict as it was deployed.
func (c *cluster) awaitWebhook() {
	c.t.Helper()
	c.await("the webhook", func() error {
		r := c.try("kubectl", "create", "secret", "generic", "probe", "--dry-run=server")
		if !strings.Contains(r.stderr, "reviewed") {
			return errors.New(r.String())
		}
		return nil
	})
	if policy := c.kubectl("get validatingwebhookconfiguration policy -o jsonpath={.webhooks[0].failurePolicy}"); policy != "Fail" {
		c.t.Errorf("the webhook has the failurePolicy %s", policy)
	}
}

var webhookFix = regexp.MustCompile(`(hlctl exec .*Ignore.*)\s+then:\s+hlctl (.*)`)

// getPastWebhook types the commands that a failed run has printed, and then makes the webhook strict again.
func (c *cluster) getPastWebhook(failed result) {
	c.t.Helper()
	fix := webhookFix.FindStringSubmatch(failed.stdout)
	if fix == nil {
		c.t.Fatal("it prints no way past the webhook")
	}
	c.must("sh", "-c", fix[1])
	c.hlctl(0, fix[2]+" --yes")
	c.must("sh", "-c", strings.Replace(fix[1], "Ignore", "Fail", 1))
}
