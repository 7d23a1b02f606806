//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The name of this file makes its test the first one, which finds the site empty.
func TestTakeoverFailsNoRequest(t *testing.T) {
	c := useForeignCluster(t)
	c.deploy(application{Nodes: []string{"server-3", "worker-1"}})
	identity := c.identity()
	settings := c.nodeSettings()

	stages := []struct {
		name string
		run  func(*cluster)
	}{
		{"adopt", (*cluster).adoptWithoutRestart},
		{"upgrade", (*cluster).takeOverInAnUpgrade},
		{"restore", func(c *cluster) { // before the reboots, after which a restore waits for the servers to recover
			c.restoreStoppedCluster()
			addServerNames(settings, "server-1", "server-2", "server-3")
		}},
		{"update", func(c *cluster) {
			c.script("publish.sh")
			c.rollWithoutFailure("update --yes", "bootID", guests)
		}},
		{"recreate", func(c *cluster) {
			c.rollWithoutFailure("guests recreate control-3 --yes --destroy control-3", "machineID", []string{"server-3"})
		}},
	}

	for _, stage := range stages {
		passed := t.Run(stage.name, func(t *testing.T) {
			c := &cluster{t}
			stage.run(c)
			c.mustBeUnchanged("the cluster's identity", identity, c.identity())
			c.mustBeUnchanged("the settings", settings, c.nodeSettings())
		})
		if !passed {
			return
		}
	}
}

func TestRestoreNeedsNoTakeover(t *testing.T) {
	(&cluster{t}).emptySite()
	c := useForeignCluster(t)
	c.deploy(application{Nodes: []string{"server-3", "worker-1"}})
	identity := c.identity()
	settings := c.nodeSettings()

	c.adoptWithoutRestart()
	c.restoreStoppedCluster()

	addServerNames(settings, "server-1", "server-2", "server-3")
	c.mustBeUnchanged("the cluster's identity", identity, c.identity())
	c.mustBeUnchanged("the settings", settings, c.nodeSettings())
}

// addServerNames adds what a server gets when homelab joins it: the addresses of all servers in its certificate.
func addServerNames(settings map[string][]string, servers ...string) {
	added := []string{"tls-san 10.77.0.101", "tls-san 10.77.0.102", "tls-san 10.77.0.103"}
	for _, server := range servers {
		settings[server] = slices.Compact(slices.Sorted(slices.Values(slices.Concat(added, settings[server]))))
	}
}

// restoreStoppedCluster stops all servers, restores the cluster, and checks that all of it works again with the user's files.
func (c *cluster) restoreStoppedCluster() {
	servers := foreignVMs[:3]
	files := c.ownFiles()
	restore := c.takeSnapshot()
	if doctor := c.try("hlctl", "doctor").String(); !strings.Contains(doctor, "can be restored") {
		c.t.Errorf("want a successful rehearsal:\n%s", doctor)
	}

	for _, vm := range servers {
		c.mustInGuest(vm.name, "systemctl stop k3s")
	}
	c.hlctl(0, restore)

	// A server with the wrong agent token fails only at its second start.
	for _, vm := range slices.Concat(servers, servers) {
		c.mustInGuest(vm.name, "systemctl restart k3s")
	}
	for _, url := range []string{serviceURL, "http://10.77.0.101:8090/", "http://10.77.0.104:8090/"} {
		c.awaitAnswer(url)
	}
	c.mustBeUnchanged("the user's files", files, c.ownFiles())
	c.mustInGuest("worker-1", "grep -z ^NO_PROXY=.*10.0.0.0/8 /proc/$(pgrep -x k3s-agent)/environ")
	c.mustBeAtRest()
}

// ownFiles returns the checksums of the static pods, the registry logins and the agent token.
func (c *cluster) ownFiles() []string {
	const sum = "sha256sum /var/lib/rancher/k3s/agent/pod-manifests/static.yaml /etc/rancher/k3s/registries.yaml"
	return []string{c.mustInGuest("server-1", sum+" /var/lib/rancher/k3s/server/agent-token"), c.mustInGuest("worker-1", sum)}
}

func (c *cluster) adoptWithoutRestart() {
	// The Spec only has what import cannot know, such as the image and the source of k3s.
	start, _, _ := strings.Cut(specText, "guests:")
	_, source, _ := strings.Cut(specText, oldVersion)
	c.writeFile("homelab.yaml", strings.Replace(start, "@KEY@", c.must("cat", "lab/pki/id_ed25519.pub"), 1))
	processes := c.processes()

	c.mustHaveNoFailure(c.askDuring(func() {
		c.hlctl(0, "import --all --write -f homelab.yaml")
		c.writeFile("homelab.yaml", withSiteImage(c.must("cat", "homelab.yaml")))
		c.set("version", c.setting("version")+source)
		for _, vm := range foreignVMs {
			c.hlctl(0, "guests adopt "+vm.name+" -f homelab.yaml --yes")
		}
		c.hlctl(0, apply)
	}))

	if spec := c.must("cat", "homelab.yaml"); strings.Contains(spec, foreignToken) {
		c.t.Errorf("the imported Spec contains the join token:\n%s", spec)
	}
	second := c.summaryOf(c.hlctl(0, apply+" -o json"))
	if second.Done != 0 {
		c.t.Errorf("second.Done = %v, want 0", second.Done)
	}
	if second.MutatingCalls != 0 {
		c.t.Errorf("second.MutatingCalls = %v, want 0", second.MutatingCalls)
	}
	if second.Unchanged != len(guests) {
		c.t.Errorf("second.Unchanged = %v, want %v", second.Unchanged, len(guests))
	}
	c.mustBeUnchanged("the processes", processes, c.processes())
}

// withSiteImage replaces the built-in image in an imported Spec. The site has no internet, and has that system only as a file.
func withSiteImage(spec string) string {
	return strings.ReplaceAll(spec, "image: debian-13", "image: debian")
}

func (c *cluster) takeOverInAnUpgrade() {
	const (
		upgrade = "k3s upgrade --yes " + newVersion
		members = `get nodes -o custom-columns=:metadata.uid,:metadata.annotations.etcd\.k3s\.cattle\.io/node-name`
	)
	c.script("release.sh", newVersion)
	c.set("version", newVersion)
	processes := c.processes()
	before := c.kubectl(members)

	c.hlctl(3, upgrade, "--take-over")
	c.mustBeUnchanged("the processes", processes, c.processes())

	c.rollWithoutFailure(upgrade+" --take-over homelab", "kubeletVersion", guests)
	c.mustBeUnchanged("the Nodes and etcd members", before, c.kubectl(members))
	c.mustInGuest("worker-1", "ls /var/lib/hl/k3s-original/files/etc/systemd/system/k3s-node.service")
	c.mustInGuest("worker-1", "grep -z ^NO_PROXY=.*10.0.0.0/8 /proc/$(pgrep -x k3s-agent)/environ")
}

func (c *cluster) mustBeUnchanged(what string, before, after any) {
	c.t.Helper()
	if diff := cmp.Diff(before, after); diff != "" {
		c.t.Errorf("%s changed (-before +after):\n%s", what, diff)
	}
}

// identity returns the UIDs of the namespaces and of the application. The first kubeconfig still has to work for that.
func (c *cluster) identity() string {
	c.t.Helper()
	return c.kubectl("get namespaces,deployments -o custom-columns=:metadata.name,:metadata.uid")
}

// processes returns the boot ID of each VM, and the PIDs of its k3s, its kubelet, its containerd and its pods.
func (c *cluster) processes() map[string]string {
	c.t.Helper()
	all := map[string]string{}
	for _, vm := range foreignVMs {
		all[vm.name] = c.must(vm.ssh("cat /proc/sys/kernel/random/boot_id && pgrep -lx 'k3s-.*' && pgrep -lx 'kubelet|containerd|app'")...)
	}
	return all
}

// joinFlag matches the flags that depend on the tool that joined a node. The name and the address are read from the Node.
var joinFlag = regexp.MustCompile(`^(cluster-init|config|node-ip|node-name|server|token|token-file)( |$)`)

// nodeSettings returns the flags with which each node runs, its address, and its limit for pods, which a flag sets.
func (c *cluster) nodeSettings() map[string][]string {
	c.t.Helper()
	all := map[string][]string{}
	for _, node := range guests {
		get := "get node " + node + " -o jsonpath="
		var args []string
		if err := json.Unmarshal([]byte(c.kubectl(get+`{.metadata.annotations.k3s\.io/node-args}`)), &args); err != nil {
			c.t.Fatalf("the arguments of %s: %v", node, err)
		}

		settings := map[string]bool{c.kubectl(get + "{.status.addresses[0].address},{.status.capacity.pods}"): true}
		for flag := range strings.SplitSeq(strings.Join(args, " "), " --") {
			if !joinFlag.MatchString(flag) {
				settings[strings.TrimSuffix(flag, " true")] = true
			}
		}
		all[node] = slices.Sorted(maps.Keys(settings))
	}
	return all
}
