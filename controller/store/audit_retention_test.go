package store

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestAuditDropsTheOldestEntries(t *testing.T) {
	ctx := t.Context()
	s, err := Open(ctx, Config{Dir: t.TempDir(), Fleet: "lab", Controller: "controller-1"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	// Simulate a full audit log, whose first two entries must be dropped.
	for n := int64(1); n <= 2; n++ {
		if _, err := s.db.commit(ctx, "test", nil, s.db.put(trailKey(n), []byte(`{"who":"admin@old"}`)), s.db.put(openKey(n), []byte("controller-1"))); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.db.commit(ctx, "test", nil, s.db.put(trailKey(keepAuditEntries+1), []byte(`{"who":"admin@late"}`))); err != nil {
		t.Fatal(err)
	}

	n, err := s.Audit.Append(ctx, AuditEntry{Who: "admin@now", Text: fmt.Sprint(1)})
	if err != nil || n != keepAuditEntries+2 {
		t.Fatalf("Append = %d, %v, want %d", n, err, keepAuditEntries+2)
	}

	acts, err := s.Audit.Latest(ctx, keepAuditEntries, time.Time{}, "")
	if err != nil {
		t.Fatalf("Latest: %v", err)
	}
	var users []string
	for _, a := range acts {
		users = append(users, a.Who)
	}
	if want := []string{"admin@now", "admin@late"}; !slices.Equal(users, want) {
		t.Errorf("entries are by %v, want %v", users, want)
	}
	if open, _, err := s.db.list(ctx, openPrefix); err != nil || len(open) != 0 {
		t.Errorf("open entries = %v, %v, want none", open, err)
	}
}
