package store_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/test/expect"
)

func auditEntry(who, method string, at time.Time) store.AuditEntry {
	return store.AuditEntry{Time: at, Who: who, Method: method, Result: store.ResultOK, Count: 1}
}

func TestAuditListsNewestFirstAndFiltersByUser(t *testing.T) {
	dir := t.TempDir()
	ctx := t.Context()
	s := openStore(t, dir)
	for i := range 6 {
		who := []string{"admin@laptop", "admin@ci"}[i%2]
		if _, err := s.Audit.Append(ctx, auditEntry(who, fmt.Sprint(i), noon.Add(time.Duration(i)*time.Minute))); err != nil {
			t.Fatal(err)
		}
	}
	s.Close()

	s = openStore(t, dir)
	defer s.Close()
	for _, c := range []struct {
		limit int
		since time.Time
		by    string
		want  []string
	}{
		{limit: 3, since: time.Time{}, by: "", want: []string{"5", "4", "3"}},
		{limit: 9, since: noon.Add(4 * time.Minute), by: "", want: []string{"5", "4"}},
		{limit: 9, since: time.Time{}, by: "laptop", want: []string{"4", "2", "0"}},
		{limit: 9, since: time.Time{}, by: "admin@ci", want: []string{"5", "3", "1"}},
		{limit: 9, since: time.Time{}, by: "nobody", want: nil},
	} {
		acts, err := s.Audit.Latest(ctx, c.limit, c.since, c.by)

		expect.NoError(t, "Latest", err)
		var got []string
		for _, a := range acts {
			got = append(got, a.Method)
		}
		expect.DeepEqual(t, fmt.Sprintf("Latest(%d, %s, %q)", c.limit, c.since, c.by), got, c.want)
	}
}

func TestAuditMarksOpenEntriesInterruptedAfterARestart(t *testing.T) {
	dir := t.TempDir()
	ctx := t.Context()
	s := openStore(t, dir)
	running := auditEntry("admin@laptop", "apply", noon)
	running.Result = store.ResultRunning
	first, err := s.Audit.Append(ctx, running)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Audit.Append(ctx, running); err != nil {
		t.Fatal(err)
	}

	ended := auditEntry("admin@laptop", "apply", noon)
	ended.Ended = noon.Add(time.Minute)
	for range 2 { // the second changes nothing
		if err := s.Audit.End(ctx, first, ended); err != nil {
			t.Fatal(err)
		}
		ended.Text = "written twice"
	}
	s.Close()

	s = openStore(t, dir)
	defer s.Close()
	for range 2 {
		if err := s.Audit.MarkInterrupted(ctx); err != nil {
			t.Fatal(err)
		}
	}

	acts, err := s.Audit.Latest(ctx, 10, time.Time{}, "")
	expect.NoError(t, "Latest", err)
	if len(acts) != 2 {
		t.Fatalf("entries = %+v, want two", acts)
	}
	expect.DeepEqual(t, "result of the open entry", acts[0].Result, store.ResultInterrupted)
	expect.DeepEqual(t, "result of the ended entry", acts[1].Result, store.ResultOK)
	expect.DeepEqual(t, "text of the ended entry", acts[1].Text, "")
	expect.DeepEqual(t, "end of the ended entry", acts[1].Ended, noon.Add(time.Minute))
}

func TestAuditKeepsConcurrentEntries(t *testing.T) {
	s := openStore(t, t.TempDir())
	defer s.Close()
	var wg sync.WaitGroup
	for range 50 {
		wg.Go(func() {
			if _, err := s.Audit.Append(t.Context(), auditEntry("admin@laptop", "pause", noon)); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()

	acts, err := s.Audit.Latest(t.Context(), 100, time.Time{}, "")
	expect.NoError(t, "Latest", err)
	expect.DeepEqual(t, "number of entries", len(acts), 50)
}
