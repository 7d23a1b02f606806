package remediation_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/homeiac/homelab/internal/remediation"
)

func TestOnlyTheWaysOutOfAnErrorGetTheSpec(t *testing.T) {
	first := remediation.Errorf("%w; %v\nlog: hlctl apply", io.EOF, remediation.Start.To("first", "a").Then(remediation.Apply))
	second := remediation.Errorf("twice: %v", remediation.Errorf("no; %v", remediation.Snapshots.See()))
	err := remediation.ForSpec(remediation.ForSpec(fmt.Errorf("join: %w", errors.Join(first, second)), "b"), "c")
	const want = "join: EOF; first: hlctl guests start a\nthen: hlctl --spec b apply\nlog: hlctl apply\ntwice: no; see: hlctl --spec b k3s snapshot ls"
	if err.Error() != want || !errors.Is(err, io.EOF) {
		t.Error(err)
	}
	if got := remediation.TextOf(err).Fact(); got != "join: EOF\nlog: hlctl apply\ntwice: no" {
		t.Error(got)
	}
}
