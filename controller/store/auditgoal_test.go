package store_test

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/test/expect"
)

func TestInterruptedCallHasTheOutcomeOfItsResumedGoal(t *testing.T) {
	s := openStore(t, t.TempDir())
	defer s.Close()

	for _, a := range []store.AuditEntry{
		{Who: "admin@laptop", Result: store.ResultInterrupted},
		{Who: "admin@laptop", Result: store.ResultInterrupted, Goal: "never resumed"},
		{Who: "admin@laptop", Result: store.ResultInterrupted, Goal: "update"},
		{Who: "controller@one", Result: store.ResultInterrupted, Goal: "update", Resumes: true},
		{Who: "controller@one", Result: "partial", Goal: "update", Resumes: true},
		{Who: "controller@one", Result: store.ResultOK},
	} {
		_, err := s.Audit.Append(t.Context(), a)
		expect.NoError(t, "Append", err)
	}

	entries, err := s.Audit.Latest(t.Context(), 10, time.Time{}, "laptop")
	expect.NoError(t, "Latest", err)
	var results []string
	for _, a := range entries {
		results = append(results, a.Result)
	}
	expect.DeepEqual(t, "results", results, []string{"partial", store.ResultInterrupted, store.ResultInterrupted})
}
