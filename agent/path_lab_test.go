package agent

import (
	"strings"
	"testing"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestK3sIsFoundWhereSudoLacksItsFolder(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	l.useImage("rocky-9")
	for _, a := range []homelabv1.Action{fetchStep, createStep, startStep, bootStep, initStep} {
		l.mustRun(1, a)
	}
	l.mustRun(1, homelabv1.Action_ACTION_VERIFY, func(r *agentv1.RunRequest) { r.Want.Verify = []string{"k3s --version"} })

	sh, err := l.agents[0].guests.Open(t.Context(), l.guest(1))
	if err != nil {
		t.Fatal(err)
	}
	defer sh.Close()
	for line, want := range map[string]string{"k3s --version": release, "sudo k3s --version": release, "sudo -u root k3s": "command not found"} {
		var out, errs strings.Builder
		_, err := sh.RunCommand(t.Context(), strings.Fields(line), nil, &out, &errs)
		if err != nil {
			t.Fatalf("%s: Command: %v", line, err)
		}
		if got := out.String() + errs.String(); !strings.Contains(got, want) {
			t.Errorf("%s: output = %q, want it to contain %q", line, got, want)
		}
	}
}
