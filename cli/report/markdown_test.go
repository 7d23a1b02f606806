package report

import (
	"strings"
	"testing"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem/problemtest"
)

func TestMarkupStaysText(t *testing.T) {
	for text, want := range map[string]string{
		"v1.35.0+k3s1 (1.5 %): …":   "v1.35.0+k3s1 (1.5 %): …",
		"**bold** _too_":            "`**bold** _too_`",
		"<img src=x> &amp;":         "`<img src=x> &amp;`",
		"![a](b)":                   "`![a](b)`",
		"@somebody #1":              "`@somebody #1`",
		"http://example.org":        "`http://example.org`",
		"WWW.example.org":           "`WWW.example.org`",
		"a` | <b>\n# title\r\x1b[m": "`a' ¦ <b> # title  [m`",
	} {
		if got := escapeMarkdown(text); got != want {
			t.Errorf("%q\n got %q\nwant %q", text, got, want)
		}
	}
}

func TestGuestCannotWriteMarkupIntoAReport(t *testing.T) {
	const said = "no | <script>x</script> ![a](http://example.org/a)x **b** `c\n# title"
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f := problemtest.Healthy(now)
	f.MakeUnhealthy(1, "cloud-init-failed", said)
	f.Guest(1).Look.K3S.Version = said

	got := renderMarkdown(contentOf(answers{
		configured: true, version: f.Status.GetVersion(), status: f.Status, failed: &controllerv1.RunRecord{Run: 7, State: "failed", What: said},
		events: []*homelabv1.Event{{Kind: homelabv1.EventKind_EVENT_KIND_STEP_FAILED, Text: said}},
	}, []Row{{Name: "new node", State: "failed", Took: 3 * time.Second, Text: said}}, now))

	for _, want := range []string{
		"\n| new node | failed | 3.0 s | no … |\n", "| cloud-init failed in k3s-1: no … |\n", "\n| 7 | no … | failed |", "\n| failed |  |  | no … |\n", "\n| k3s-1 | pve1 | server | no … |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
	if strings.ContainsAny(strings.TrimPrefix(got, signature), "<[*`") {
		t.Errorf("want no markup in\n%s", got)
	}
	if strings.Contains(got, "title") {
		t.Errorf("want no heading of the guest in\n%s", got)
	}
}
