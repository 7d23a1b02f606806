package store

import (
	"context"
	"log/slog"
	"testing"
)

func TestStoreOpensAfterItsFirstStartWasInterrupted(t *testing.T) {
	t.Parallel()
	cfg := Config{Dir: t.TempDir(), Fleet: "f", Controller: "c", Log: slog.New(slog.DiscardHandler)}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if s, err := Open(ended, cfg); err == nil {
		s.Close()
	}
	s, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	s.Close()
}
