package store

import (
	"bytes"
	"crypto/rand"
	"log/slog"
	"testing"
	"time"
)

// The embedded etcd has the default limit of 1.5 MiB for a request, like an external one.
func TestLargeSpecIsStoredOnceAndLeavesNothingBehind(t *testing.T) {
	ctx := t.Context()
	s, err := Open(ctx, Config{Dir: t.TempDir(), Fleet: "f", Controller: "c", Log: slog.New(slog.DiscardHandler), NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	lock, err := s.RunLock.Acquire(ctx, "admin", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Unlock()

	put := func(text []byte) []value {
		t.Helper()
		if err := s.Specs.Put(ctx, lock, Spec{File: "a.yaml", Text: text}); err != nil {
			t.Fatal(err)
		}
		all, err := s.Specs.All(ctx)
		if got := all.Applied[0]; got.File != "a.yaml" || !bytes.Equal(got.Text, text) {
			t.Fatalf("read %s with %d bytes (%v), want a.yaml with the %d stored bytes", got.File, len(got.Text), err, len(text))
		}
		parts, _, err := s.db.list(ctx, specParts)
		if err != nil {
			t.Fatal(err)
		}
		return parts
	}

	text := make([]byte, 3<<20)
	_, _ = rand.Read(text)
	first := put(text)
	if len(first) != 7 {
		t.Fatalf("got %d parts, want 7", len(first))
	}
	if again := put(text); again[0].rev != first[0].rev {
		t.Errorf("revision after storing the same text = %d, want %d", again[0].rev, first[0].rev)
	}

	if parts := put(text[:2<<20]); len(parts) != 5 {
		t.Errorf("%d parts after a smaller Spec", len(parts))
	}
	if parts := put(text[:maxInline]); len(parts) != 0 {
		t.Errorf("%d parts after a Spec that needs none", len(parts))
	}
	if old, _, err := s.db.getJSON[Spec](ctx, "spec"); err != nil || len(old.Text) != maxInline {
		t.Errorf("the key spec has %d bytes (%v), want %d", len(old.Text), err, maxInline)
	}

	for _, size := range []int{0, 100, 2 << 20} {
		if err := s.Specs.Put(ctx, lock, Spec{Text: text[:50], Choices: text[50 : 50+size]}); err != nil {
			t.Fatal(err)
		}
		all, err := s.Specs.All(ctx)
		if got := all.Applied[0]; !bytes.Equal(got.Text, text[:50]) || !bytes.Equal(got.Choices, text[50:50+size]) {
			t.Errorf("%d bytes of choices became %d, with a text of %d: %v", size, len(got.Choices), len(got.Text), err)
		}
	}
}
