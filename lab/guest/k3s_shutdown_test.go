package guest

import (
	"testing"

	"github.com/homeiac/homelab/internal/k3s"
)

func (g *testGuest) asRoot(script string) string {
	g.t.Helper()
	out, code := g.runIn("sudo sh -s", script)
	if code != 0 {
		g.t.Fatalf("exit %d\n%s", code, out)
	}
	return out
}

func TestShutdownHookYieldsToTheUsersSettings(t *testing.T) {
	t.Parallel()
	g := newLab(t).newGuest(1, "a").start().waitForBoot()
	const folder, config = "/var/lib/rancher/k3s/agent/etc/kubelet.conf.d", "/etc/rancher/k3s/config.yaml"
	g.asRoot(k3s.StartHooksScript(k3s.Server))
	g.asRoot(k3s.HasStartHooksScript(k3s.Server))

	for name, c := range map[string]struct {
		script string
		ours   bool
	}{
		"nothing":           {":", true},
		"k3s's own zero":    {"echo 'shutdownGracePeriod: 0s' >$f/00-k3s-defaults.conf", true},
		"a comment":         {"echo '  # shutdownGracePeriod: 9s' >$f/60-a.conf", true},
		"a disabled file":   {"echo 'shutdownGracePeriod: 9s' >$f/60-a.conf.off", true},
		"our own folder":    {"echo \"kubelet-arg: [config-dir=$f]\" >$c", true},
		"another setting":   {"echo 'maxPods: 9' >/tmp/own/a; echo 'kubelet-arg: [config=/tmp/own/a]' >$c", true},
		"a drop-in":         {"echo 'shutdownGracePeriod: 9s' >$f/60-a.conf", false},
		"an earlier list":   {"echo 'shutdownGracePeriodByPodPriority: []' >$f/20-a.conf", false},
		"a copied folder":   {"mkdir $f/20-cli-config-dir; echo 'shutdownGracePeriod: 9s' >$f/20-cli-config-dir/a.conf", false},
		"a file in JSON":    {"echo '{\"shutdownGracePeriod\":\"9s\"}' >/tmp/own/a; echo 'kubelet-arg: [\"--config=/tmp/own/a\", v=2]' >$c", false},
		"a folder":          {"echo 'shutdownGracePeriod: 9s' >/tmp/own/a.conf; echo \"kubelet-arg+: 'config-dir=/tmp/own'\" >$c.d/a.yaml", false},
		"a flag of a unit":  {"echo 'shutdownGracePeriod: 9s' >/tmp/own/a; echo \"  '--kubelet-arg=config=/tmp/own/a' \" >/etc/systemd/system/k3s.service", false},
		"a feature gate":    {"echo 'kubelet-arg: [feature-gates=GracefulNodeShutdown=false]' >$c", false},
		"a k3s before 1.32": {"echo '#!hl-lab-k3s v1.31.9+k3s1' >/usr/local/bin/k3s", false},
	} {
		const hook = "\nsh /var/lib/hl/k3s-shutdown.sh\n"
		out := g.asRoot("f=" + folder + " c=" + config + `
			rm -rf $f $c $c.d /tmp/own /etc/systemd/system/k3s.service; mkdir -p $c.d /tmp/own
			echo '#!hl-lab-k3s v1.32.0+k3s1' >/usr/local/bin/k3s; chmod +x /usr/local/bin/k3s` + hook + c.script + hook +
			"ls $f/50-homelab.conf /etc/systemd/logind.conf.d/zz-homelab.conf 2>/dev/null | wc -l")
		if want := map[bool]string{true: "2\n", false: "0\n"}[c.ours]; out != want {
			t.Errorf("%s: number of our files = %q, want %q", name, out, want)
		}
	}
}
