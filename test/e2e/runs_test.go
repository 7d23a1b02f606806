//go:build e2e

package e2e

import (
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// Ctrl-C begins nothing new and lets running steps finish; the same command
// goes on from there.
func TestCtrlCBeginsNothingNew(t *testing.T) {
	begin(t)
	l := newLab(t, options{real: true})
	spec := l.edited(l.spec, oneServer)

	hit := make(chan struct{})
	var once sync.Once
	a := l.startApply(l.config, spec, func(e eventDoc) {
		if e.Kind == "step-started" && e.Step == "create/pve1/k3s-1" {
			once.Do(func() { close(hit) })
		}
	})
	select {
	case <-hit:
	case <-a.done:
		t.Fatalf("nothing was created\n%s", a.wait())
	}

	if err := a.cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	out := a.wait()
	out.wantExit(t, 1)
	expect.Contains(t, out.stderr, "interrupted")
	if out.summary != nil {
		t.Errorf("out.summary = %v, want nil\n%s", out.summary, out)
	}

	l.eventually("the run ends", func() (bool, string) {
		r := l.hlctl("runs")
		return strings.Contains(r.stdout, "interrupted"), r.String()
	})
	for _, c := range l.calls() {
		if c.mutating() && c.Argv[1] == "start" {
			t.Errorf("a step was begun after the interrupt: %q", c.Argv)
		}
	}
	if got := l.confOf("k3s-1"); !strings.Contains(got.text, "scsi0") {
		t.Errorf("the running create did not finish:\n%s", got.text)
	}

	l.mustApply(spec, 0)
	l.mustBeHealthy(names(3)...)
	l.mustBeClean("k3s-1")
}

// exampleValidates wants the example of the documentation to be right but for the key file that nobody has: a warning
// for who only validates, a fault for who wants to do something.
func exampleValidates(l *lab) {
	t := l.t
	emptyHome := []string{"env", "HOME=" + l.t.TempDir()}
	const example = "../../docs/examples/homelab.yaml"
	r := runIn(t, emptyHome, "hlctl", "validate", "-f", example)
	r.wantExit(t, 0)
	expect.Contains(t, r.stdout+r.stderr, "id_ed25519.pub")
	for _, command := range []string{"plan", "apply"} {
		r := runIn(t, emptyHome, "hlctl", "--config", l.config, command, "-f", example)
		r.wantExit(t, 1)
		r.wantStderr(t, "id_ed25519.pub")
	}
}
