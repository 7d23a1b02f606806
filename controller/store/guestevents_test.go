package store_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

func TestGuestRecordsSurviveARestart(t *testing.T) {
	dir := t.TempDir()
	ctx := t.Context()
	s := openStore(t, dir)
	want, err := s.Guests.Change(ctx, nil, "k3s-1", func(g *records.Guest) error {
		g.NodeName = "k3s-pve"
		g.Role = "server"
		g.User = "ubuntu"
		g.DataDisks = []records.Disk{{Slot: "scsi1", Storage: "local-zfs", Size: 1 << 30}}
		g.Placeholder = records.PlaceholderVM{VMID: 250, UUID: "u-2", Generation: 1}
		g.Began = noon
		g.ReadyAt = noon.Add(time.Minute)
		g.Failures = 2
		g.Attempts = []records.Attempt{{Action: homelabv1.Action_ACTION_RESET, At: noon}}
		g.SavedConfig = "cores: 2\n"
		g.SavedAt = noon
		g.Volumes = []string{"local-zfs:vm-201-disk-0"}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	history := assess.History{{Signal: assess.SignalStopped, Since: noon, Last: noon.Add(time.Second), Text: "stopped", UUID: "u-1"}}
	pause := store.Pause{By: "admin@laptop", Reason: "moving house", At: noon}
	for _, err := range []error{
		s.Histories.Put(ctx, "k3s-1", history), s.Histories.Put(ctx, "k3s-2", history), s.Histories.Put(ctx, "k3s-2", nil), s.Pause.Put(ctx, pause),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	s.Close()

	s = openStore(t, dir)
	defer s.Close()
	guests, err := s.Guests.All(ctx)
	expect.NoError(t, "Guests.All", err)
	expect.DeepEqual(t, "guest", guests["k3s-1"], want)

	histories, err := s.Histories.All(ctx)
	expect.NoError(t, "Histories.All", err)
	expect.DeepEqual(t, "histories", histories, map[string]assess.History{"k3s-1": history})

	storedPause, paused, err := s.Pause.Get(ctx)
	expect.NoError(t, "Pause.Get", err)
	expect.DeepEqual(t, "paused", paused, true)
	expect.DeepEqual(t, "pause", storedPause, pause)

	for range 2 {
		if err := s.Pause.End(ctx); err != nil {
			t.Fatal(err)
		}
	}
	_, paused, err = s.Pause.Get(ctx)
	expect.NoError(t, "Pause.Get", err)
	expect.DeepEqual(t, "paused after End", paused, false)
}

func TestGenerationsContinueAfterAnAdoption(t *testing.T) {
	s := openStore(t, t.TempDir())
	defer s.Close()
	ctx := t.Context()
	set := func(n int32) error {
		_, err := s.Guests.Change(ctx, nil, "k3s-1", func(g *records.Guest) error { g.Generation = n; return nil })
		return err
	}

	for _, n := range []int32{3, 0, 1, 2} {
		if err := set(n); err != nil {
			t.Fatalf("generation %d: %v", n, err)
		}
	}
	if err := set(1); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("back to 1: %v", err)
	}

	if err := s.Guests.Delete(ctx, nil, "k3s-1"); err != nil {
		t.Fatal(err)
	}
	g, err := s.Guests.Change(ctx, nil, "k3s-1", func(*records.Guest) error { return nil })
	expect.NoError(t, "Change", err)
	expect.DeepEqual(t, "generation after Delete", g.Generation, 4)
}

func TestLatestGuestEventsAreKeptInOrder(t *testing.T) {
	s := openStore(t, t.TempDir())
	defer s.Close()
	ctx := t.Context()
	for i := range 203 {
		if err := s.GuestEvents.Append(ctx, "k3s-1", store.GuestEvent{At: noon, Kind: "done", Text: fmt.Sprint(i), Run: 7}); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.GuestEvents.Append(ctx, "k3s-10", store.GuestEvent{At: noon, Kind: "seen", Text: "another guest"}); err != nil {
		t.Fatal(err)
	}

	all, err := s.GuestEvents.Latest(ctx, "k3s-1", 0)
	expect.NoError(t, "Latest", err)
	if len(all) != 200 {
		t.Fatalf("got %d events, want 200", len(all))
	}
	expect.DeepEqual(t, "oldest event", all[0].Text, "3")
	expect.DeepEqual(t, "newest event", all[199].Text, "202")

	last, err := s.GuestEvents.Latest(ctx, "k3s-1", 2)
	expect.NoError(t, "Latest", err)
	expect.DeepEqual(t, "the last two events", last, all[198:])
}

func TestConcurrentGuestEventsAreAllKept(t *testing.T) {
	s := openStore(t, t.TempDir())
	defer s.Close()
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			if err := s.GuestEvents.Append(t.Context(), "k3s-1", store.GuestEvent{Text: fmt.Sprint(i)}); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()

	all, err := s.GuestEvents.Latest(t.Context(), "k3s-1", 0)
	expect.NoError(t, "Latest", err)
	expect.DeepEqual(t, "number of events", len(all), 4)
}
