//go:build e2e

package e2e

import (
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/test/expect"
)

var (
	//go:embed testdata/container.sh
	containerScript string
	//go:embed testdata/containerd.sh
	containerdScript string
	//go:embed testdata/kubelet.sh
	kubeletScript string
)

// containerAddress is the address of all containers of a site.
const containerAddress = siteNet + ".254"

// A UPS runs low. Real NUT, set up as examples/ups/README.md says, shuts two hosts down, and one of them its node. There a
// real kubelet ends the application, then the storage, and systemd then stops k3s. The node got the product's
// hook while it ran.
func TestUPSShutdownStopsApplicationsBeforeStorage(t *testing.T) {
	runInParallel(t)
	const kubelet = "/deps/kubernetes-server/bin/kubelet"
	if _, err := os.Stat(bin + kubelet); err != nil {
		skipForMissing(t, bin+kubelet)
	}

	s := newContainerSite(t, "shutdown.tar")
	first := s.boot("first")
	second := s.boot("second")
	k3sNode := s.boot("member", "--bind-ro=/run/site/bin"+kubelet+":/opt/kubelet", "--system-call-filter=@keyring bpf", "--capability=CAP_NET_ADMIN")
	logged := func() string {
		text, _ := os.ReadFile(s.path("shared", "log"))
		return string(text)
	}

	k3sNode.must(containerdScript)
	k3sNode.must(sh.WithArgs(kubeletScript, containerAddress))
	s.eventually("both pods run", func() (bool, string) {
		return strings.Count(logged(), " runs\n") == 2, logged() + k3sNode.must("journalctl -n 30 -o cat -u k3s")
	})
	k3sNode.installShutdownHook()

	// Proxmox shuts its guests down, and waits for them. Meanwhile apt forbids a shutdown.
	second.must(`systemd-run --unit=pve-guests --remain-after-exit -p 'ExecStop=/bin/sh -c "echo >/shared/qm-shutdown; until grep -q k3s /shared/log; do sleep 1; done"' true
		systemd-run --unit=apt systemd-inhibit --what=shutdown --mode=block sleep 600`)

	// dummy-ups judges the charge when it reads the status, so that comes last.
	const ups = "printf 'battery.charge: %d\\nups.status: %s\\n' >/etc/nut/ups.dev"
	first.must(fmt.Sprintf(ups, 100, "OL"))
	setUpNUT(t, first, second)
	s.eventually("both hosts watch the UPS", func() (bool, string) {
		out, _ := second.try("upsc ups@" + containerAddress + " ups.status; upsc -c ups@" + containerAddress)
		return strings.Contains(out, "OL") && strings.Contains(out, "127.0.0.1") && strings.Contains(out, containerAddress), out
	})

	k3sNode.must(": >/shared/log")
	first.must(fmt.Sprintf(ups, 40, "OB"))
	for _, c := range []*container{first, second, k3sNode} {
		select {
		case <-c.off:
		case <-time.After(hangTimeout):
			t.Fatalf("%s still runs\n%s", c.name, c.must("journalctl -n 40 -o cat"))
		}
	}

	if got, want := logged(), "application gets SIGTERM\napplication has ended\nstorage gets SIGTERM\nstorage has ended\nk3s has ended\n"; got != want {
		t.Errorf("the member's shutdown:\n%swant:\n%s", got, want)
	}
	if _, err := os.Stat(s.path("first", "upper", "etc", "killpower")); err != nil {
		t.Errorf("the UPS would not be told to cut the power: %v", err)
	}
}

// installShutdownHook gives a running node the shutdown hook, which must yield to each setting that the kubelet refuses beside it.
func (c *container) installShutdownHook() {
	t := c.s.t
	const process = "systemctl show -p MainPID k3s"
	before := c.must(process)
	c.must(k3s.StartHooksScript(""))
	c.must(k3s.HasStartHooksScript(""))
	if now := c.must(process); now != before {
		t.Errorf("k3s had %s, and has %s", before, now)
	}

	const own = "/var/lib/rancher/k3s/agent/etc/kubelet.conf.d/60-own.conf"
	for _, step := range []struct {
		setting  string
		inhibits bool
	}{
		{"", true},
		{"shutdownGracePeriod: 20s", true},
		{"", true},
		{"featureGates: {GracefulNodeShutdownBasedOnPodPriority: false}", false},
		{"", true},
	} {
		c.must("printf 'apiVersion: kubelet.config.k8s.io/v1beta1\\nkind: KubeletConfiguration\\n%s\\n' " + sh.Quote(step.setting) + " >" + own + "; systemctl restart k3s")
		c.s.eventually("the kubelet runs with "+step.setting, func() (bool, string) {
			health, _ := c.try("busybox wget -qO- http://127.0.0.1:10248/healthz")
			inhibits := strings.Contains(c.must("systemd-inhibit --list"), "kubelet")
			return health == "ok" && inhibits == step.inhibits, c.must("journalctl -n 20 -o cat -u k3s")
		})
	}

	if out := c.must(k3s.GracefulStopScript); !k3s.KubeletStopsPods([]byte(out)) {
		t.Errorf("the agent's stop does not see the kubelet's inhibitor: %q", out)
	}
	expect.Equal(t, "state of k3s", c.must("systemctl is-active k3s"), "active")
}

// setUpNUT writes the files of the example, with a simulated UPS, and runs its commands.
func setUpNUT(t *testing.T, hosts ...*container) {
	t.Helper()
	page, err := os.ReadFile("../../examples/ups/README.md")
	if err != nil {
		t.Fatal(err)
	}
	text := strings.NewReplacer("192.0.2.11", containerAddress, "usbhid-ups", "dummy-ups", "port = auto", "port = ups.dev").Replace(string(page))
	text = regexp.MustCompile(`(?m)^(off|on)delay = .*\n`).ReplaceAllString(text, "") // dummy-ups has neither
	blocks := regexp.MustCompile("(?s)```ini\n(.*?)```\n\nThen run `(.*?)`").FindAllStringSubmatch(text, -1)
	if len(blocks) != len(hosts) {
		t.Fatalf("the example sets up %d hosts", len(blocks))
	}
	for i, host := range hosts {
		for _, file := range strings.Split(blocks[i][1], "# /etc/nut/")[1:] {
			name, content, _ := strings.Cut(file, "\n")
			host.must("printf %s " + sh.Quote(content) + " >/etc/nut/" + name)
		}
		host.must(blocks[i][2])
	}
}

// newContainerSite makes a site without a lab, from one of the archives of Debian that test/deps.sh makes.
func newContainerSite(t *testing.T, debian string) *site {
	t.Helper()
	tar := filepath.Join(bin, "deps", debian)
	if _, err := os.Stat(tar); err != nil || os.Getuid() != 0 {
		t.Skipf("it needs root, and %s from: test/deps.sh release-check", tar)
	}
	top, err := os.MkdirTemp("", "hl") //nolint:usetesting // its name is that of a control group
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprintln(reaper, top)
	t.Cleanup(func() { removeControlGroups(t, top); removeAll(top); fmt.Fprintln(reaper, "-"+top) })
	s := &site{top: top, lab: &lab{t: t}}
	unpack := exec.CommandContext(t.Context(), "sh", "-c", `mkdir bin base && tar -C base -xpf "$0"`, tar)
	unpack.Dir = top
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("unpack %s: %v\n%s", tar, err, out)
	}
	s.open(s.path("base"))
	return s
}

// container is a Debian with a systemd in a site's own network.
type container struct {
	s    *site
	name string
	init string        // the process id of its systemd
	off  chan struct{} // closed when it has shut down
}

// boot starts a container with more options of systemd-nspawn, and waits for the end of its boot.
func (s *site) boot(name string, options ...string) *container {
	s.t.Helper()
	c := &container{s: s, name: name, off: make(chan struct{})}
	console, err := os.Create(s.path(name + ".log"))
	if err != nil {
		s.t.Fatal(err)
	}
	defer console.Close()

	cmd := s.inside(append([]string{"sh", "-euc", containerScript, "container", name, filepath.Base(s.top)}, options...)...)
	cmd.Stdout, cmd.Stderr = console, console
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	go func() {
		_ = cmd.Wait() // it ends with the site at the latest
		close(c.off)
	}()

	s.eventually(name+" to boot", func() (bool, string) {
		for _, group := range controlGroups(s.top) {
			procs, _ := os.ReadFile(filepath.Join(group, name, "payload", "init.scope", "cgroup.procs"))
			if pids := strings.Fields(string(procs)); len(pids) == 1 {
				c.init = pids[0]
			}
		}
		said, _ := os.ReadFile(console.Name())
		if c.init == "" {
			return false, string(said)
		}
		state, _ := c.try("systemctl is-system-running")
		return state == "running" || state == "degraded", state + "\n" + string(said)
	})
	return c
}

// try runs a script of root's in the container, and returns its output.
func (c *container) try(script string) (string, error) {
	cmd := exec.CommandContext(c.s.t.Context(), "nsenter", "--target", c.init, "--all", "--root", "--wd", "--", "sh", "-c", script)
	cmd.Env = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin"}
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// must is like try for a script that must succeed.
func (c *container) must(script string) string {
	c.s.t.Helper()
	out, err := c.try(script)
	if err != nil {
		c.s.t.Fatalf("in %s, run %.200s: %v\n%s", c.name, script, err, out)
	}
	return out
}
