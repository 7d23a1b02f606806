package cli

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/homeiac/homelab/cli/clitest"
)

func TestAuditShowsEveryField(t *testing.T) {
	r := newRig(t)
	got := r.Run("audit", "--limit", "7", "--since", "2h", "--by", "tv", "-o", "json")
	clitest.Wants(t, got, 0)
	var docs []map[string]any
	clitest.Decode(t, got, &docs)
	if len(docs) != 2 {
		t.Fatalf("got %d entries, want 2: %s", len(docs), got.Out)
	}

	for _, doc := range docs {
		for _, field := range []string{"time", "who", "method", "what", "on", "result", "text", "count", "ended", "controller"} {
			if _, ok := doc[field]; !ok {
				t.Errorf("%s is missing: %v", field, doc)
			}
		}
	}
	for field, want := range map[string]any{"time": "2026-03-01T12:02:00Z", "who": "viewer@tv", "count": 7.0, "ended": nil} {
		if got := docs[1][field]; got != want {
			t.Errorf("%s of the second entry = %v, want %v", field, got, want)
		}
	}

	clitest.Wants(t, r.Run("audit", "--by", "tv", "--since", "2026-02-01"), 0, "delete guest k3s-1, destroying", "refused", "it is the only server", "100 times", "create token for agent@pve9")

	// The longest entry still fits in 80 columns.
	for line := range strings.Lines(r.Run("audit", "--limit", "1").Out) {
		if utf8.RuneCountInString(strings.TrimSuffix(line, "\n")) > 80 {
			t.Errorf("%d columns: %s", utf8.RuneCountInString(line), line)
		}
	}

	clitest.Wants(t, r.Run("audit", "--since", "yesterday"), 1, "--since yesterday is not a time")
}
