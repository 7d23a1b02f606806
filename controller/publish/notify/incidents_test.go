package notify

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/problem/problemtest"
)

var noon = time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)

type fleet = problemtest.Fleet

func TestIncidentChanges(t *testing.T) {
	long := noon.Add(-time.Hour - resolveDelay)
	lasting := store.Incident{Since: long}
	over := store.Incident{Since: long, Resolved: noon.Add(-resolveDelay)}
	storage := store.Incident{Since: long, Warning: true, Title: "Storage local on pve4 is nearly full", HiddenBy: []string{"host pve4"}}
	freed := storage
	freed.Resolved = over.Resolved
	type open = map[string]store.Incident

	for _, c := range []struct {
		name  string
		open  open
		cause func(*fleet)
		want  []string // + is announced, - ends, ~ changes silently
	}{
		{name: "all is well", open: nil, cause: func(*fleet) {}, want: nil},
		{name: "a host is silent, with its guest", open: nil, cause: func(f *fleet) { f.PowerOffHosts(2) }, want: []string{"+host pve2"}},
		{
			name: "for a moment only", open: nil,
			cause: func(f *fleet) { f.Began = noon.Add(-5 * time.Second); f.PowerOffHosts(2) }, want: nil,
		},
		{name: "it still is", open: open{"host pve2": lasting}, cause: func(f *fleet) { f.PowerOffHosts(2) }, want: nil},
		{name: "it is back", open: open{"host pve2": lasting}, cause: func(*fleet) {}, want: []string{"~host pve2"}},
		{name: "for a while", open: open{"host pve2": over}, cause: func(*fleet) {}, want: []string{"-Host pve2 is back, after 1 h"}},
		{name: "and gone again", open: open{"host pve2": over}, cause: func(f *fleet) { f.PowerOffHosts(2) }, want: []string{"~host pve2"}},
		{name: "somebody works on it", open: nil, cause: func(f *fleet) { f.Drain(2) }, want: nil},
		{name: "a guest crashed", open: nil, cause: func(f *fleet) { f.Crash(2) }, want: []string{"+guest k3s-2"}},
		{name: "a run stopped it", open: nil, cause: func(f *fleet) { f.Run(2); f.Crash(2) }, want: nil},
		{
			name: "a repair has not ended its incident yet", open: open{"guest k3s-2": lasting},
			cause: func(f *fleet) { f.Crash(2); f.Run(2) }, want: nil,
		},
		{
			name: "then its VM is deleted",
			open: open{"guest k3s-4": {Since: long, Kinds: []string{"guest-stopped"}}},
			cause: func(f *fleet) {
				f.Crash(4)
				f.Guest(4).Power = homelabv1.Power_POWER_ABSENT
			},
			want: []string{"+guest k3s-4"},
		},
		{
			name:  "it is stopped again",
			open:  open{"guest k3s-4": {Since: long, Kinds: []string{"guest-stopped", "guest-absent"}}},
			cause: func(f *fleet) { f.Crash(4) }, want: nil,
		},
		{
			name:  "its repair is no news",
			open:  open{"guest k3s-4": {Since: long, Kinds: []string{"guest-stopped"}}},
			cause: func(f *fleet) { f.Crash(4); f.MarkProblemsSeen(); f.Run(4) }, want: nil,
		},
		{
			name: "it is well again", open: open{"guest k3s-2": over}, cause: func(*fleet) {},
			want: []string{"-Guest k3s-2 is healthy again, after 1 h"},
		},
		{
			name: "it left the Spec", open: open{"guest db": over}, cause: func(*fleet) {},
			want: []string{"-Guest db is not in the Spec any more, after 1 h"},
		},
		{
			name: "two VMs are gone", open: nil,
			cause: func(f *fleet) {
				f.Crash(4, 5)
				f.Guest(4).Power = homelabv1.Power_POWER_ABSENT
				f.Guest(5).Power = homelabv1.Power_POWER_ABSENT
			},
			want: []string{"+guest k3s-4", "+guest k3s-5"},
		},
		{name: "the quorum is lost", open: nil, cause: func(f *fleet) { f.Crash(1, 2) }, want: []string{"+quorum"}},
		{name: "nobody can tell any more", open: open{"quorum": lasting}, cause: (*fleet).MakeClusterUnreachable, want: nil},
		{
			name: "the quorum is back, but not both servers", open: open{"quorum": over},
			cause: func(f *fleet) { f.Crash(2) },
			want:  []string{"+guest k3s-2", "-Kubernetes is up again, after 1 h"},
		},
		{
			name: "a warning waits", open: nil,
			cause: func(f *fleet) {
				f.Began = noon.Add(-time.Minute)
				f.Storage(4).FreeBytes = 5 << 30
			},
			want: nil,
		},
		{
			name: "it is announced once", open: open{"storage pve4/local": storage},
			cause: func(f *fleet) { f.Storage(4).FreeBytes = 5 << 30 }, want: nil,
		},
		{
			name: "and again when it gets worse", open: open{"storage pve4/local": storage},
			cause: func(f *fleet) { f.Storage(4).FreeBytes = 0 }, want: []string{"+storage pve4/local"},
		},
		{
			name: "a silent host hides it", open: open{"storage pve4/local": storage, "host pve4": lasting},
			cause: func(f *fleet) { f.PowerOffHosts(4) }, want: nil,
		},
		{
			name: "space was freed", open: open{"storage pve4/local": freed}, cause: func(*fleet) {},
			want: []string{"-Resolved: Storage local on pve4 is nearly full, after 1 h"},
		},
		{
			name: "a certificate was renewed", open: open{"certificate admin@laptop": over},
			cause: func(*fleet) {}, want: []string{"-The certificate of admin@laptop was renewed, after 1 h"},
		},
		{name: "a look says nothing of runs", open: open{failedRunsKey: lasting}, cause: func(*fleet) {}, want: nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := problemtest.Healthy(noon)
			c.cause(f)
			f.MarkProblemsSeen()

			var got []string
			for _, ch := range incidentChanges(c.open, f.Status, problem.Of(f.Status, noon), nil, noon) {
				switch {
				case ch.ends:
					got = append(got, "-"+ch.text)
				case ch.text == "":
					got = append(got, "~"+ch.key)
				default:
					got = append(got, "+"+ch.key)
				}
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Errorf("changes (-want +got):\n%s", diff)
			}
		})
	}
}

func TestFailedRunIsResolvedByNextSuccess(t *testing.T) {
	run := func(state string, failed int32) *controllerv1.RunRecord {
		return &controllerv1.RunRecord{Run: 7, By: "admin@laptop", State: state, Summary: &homelabv1.Summary{Done: 2, Failed: failed}}
	}
	open := map[string]store.Incident{"guest k3s-2": {Since: noon}}
	begins := incidentChangesAfterRun(open, run(store.StatePartial, 1), noon)
	if len(begins) != 1 {
		t.Fatalf("begins = %v, want one", begins)
	}
	if begins[0].ends {
		t.Fatal("begins[0].ends = true, want false")
	}
	if want := "Run 7 by admin@laptop failed: 2 done, 1 failed, 0 skipped.\nSee: hlctl runs show 7"; begins[0].text != want {
		t.Fatalf("begins[0].text = %q, want %q", begins[0].text, want)
	}

	open[failedRunsKey] = store.Incident{Since: noon}
	if got := incidentChangesAfterRun(nil, run(store.StateFailed, 0), noon); len(got) != 0 {
		t.Errorf("a run that never began its plan: %+v", got)
	}

	for _, state := range []string{store.StatePartial, store.StateFailed} {
		refused := &controllerv1.RunRecord{State: state, Summary: &homelabv1.Summary{Refused: 1}}
		if got := append(incidentChangesAfterRun(nil, refused, noon), incidentChangesAfterRun(open, refused, noon)...); len(got) != 0 {
			t.Errorf("a command that was refused: %+v", got)
		}
	}
	if got := incidentChangesAfterRun(nil, &controllerv1.RunRecord{State: store.StateFailed, GoalId: "g", Summary: &homelabv1.Summary{Refused: 1}}, noon); len(got) != 1 {
		t.Errorf("the second part of a goal was refused: %+v", got)
	}

	for _, c := range []struct {
		state  string
		failed int32
		ends   bool
	}{{store.StateFailed, 1, false}, {store.StateInterrupted, 0, false}, {store.StatePartial, 1, false}, {store.StatePartial, 0, true}, {store.StateDone, 0, true}} {
		if got := incidentChangesAfterRun(open, run(c.state, c.failed), noon); len(got) == 1 != c.ends {
			t.Errorf("after a %s run: changes = %+v, want the incident ended: %t", c.state, got, c.ends)
		}
	}
}

func TestQuietHours(t *testing.T) {
	for _, c := range []struct {
		text, at string
		quiet    bool
	}{
		{"22:00-07:00", "21:59", false}, {"22:00-07:00", "22:00", true}, {"22:00-07:00", "03:00", true}, {"22:00-07:00", "07:00", false},
		{"13:00-15:00", "14:59", true}, {"13:00-15:00", "15:00", false}, {"13:00-15:00", "03:00", false}, {"", "03:00", false},
	} {
		q, err := parseQuiet(c.text)
		at, _ := time.Parse("15:04", c.at)
		if err != nil {
			t.Fatalf("%q at %s: parseQuiet: %v", c.text, c.at, err)
		}
		if got := q.contains(at); got != c.quiet {
			t.Errorf("%q at %s: quiet = %v, want %v", c.text, c.at, got, c.quiet)
		}
	}

	for _, text := range []string{"22:00", "22-7", "25:00-07:00", "07:00-07:00", "at night"} {
		if _, err := parseQuiet(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
