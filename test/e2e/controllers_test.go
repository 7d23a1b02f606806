//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestControllersShareOneFleet(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 2, controllers: 2, standalone: true, more: realNodeGrace})

	l.stage("each controller serves the same cluster", eachControllerServes)
	l.stage("a CA rotation needs all controllers", rotationNeedsAllControllers)
	l.stage("a further controller is added with its host", controllerIsAddedWithItsHost)
}

func eachControllerServes(l *lab) {
	l.startApply(l.configForController(2), l.spec, nil).wait().mustExit(l.t, 0)
	for i := 1; i <= 2; i++ {
		a := l.startApply(l.configForController(i), l.spec, nil).wait()
		a.mustExit(l.t, 0)
		l.mustTouchNothing(a)
		expect.Equal(l.t, "unchanged guests", a.summary.Unchanged, 2)
	}

	l.fault("controller-kill", "controller-1")
	l.mustBeHealthy(guestNames(2)...)
	l.mustChangeNothing(l.spec)

	l.fault("controller-start", "controller-1")
	l.awaitIdleController(1)
}

// awaitIdleController waits until one controller responds, and has nothing to do for the lab's Spec.
func (l *lab) awaitIdleController(i int) {
	l.t.Helper()
	l.eventually("the controller responds", func() (bool, string) {
		r := run(l.t, "hlctl", "--config", l.configForController(i), "plan", "-f", l.spec)
		return r.exit == 0, r.String()
	})
}

// configForController returns a configuration of hlctl that knows one controller alone.
func (l *lab) configForController(i int) string {
	l.t.Helper()
	text := l.read("hlctl.yaml")
	_, rest, ok := strings.Cut(text, "controllers: [")
	if !ok {
		l.t.Fatalf("hlctl.yaml: %s", text)
	}
	list, _, _ := strings.Cut(rest, "]")
	config := l.path(fmt.Sprintf("hlctl-%d.yaml", i))
	text = strings.Replace(text, list, fmt.Sprintf(`"%s.%d:8401"`, l.net, 200+i), 1)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		l.t.Fatal(err)
	}
	return config
}

func rotationNeedsAllControllers(l *lab) {
	t := l.t
	l.awaitEnrolmentAddress(pveNames(2)...)
	l.eventually("both controllers to be known", func() (bool, string) {
		r := l.hlctl("trust")
		return strings.Contains(r.stdout, "controller-2"), r.String()
	})

	l.fault("controller-kill", "controller-2")
	r := l.rotateCA()
	r.mustExit(t, 1)
	r.wantStderr(t, "controller-2")
	if got := l.rootsOf("controllers", "controller-1", "ca.pem"); len(got) != 1 {
		t.Fatalf("roots = %v, want one\n%s", got, r)
	}

	l.fault("controller-start", "controller-2")
	l.awaitIdleController(2)
	l.fault("host-off", "pve2")
	l.rotateCA().mustExit(t, 0)
	for i := 1; i <= 2; i++ {
		l.eventually("each controller reaches pve1", func() (bool, string) {
			r := run(t, "hlctl", "--config", l.configForController(i), "hosts")
			return r.exit == 0 && strings.Contains(r.stdout, "online"), r.String()
		})
	}

	l.fault("controller-kill", "controller-1")
	l.fault("host-on", "pve2")
	l.awaitOnline("pve2")
	if _, err := os.Stat(l.path("pki", "ca-next.pem")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the new root's file has its first name still: %v", err)
	}
}

// A further controller, in a fleet whose controllers share an etcd.
func controllerIsAddedWithItsHost(l *lab) {
	t := l.t
	l.fault("controller-start", "controller-1")
	l.awaitIdleController(1)
	l.fault("agent-kill", "pve1")
	h := newSSHHost(l, "spare", l.net+".220")
	sum := h.buildPackage()
	pki := func(name string) string { return l.path("pki", name) }
	further := func() result {
		return h.add("--checksum", sum, "--controller", "--root-cert", pki("ca.pem"), "--root-key", pki("ca.key"),
			"--etcd-endpoints", "https://"+l.net+".250:2379", "--etcd-ca", pki("etcd-ca.pem"), "--etcd-cert", pki("etcd-client.pem"), "--etcd-key", pki("etcd-client.key"))
	}

	r := further()
	r.mustExit(t, 0)
	r.wantStdout(t, "spare, listening on "+l.net+".220:8401", "spare is online.")
	r = further()
	r.wantExit(t, 0)
	r.wantStdout(t, "nothing to do")

	// The new controller shares the state of the others, and issues certificates.
	l.fault("controller-kill", "controller-1")
	l.fault("controller-kill", "controller-2")
	r = l.hlctl("version")
	r.wantExit(t, 0)
	r.wantStdout(t, "(spare)")
	r = l.hlctl("trust")
	r.wantExit(t, 0)
	r.wantStdout(t, "pve1")
	l.hlctl("token", "create", "pve9").wantExit(t, 0)
}
