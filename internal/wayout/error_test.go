package wayout_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/homeiac/homelab/internal/wayout"
)

func TestOnlyTheWaysOutOfAnErrorGetTheSpec(t *testing.T) {
	first := wayout.Errorf("%w; %v\nlog: hlctl apply", io.EOF, wayout.Start.To("first", "a").Then(wayout.Apply))
	second := wayout.Errorf("twice: %v", wayout.Errorf("no; %v", wayout.Snapshots.See()))
	err := wayout.ForSpec(wayout.ForSpec(fmt.Errorf("join: %w", errors.Join(first, second)), "b"), "c")
	const want = "join: EOF; first: hlctl guests start a\nthen: hlctl --spec b apply\nlog: hlctl apply\ntwice: no; see: hlctl --spec b k3s snapshot ls"
	if err.Error() != want || !errors.Is(err, io.EOF) {
		t.Error(err)
	}
	if got := wayout.TextOf(err).Fact(); got != "join: EOF\nlog: hlctl apply\ntwice: no" {
		t.Error(got)
	}
}
