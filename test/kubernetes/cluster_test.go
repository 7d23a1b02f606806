//go:build kubernetes

package kubernetes

import (
	_ "embed"
	"errors"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// test/deps.sh installs both versions of Kubernetes.
const oldVersion, newVersion = "v1.34.0+k3s1", "v1.34.3+k3s1"

const (
	labDir = "--dir=/run/site/lab"
	apply  = "apply --yes -f homelab.yaml"
)

//go:embed testdata/homelab.yaml
var specText string

// guests are those of the Spec, in the order of an update.
var guests = []string{"worker-1", "worker-2", "server-1", "server-2", "server-3"}

// cluster is the site's cluster, in the hands of one test.
type cluster struct{ t *testing.T }

var prepareOnce sync.Once

// useCluster returns the cluster. The first test builds it, or gives a kept one the current programs.
func useCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{t}
	t.Cleanup(c.describeFailure)
	if siteHas(quickStartMark) {
		c.emptySite()
		prepareOnce = sync.Once{}
	}
	prepareOnce.Do(func() {
		if siteHas(foreignMark) {
			c.emptySite()
		}
		if siteHas("homelab.yaml") {
			c.restartDaemons()
		} else {
			c.startLab()
		}
		if !siteHas("kubeconfig") {
			c.build()
		}
	})
	if !siteHas("kubeconfig") {
		t.Fatal("the first test could not build the cluster")
	}
	return c
}

// emptySite replaces the site, and so ends its cluster.
func (c *cluster) emptySite() {
	c.t.Helper()
	if err := errors.Join(theSite.open(keep), theSite.install()); err != nil {
		c.t.Fatal(err)
	}
}

func siteHas(name string) bool {
	_, err := os.Stat(theSite.path(name))
	return err == nil
}

// startLab starts three hosts without VMs, and writes the Spec and the files that it names.
func (c *cluster) startLab() {
	c.t.Helper()
	c.startHosts()
	c.script("app-image.sh", "app", "SIGTERM", "/run/site/lab/files/app.tar")
	c.writeFile("homelab.yaml", strings.Replace(specText, "@KEY@", c.must("cat", "lab/pki/id_ed25519.pub"), 1))
}

// startHosts starts the site's hosts, and offers them the guests' image and the stand-in.
func (c *cluster) startHosts() {
	c.t.Helper()
	c.must("hl-lab", "furnish", labDir, "--net=10.77.0", "--hosts="+strconv.Itoa(len(siteHosts())))
	c.must("hl-lab", "up", labDir, "--detach")
	c.must("install", "-D", "-m", "600", "lab/hlctl.yaml", ".config/homelab/hlctl.yaml")
	c.script("guest-image.sh")
	c.script("release.sh", oldVersion)
}

func siteHosts() []string {
	if siteHas(quickStartMark) {
		return []string{"pve1"}
	}
	return []string{"pve1", "pve2", "pve3"}
}

func siteGuests() []string {
	if siteHas(quickStartMark) {
		return []string{onlyWorker, onlyServer}
	}
	return guests
}

func (c *cluster) build() {
	c.t.Helper()
	c.hlctl(0, apply)
	c.script("client.sh", c.mustInGuest("server-1", "cat /var/lib/rancher/k3s/server/token"))
	c.writeFile("kubeconfig", c.must("hlctl", "kubeconfig"))
}

func (c *cluster) restartDaemons() {
	c.t.Helper()
	c.must("hl-lab", "fault", labDir, "controller-kill", "controller-1")
	for _, host := range siteHosts() {
		c.must("hl-lab", "fault", labDir, "agent-kill", host)
	}
	c.must("hl-lab", "up", labDir, "--detach")
}

// setting returns the value of a key that the Spec has once.
func (c *cluster) setting(key string) string {
	c.t.Helper()
	found := regexp.MustCompile(`\b`+key+`: ([^\s,}]+)`).FindAllStringSubmatch(c.must("cat", "homelab.yaml"), -1)
	if len(found) != 1 {
		c.t.Fatalf("the Spec has the key %s %d times", key, len(found))
	}
	return found[0][1]
}

// set changes such a key in the Spec's file.
func (c *cluster) set(key, value string) {
	c.t.Helper()
	c.writeFile("homelab.yaml", strings.Replace(c.must("cat", "homelab.yaml"), key+": "+c.setting(key), key+": "+value, 1))
}

// nodeInfo returns a field of each Node's status.nodeInfo, by the Node's name.
func (c *cluster) nodeInfo(field string) map[string]string {
	c.t.Helper()
	values := map[string]string{}
	for line := range strings.Lines(c.kubectl("get nodes --no-headers -o custom-columns=:metadata.name,:status.nodeInfo." + field)) {
		name, value, _ := strings.Cut(line, " ")
		values[name] = strings.TrimSpace(value)
	}
	return values
}

func (c *cluster) describeFailure() {
	if !c.t.Failed() {
		return
	}
	c.t.Log(c.try("hlctl", "status"))
	for _, guest := range siteGuests() {
		c.t.Log(c.inGuest(guest, "journalctl -u k3s -u k3s-agent | grep stand-in: | tail -n 5 | cut -c -300"))
	}
}
