package remediation_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/test/expect"
)

var fixCases = []struct {
	fix  remediation.Fix
	text string
}{
	{remediation.Start.To("to start them", "a", "b").ForSpec("trial"), "to start them: hlctl guests start a b"},
	{remediation.Stop.To("first", "a").Then(remediation.Apply).ForSpec("trial"), "first: hlctl guests stop a\nthen: hlctl --spec trial apply"},
	{remediation.Edit("k3s.version", "v1", "set it").Then(remediation.Plan), "set it, then: hlctl plan"},
	{remediation.OnHost("pve1", "to allow it", "qm set %d --protection 0", 201), "to allow it, on pve1: qm set 201 --protection 0"},
	{remediation.WaitUntil(time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)).Then(remediation.RecreateOutdated), "wait until 12:00:00, then: hlctl guests recreate --outdated"},
	{remediation.RestoreSnapshot("to go back").ForSpec("a").ForSpec("b"), "to go back, choose a snapshot: hlctl --spec a k3s snapshot ls\nthen: hlctl --spec a k3s restore SNAPSHOT"},
}

func TestEachCommandEndsItsLine(t *testing.T) {
	for _, c := range fixCases {
		if got := c.fix.String(); got != c.text {
			t.Errorf("%q, want %q", got, c.text)
		}
	}
}

func TestFixSurvivesACall(t *testing.T) {
	for _, c := range fixCases {
		sent := []remediation.Fix{c.fix}
		if diff := cmp.Diff(sent, remediation.FromProtos(remediation.ToProtos(sent))); diff != "" {
			t.Errorf("ways after a round trip (-want +got):\n%s", diff)
		}
	}
}

func TestLineQuotesNamesFromOutside(t *testing.T) {
	for want, fix := range map[string]remediation.Fix{
		"hlctl apply -f 'my lab.yaml'":   remediation.Apply.To("", "-f", "my lab.yaml"),
		"hlctl exec web -- du -s '/a b'": remediation.InGuest("web", "", "du -s", "/a b"),
		"qm set 200 --scsi1 'a{1,2}'":    remediation.OnHost("pve1", "", "qm set %d --%s %s", 200, "scsi1", "a{1,2}"),
	} {
		expect.Equal(t, "line", fix.Line(), want)
	}
}
