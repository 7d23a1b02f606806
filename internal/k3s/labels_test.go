package k3s

import (
	"strings"
	"testing"
)

func TestTaintIsIdentifiedByKeyAndEffect(t *testing.T) {
	const hard, soft = "gpu=yes:NoSchedule", "gpu=yes:PreferNoSchedule"
	for name, tc := range map[string]struct{ have, want, had, words string }{
		"another effect":           {have: hard, want: soft, had: hard, words: "gpu=yes:PreferNoSchedule gpu:NoSchedule-"},
		"another value":            {have: hard, want: "gpu=no:NoSchedule", had: hard, words: "gpu=no:NoSchedule"},
		"one of two effects goes":  {have: hard + " " + soft, want: soft, had: hard + " " + soft, words: "gpu:NoSchedule-"},
		"somebody else's stays on": {have: hard, want: soft, had: "", words: soft},
	} {
		script := LabelScript("taint", "k3s-1", DiffLists(strings.Fields(tc.have), strings.Fields(tc.want), strings.Fields(tc.had)))
		if _, got, _ := strings.Cut(strings.ReplaceAll(script, "'", ""), "--overwrite"); strings.TrimSpace(got) != tc.words {
			t.Errorf("%s: %q, and not %q", name, strings.TrimSpace(got), tc.words)
		}
	}
}
