package k3s

import (
	"slices"
	"strings"
	"testing"
)

func TestResetCountsAsRestoreOnlyIfItSucceeds(t *testing.T) {
	const flag = "/var/lib/rancher/k3s/server/db/reset-flag"
	const done = "Managed etcd cluster membership has been reset, restart without --cluster-reset flag now"
	for _, c := range []struct {
		k3s  reply
		want string
	}{
		{k3s: reply{out: done}, want: "r1"},
		{k3s: reply{out: done, exit: 1}},
		{k3s: reply{out: "level=error msg=Shutdown request received"}},
	} {
		g := &fakeGuest{stdin: EndOfInput,
			files:    map[string]string{flag: ""}, // of an attempt that failed
			commands: map[string]reply{"cat": {out: "token"}, "rm": {}, "sync": {}, "k3s": c.k3s},
		}
		g.run(t, "(\n"+RestoreScript("r1")+") || true\n")

		reset := slices.IndexFunc(g.ran, func(line string) bool { return strings.HasPrefix(line, "k3s server --cluster-reset") })
		if reset < 0 || !slices.Contains(g.ran[:reset], "rm -f "+flag) {
			t.Errorf("after %v: commands = %q, want the flag removed before a reset", c.k3s, g.ran)
		}
		if got := g.files[restoredPath]; got != c.want {
			t.Errorf("after %v, recorded as restored: %q, want %q", c.k3s, got, c.want)
		}
	}
}

func TestShutdownRequestIsCauseOfLatestStart(t *testing.T) {
	const start = "Starting k3s.service - Lightweight Kubernetes...\n"
	journal := start + "level=fatal msg=\"not authorized\"\n" + start + "level=error msg=\"Shutdown request received: connection refused\"\n"
	if got := ClassifyFailure(journal, FailureContext{}).Kind; got != FailureUnreachable {
		t.Errorf("the cause is %s, want %s", got, FailureUnreachable)
	}
}
