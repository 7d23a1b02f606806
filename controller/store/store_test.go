package store_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

var noon = time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)

func openStore(t *testing.T, dir string) *store.Store {
	t.Helper()
	s, err := store.Open(t.Context(), store.Config{
		Dir: dir, Fleet: "homelab", Controller: "controller-1", Log: slog.New(slog.DiscardHandler), NoSync: true, Client: connectInMemory(t, dir),
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func acquireRunLock(t *testing.T, s *store.Store) *store.Lock {
	t.Helper()
	l, err := s.RunLock.Acquire(t.Context(), "admin@laptop", noon)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Unlock)
	return l
}

func TestRecordsSurviveARestart(t *testing.T) {
	dir := t.TempDir()
	ctx := t.Context()
	s := openStore(t, dir)
	l := acquireRunLock(t, s)
	guest, err := s.Guests.Change(ctx, l, "k3s-1", func(g *records.Guest) error {
		g.Host = "pve1"
		g.VMID = 201
		g.UUID = "u-1"
		g.MACs = []string{"BC:24:11:00:00:01"}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	cluster := &homelabv1.ClusterRecord{CaHash: "abc", FirstGuest: "k3s-1"}
	host := store.Host{Seen: noon, State: 1, Since: noon, VMIDs: []int32{100, 201}}
	text := store.Spec{File: "homelab.yaml", Text: []byte("name: x\n"), By: "admin@laptop", At: noon}
	for _, err := range []error{
		s.Cluster.Put(ctx, l, store.FirstSpec, cluster), s.Hosts.Put(ctx, "pve1", host), s.Specs.Put(ctx, l, text),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}

	epoch, err := s.Epoch.Raise(ctx, 0)
	expect.NoError(t, "Raise", err)
	expect.DeepEqual(t, "first epoch", epoch, 1)
	s.Close()

	s = openStore(t, dir)
	defer s.Close()
	guests, err := s.Guests.All(ctx)
	expect.NoError(t, "Guests.All", err)
	expect.DeepEqual(t, "guests", guests, map[string]records.Guest{"k3s-1": guest})

	cluster, err = s.Cluster.Get(ctx, store.FirstSpec)
	expect.NoError(t, "Cluster.Get", err)
	expect.DeepEqual(t, "CA hash", cluster.GetCaHash(), "abc")

	hosts, err := s.Hosts.All(ctx)
	expect.NoError(t, "Hosts.All", err)
	expect.DeepEqual(t, "host", hosts["pve1"], host)

	specs, err := s.Specs.All(ctx)
	expect.NoError(t, "Specs.All", err)
	expect.DeepEqual(t, "Specs", specs.Applied, []store.Spec{text})

	epoch, err = s.Epoch.Raise(ctx, 9)
	expect.NoError(t, "Raise", err)
	expect.DeepEqual(t, "epoch raised to what agents have seen", epoch, 9)
}

// With over a hundred unapplied entries, etcd compacts its log during the start. The election must cope with that.
func TestStoreStartsAfterItWasCutOff(t *testing.T) {
	dir := t.TempDir()
	for life := range 4 {
		s := openStore(t, dir)
		for i := range 120 {
			if err := s.Hosts.Put(t.Context(), "pve1", store.Host{Seen: noon, VMIDs: []int32{int32(life), int32(i)}}); err != nil {
				t.Fatal(err)
			}
		}
		next := t.TempDir()
		if err := os.CopyFS(next, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		s.Close()
		dir = next
	}

	s := openStore(t, dir)
	defer s.Close()
	hosts, err := s.Hosts.All(t.Context())
	expect.NoError(t, "Hosts.All", err)
	expect.DeepEqual(t, "VMIDs", hosts["pve1"].VMIDs, []int32{3, 119})
}

// etcd's client does not use TLS for an address that begins with http, even if it has certificates.
func TestExternalEtcdRequiresCertificates(t *testing.T) {
	for _, endpoint := range []string{"http://127.0.0.1:2379", "unix:///run/etcd", "127.0.0.1:2379", "https://127.0.0.1", "https://user@127.0.0.1:2379", "https://", ""} {
		if err := store.CheckEndpoint(endpoint); !errors.Is(err, errdefs.ErrInvalid) {
			t.Errorf("CheckEndpoint(%q) = %v, want ErrInvalid", endpoint, err)
		}
	}
	for _, endpoint := range []string{"https://127.0.0.1:2379", "https://[fd00::1]:2379", "https://etcd.lan:2379"} {
		if err := store.CheckEndpoint(endpoint); err != nil {
			t.Error(err)
		}
	}

	_, err := store.Open(t.Context(), store.Config{Endpoints: []string{"https://127.0.0.1:2379"}, Fleet: "home", Controller: "c1"})
	if !errors.Is(err, errdefs.ErrInvalid) || !strings.Contains(err.Error(), "ca, cert and key") {
		t.Errorf("Open without certificates = %v, want ErrInvalid that asks for them", err)
	}
}

func TestSecondProcessIsLockedOut(t *testing.T) {
	dir := t.TempDir()
	s := openStore(t, dir)
	defer s.Close()
	_, err := store.Open(t.Context(), store.Config{Dir: dir, Fleet: "homelab", Controller: "controller-1"})
	if !errors.Is(err, errdefs.ErrBusy) {
		t.Errorf("second open: %v", err)
	}
}

func TestOneRunAtATime(t *testing.T) {
	s := openStore(t, t.TempDir())
	defer s.Close()
	first := acquireRunLock(t, s)
	_, err := s.RunLock.Acquire(t.Context(), "cron@nas", noon)
	if !errors.Is(err, errdefs.ErrBusy) || !strings.Contains(err.Error(), "admin@laptop") {
		t.Fatalf("second Acquire = %v, want ErrBusy that names the first user", err)
	}

	first.Unlock()
	first.Unlock()
	second, err := s.RunLock.Acquire(t.Context(), "cron@nas", noon)
	if err != nil {
		t.Fatal(err)
	}
	defer second.Unlock()

	// What the first run still tries to write after it lost the lock is refused.
	_, err = s.Guests.Change(t.Context(), first, "k3s-1", func(*records.Guest) error { return nil })
	if !errors.Is(err, errdefs.ErrBusy) {
		t.Errorf("write without the lock: %v", err)
	}
	if _, err := beginRun(t, s, first, false); !errors.Is(err, errdefs.ErrBusy) {
		t.Errorf("run without the lock: %v", err)
	}
}

// beginRun begins a run that stays active until its store is closed.
func beginRun(t *testing.T, s *store.Store, l *store.Lock, routine bool) (*controllerv1.RunRecord, error) {
	t.Helper()
	number, err := s.Runs.Reserve(t.Context())
	expect.NoError(t, "Reserve", err)
	record := &controllerv1.RunRecord{Run: number, State: store.StateRunning, Routine: routine}
	_, err = s.Runs.Begin(t.Context(), l, record, store.ActiveRun{Run: number, Claims: []records.GuestClaim{{Run: number, Guest: "web"}}})
	return record, err
}

func TestActiveRunOutlastsTheBeginningOfAnother(t *testing.T) {
	s := openStore(t, t.TempDir())
	defer s.Close()
	long, err := beginRun(t, s, nil, false)
	expect.NoError(t, "the long run", err)

	_, err = beginRun(t, s, acquireRunLock(t, s), false)
	expect.NoError(t, "the repair", err)

	got, err := s.Runs.Get(t.Context(), long.GetRun())
	expect.NoError(t, "Get", err)
	expect.Equal(t, "state", got.GetState(), store.StateRunning)
}

func TestRoutineRunsPushNoOtherRunOut(t *testing.T) {
	s := openStore(t, t.TempDir())
	defer s.Close()
	for i := range 102 {
		run, err := beginRun(t, s, nil, i > 0)
		expect.NoError(t, "Begin", err)
		run.State = store.StateDone
		expect.NoError(t, "Put", s.Runs.Put(t.Context(), nil, run))
	}

	runs, err := s.Runs.Latest(t.Context(), 20)
	expect.NoError(t, "Latest", err)
	expect.Equal(t, "runs", len(runs), 11)
	expect.Equal(t, "the oldest run", runs[10].GetRun(), 1)
}

func TestLockLeftByAKilledControllerIsFree(t *testing.T) {
	dir := t.TempDir()
	s := openStore(t, dir)
	l := acquireRunLock(t, s)
	run, err := beginRun(t, s, l, false)
	if err != nil {
		t.Fatal(err)
	}
	s.Close() // without releasing the lock

	s = openStore(t, dir)
	defer s.Close()
	claims, err := s.Runs.Claims(t.Context())
	expect.NoError(t, "Claims", err)
	expect.Equal(t, "claims of the killed controller", len(claims), 0)
	if err := s.Runs.MarkInterrupted(t.Context(), noon.Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	got, err := s.Runs.Get(t.Context(), run.GetRun())
	expect.NoError(t, "Runs.Get", err)
	expect.DeepEqual(t, "state of the killed controller's run", got.GetState(), store.StateInterrupted)

	next, err := beginRun(t, s, acquireRunLock(t, s), false)
	expect.NoError(t, "Begin", err)
	expect.DeepEqual(t, "next run", next.GetRun(), run.GetRun()+1)
}

func TestGenerationIsNeverReused(t *testing.T) {
	s := openStore(t, t.TempDir())
	defer s.Close()
	ctx := t.Context()
	set := func(n int32) error {
		_, err := s.Guests.Change(ctx, nil, "k3s-1", func(g *records.Guest) error { g.Generation = n; return nil })
		return err
	}

	if err := set(3); err != nil {
		t.Fatal(err)
	}
	if err := set(2); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("back to generation 2: %v", err)
	}

	if err := s.Guests.Delete(ctx, nil, "k3s-1"); err != nil {
		t.Fatal(err)
	}
	g, err := s.Guests.Change(ctx, nil, "k3s-1", func(*records.Guest) error { return nil })
	expect.NoError(t, "Change", err)
	expect.DeepEqual(t, "generation after Delete", g.Generation, 4)
}

func TestConcurrentChangesAreAllKept(t *testing.T) {
	s := openStore(t, t.TempDir())
	defer s.Close()
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			_, err := s.Guests.Change(t.Context(), nil, "k3s-1", func(g *records.Guest) error {
				g.Addresses = append(g.Addresses, fmt.Sprint(i))
				return nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()

	guests, err := s.Guests.All(t.Context())
	expect.NoError(t, "Guests.All", err)
	expect.DeepEqual(t, "number of addresses", len(guests["k3s-1"].Addresses), 4)
}

func event(i int, kind homelabv1.EventKind) *homelabv1.Event {
	return &homelabv1.Event{Time: timestamppb.New(noon), Kind: kind, Text: fmt.Sprint(i), Step: "create/pve1/k3s-1"}
}

func TestRunIsFollowedFromItsFirstEventToItsEnd(t *testing.T) {
	s := openStore(t, t.TempDir())
	defer s.Close()
	ctx := t.Context()
	l := acquireRunLock(t, s)
	run, err := beginRun(t, s, l, false)
	if err != nil {
		t.Fatal(err)
	}
	progress := homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS
	if err := s.Events.Append(ctx, run.GetRun(), 0, "a", []*homelabv1.Event{event(0, progress), event(1, progress)}); err != nil {
		t.Fatal(err)
	}

	var got []string
	seen := make(chan struct{}, 10)
	type end struct {
		record *controllerv1.RunRecord
		err    error
	}
	done := make(chan end)
	go func() {
		r, err := s.Events.Follow(ctx, run.GetRun(), true, func(e *homelabv1.Event) error {
			got = append(got, e.GetText())
			seen <- struct{}{}
			return nil
		})
		done <- end{r, err}
	}()
	<-seen
	<-seen

	call := event(2, homelabv1.EventKind_EVENT_KIND_CALL)
	call.Call = &homelabv1.Call{Program: "qm", Args: []string{"create"}, Mutating: true}
	if err := s.Events.Append(ctx, run.GetRun(), 2, "admin@laptop", []*homelabv1.Event{call}); err != nil {
		t.Fatal(err)
	}
	run.State = store.StateDone
	if err := s.Runs.Put(ctx, l, run); err != nil {
		t.Fatal(err)
	}

	e := <-done
	expect.NoError(t, "Follow", e.err)
	expect.DeepEqual(t, "state", e.record.GetState(), store.StateDone)
	expect.DeepEqual(t, "events", got, []string{"0", "1", "2"})

	audit, err := s.Events.MutatingCalls(ctx, 1, 1)
	expect.NoError(t, "MutatingCalls", err)
	if len(audit) != 1 {
		t.Fatalf("calls = %+v, want one", audit)
	}
	expect.DeepEqual(t, "program", audit[0].Program, "qm")
	expect.DeepEqual(t, "caller", audit[0].By, "admin@laptop")
}

func TestOldRunsAreDropped(t *testing.T) {
	s := openStore(t, t.TempDir())
	defer s.Close()
	ctx := t.Context()
	l := acquireRunLock(t, s)
	for i := range 103 {
		run, err := beginRun(t, s, l, false)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Events.Append(ctx, run.GetRun(), 0, "a", []*homelabv1.Event{event(i, homelabv1.EventKind_EVENT_KIND_NOTE)}); err != nil {
			t.Fatal(err)
		}
		run.State = store.StateDone
		if err := s.Runs.Put(ctx, l, run); err != nil {
			t.Fatal(err)
		}
	}

	runs, err := s.Runs.Latest(ctx, 1000)
	expect.NoError(t, "Latest", err)
	if len(runs) != 100 {
		t.Fatalf("got %d runs, want 100", len(runs))
	}
	expect.DeepEqual(t, "newest run", runs[0].GetRun(), 103)
	if _, err := s.Runs.Get(ctx, 3); !errors.Is(err, errdefs.ErrNotFound) {
		t.Errorf("Get(3) = %v, want ErrNotFound", err)
	}

	var events int
	for n := int64(1); n <= 103; n++ {
		if _, err := s.Events.Follow(ctx, n, false, func(*homelabv1.Event) error { events++; return nil }); err != nil && n > 3 {
			t.Fatal(err)
		}
	}
	expect.DeepEqual(t, "number of events", events, 100)
}

func TestFollowReturnsWhenCancelled(t *testing.T) {
	s := openStore(t, t.TempDir())
	defer s.Close()
	run, err := beginRun(t, s, acquireRunLock(t, s), false)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Events.Follow(ctx, run.GetRun(), true, func(*homelabv1.Event) error { return nil }); err == nil {
		t.Error("no error")
	}
}
