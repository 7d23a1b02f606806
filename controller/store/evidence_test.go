package store

import (
	"fmt"
	"log/slog"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestEvidenceIsLimitedAndInNoBackup(t *testing.T) {
	s, err := Open(t.Context(), Config{Dir: t.TempDir(), Fleet: "home", Controller: "controller-1", Log: slog.New(slog.DiscardHandler), NoSync: true})
	expect.NoError(t, "Open", err)
	defer s.Close()

	for run := range int64(keepEvidence + 1) {
		expect.NoError(t, "PutEvidence", s.Events.PutEvidence(t.Context(), &homelabv1.Event{Run: run}, []*homelabv1.Evidence{{Text: "a log"}}))
	}
	for run, want := range []int{0, 1} {
		evidence, err := s.Events.Evidence(t.Context(), &homelabv1.Event{Run: int64(run)})
		expect.NoError(t, "Evidence", err)
		expect.Equal(t, fmt.Sprint("parts of run ", run), len(evidence), want)
	}

	records, err := s.Export(t.Context())
	expect.NoError(t, "Export", err)
	expect.Absent(t, fmt.Sprintf("%s", records), "a log")
}
