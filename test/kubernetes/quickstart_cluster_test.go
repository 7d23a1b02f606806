//go:build kubernetes

package kubernetes

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

const (
	// quickStartMark is a file in a site that has the quick start's host.
	quickStartMark = "quick-start"

	onlyServer, onlyWorker       = "server-1", "worker-1"
	serverAddress, workerAddress = "10.77.0.101", "10.77.0.102"

	helloAtServer = "http://" + serverAddress + "/"
	helloAtWorker = "http://" + workerAddress + "/"

	// Names are resolved through a Node, as a pod there does. The client's own kube-proxy would be that of a third Node.
	lookupAtServer = "dns://" + serverAddress + ":30053/hello.default.svc.cluster.local."
	lookupAtWorker = "dns://" + workerAddress + ":30053/hello.default.svc.cluster.local."
)

// The GiB that the worker uses, for meminfo.sh.
const fitsTheServer, exceedsTheServer = "1", "6"

// siteDefaults replaces the first line of the section guests in the guide's Spec.
const siteDefaults = `images: {debian: {url: "file:/run/site/lab/files/lab.img"}}
defaults:
  image: debian
  user: debian
  sshKeys: [%q]
  timeouts: {soak: 5s}
guests:`

// siteK3s replaces the line with the region.
const siteK3s = `region: home
  version: %s
  source: {script: /run/site/lab/files/install-stand-in.sh, binary: /run/site/lab/files/stand-in, images: /run/site/lab/files/app.tar}`

var (
	hello = single{Name: "hello", Start: 2 * time.Second}
	// unprobed can run on either Node, but never twice.
	unprobed = single{Name: "unprobed", Setting: "strategy: {type: Recreate}", NoProbe: true}

	serverLedger = ledger{Kind: "Deployment", Node: onlyServer, Port: 30001, Flush: time.Second, address: serverAddress}
	workerLedger = ledger{Kind: "Deployment", Node: onlyWorker, Port: 30002, Flush: time.Second, address: workerAddress}
	claimLedgers = []ledger{serverLedger, workerLedger}
)

// useQuickStart replaces the site with one that has the quick start's host and Spec, unless an earlier run has kept such a site.
func useQuickStart(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{t}
	t.Cleanup(c.describeFailure)
	if siteHas(quickStartMark) {
		c.restartDaemons()
		return c
	}

	c.emptySite()
	c.writeFile(quickStartMark, "")
	c.startHosts()
	c.must("hl-lab", "fault", labDir, "controller-on", "pve1")
	c.script("add-ons.sh")
	c.script("meminfo.sh", fitsTheServer)

	adapt := strings.NewReplacer(
		"192.0.2.20-192.0.2.49", serverAddress+"-10.77.0.109",
		"size: 32G", "size: 1G", // a stage fills one
		"guests:", fmt.Sprintf(siteDefaults, c.must("cat", "lab/pki/id_ed25519.pub")),
		"region: home", fmt.Sprintf(siteK3s, oldVersion),
	)
	c.writeFile("homelab.yaml", adapt.Replace(c.findInDocs("guide/quick-start.md", "# homelab.yaml\n[^`]+")))
	return c
}

// findInDocs returns the first match of a pattern in a page.
func (c *cluster) findInDocs(page, pattern string) string {
	c.t.Helper()
	text, err := os.ReadFile("../../docs/" + page)
	if err != nil {
		c.t.Fatal(err)
	}
	found := regexp.MustCompile(pattern).Find(text)
	if found == nil {
		c.t.Fatalf("%s has no match for %q", page, pattern)
	}
	return string(found)
}

func (c *cluster) buildQuickStart() {
	c.build()
	c.kubectl("rollout status deployments,daemonsets -n kube-system --timeout=5m")
	c.mustBeAtRest()
}

// deployQuickStartApplications starts the movable applications on the worker, and a ledger with a claim on each Node.
func (c *cluster) deployQuickStartApplications() {
	c.kubectl("cordon " + onlyServer)
	c.applyTemplate("singles.yaml", []single{hello, unprobed})
	c.kubectl("rollout status deployments -l app=single --timeout=3m")
	c.kubectl("uncordon " + onlyServer)

	c.applyTemplate("quick-start.yaml", claimLedgers)
	for _, l := range claimLedgers {
		c.awaitAnswer(l.url())
		c.mustInGuest(l.Node, "mountpoint "+volumesFolder+" && test -d "+volumesFolder+"/pvc-*_default_"+l.Name())
		c.must("touch", l.Name()+".writes")
	}
	c.awaitHello()
}

// awaitHello waits until all Deployments are available, hello answers at both Nodes, and its name resolves.
func (c *cluster) awaitHello() {
	c.t.Helper()
	c.kubectl("wait deployments --all --all-namespaces --for=jsonpath={.status.availableReplicas}=1 --timeout=3m")
	for _, url := range []string{helloAtServer, helloAtWorker, lookupAtServer, lookupAtWorker} {
		c.awaitAnswer(url)
	}
}
