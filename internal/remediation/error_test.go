package remediation_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/homeiac/homelab/internal/remediation"
)

func TestSpecIsAddedOnlyToFixesOfError(t *testing.T) {
	first := remediation.Errorf("%w; %v\nlog: hlctl apply", io.EOF, remediation.Start.To("first", "a").Then(remediation.Apply))
	second := remediation.Errorf("twice: %v", remediation.Errorf("no; %v", remediation.Snapshots.See()))
	err := remediation.ForSpec(remediation.ForSpec(fmt.Errorf("join: %w", errors.Join(first, second)), "b"), "c")

	const want = "join: EOF; first: hlctl guests start a\nthen: hlctl --spec b apply\nlog: hlctl apply\ntwice: no; see: hlctl --spec b k3s snapshot ls"
	if got := err.Error(); got != want {
		t.Errorf("Error = %q, want %q", got, want)
	}
	if !errors.Is(err, io.EOF) {
		t.Errorf("%v no longer wraps EOF", err)
	}
	if got, want := remediation.TextOf(err).WithoutFixes(), "join: EOF\nlog: hlctl apply\ntwice: no"; got != want {
		t.Errorf("Fact = %q, want %q", got, want)
	}
}
