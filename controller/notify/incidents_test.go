package notify

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

var noon = time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)

func host(name string, state homelabv1.HostState, ago time.Duration) *homelabv1.HostStatus {
	return &homelabv1.HostStatus{Name: name, State: state, Since: timestamppb.New(noon.Add(-ago)), Reason: "nothing answers at 192.0.2.12:8400"}
}

func guest(name string, health controllerv1.Health) *controllerv1.GuestStatus {
	return &controllerv1.GuestStatus{Name: name, Host: "pve2", Health: health, Reason: "stopped: crashed, or shut down from inside the VM\nthe log of its console: password is hunter2"}
}

func cluster(truth homelabv1.Truth, voters, mayFail int32) *controllerv1.ClusterStatus {
	return &controllerv1.ClusterStatus{Etcd: &homelabv1.Fact{Truth: truth}, Voters: voters, MayFail: mayFail}
}

func TestWhichIncidentsBeginAndEnd(t *testing.T) {
	const (
		silent, online, gone = homelabv1.HostState_HOST_STATE_SILENT, homelabv1.HostState_HOST_STATE_ONLINE, homelabv1.HostState_HOST_STATE_AGENT_GONE
		unwell, healthy      = controllerv1.Health_HEALTH_UNWELL, controllerv1.Health_HEALTH_HEALTHY
		yes, no, unknown     = homelabv1.Truth_TRUTH_YES, homelabv1.Truth_TRUTH_NO, homelabv1.Truth_TRUTH_UNKNOWN
	)
	status := func(parts ...any) *controllerv1.StatusResponse {
		s := new(controllerv1.StatusResponse)
		for _, p := range parts {
			switch p := p.(type) {
			case *homelabv1.HostStatus:
				s.Hosts = append(s.Hosts, p)
			case *controllerv1.GuestStatus:
				s.Guests = append(s.Guests, p)
			case *controllerv1.ClusterStatus:
				s.Cluster = p
			case *controllerv1.CertificateStatus:
				s.Ending = append(s.Ending, p)
			}
		}
		return s
	}
	drained := host("pve2", silent, time.Hour)
	drained.Drained = &homelabv1.HostDrain{Host: "pve2"}
	ending := &controllerv1.CertificateStatus{Role: "admin", Name: "anna", NotAfter: timestamppb.New(noon.Add(72 * time.Hour))}
	for _, c := range []struct {
		name string
		open []string
		now  *controllerv1.StatusResponse
		busy string
		want []string // + begins, - ends, ~ changes and is not told
	}{
		{"all is well", nil, status(host("pve2", online, 0), guest("k3s-2", healthy), cluster(yes, 3, 1)), "", nil},
		{"a host is silent", nil, status(host("pve2", silent, 2*time.Minute)), "", []string{"+host pve2"}},
		{"for a moment only", nil, status(host("pve2", gone, 5*time.Second)), "", nil},
		{"it still is", []string{"host pve2"}, status(host("pve2", silent, time.Hour)), "", nil},
		{"it is back", []string{"host pve2"}, status(host("pve2", online, 0)), "", []string{"~host pve2"}},
		{"for a while", []string{"host pve2 well"}, status(host("pve2", online, 0)), "", []string{"-host pve2"}},
		{"and gone again", []string{"host pve2 well"}, status(host("pve2", silent, time.Hour)), "", []string{"~host pve2"}},
		{"somebody works on it", nil, status(drained), "", nil},
		{"not known since a restart", []string{"host pve2"}, status(host("pve2", homelabv1.HostState_HOST_STATE_UNKNOWN, 0)), "", nil},
		{"a guest is unhealthy", nil, status(guest("k3s-2", unwell)), "", []string{"+guest k3s-2"}},
		{"while a run works on it", nil, status(guest("k3s-2", unwell)), "k3s-2", nil},
		{"it boots", []string{"guest k3s-2"}, status(guest("k3s-2", controllerv1.Health_HEALTH_BOOTING)), "", nil},
		{"it is well again", []string{"guest k3s-2 well"}, status(guest("k3s-2", healthy)), "", []string{"-guest k3s-2"}},
		{"it was taken out of the Spec", []string{"guest k3s-2"}, status(), "", []string{"-guest k3s-2"}},
		{"the quorum is lost, the first to be told", nil, status(guest("k3s-2", unwell), cluster(no, 0, 0)), "", []string{"+quorum", "+guest k3s-2"}},
		{"too few are healthy", nil, status(cluster(yes, 3, -1)), "", []string{"+quorum"}},
		{"nobody can tell", []string{"quorum"}, status(cluster(unknown, 0, 0)), "", nil},
		{"there is a quorum again", []string{"quorum well"}, status(cluster(yes, 3, 0)), "", []string{"-quorum"}},
		{"a certificate expires", nil, status(ending), "", []string{"+certificate admin@anna"}},
		{"it was renewed", []string{"certificate admin@anna"}, status(), "", []string{"-certificate admin@anna"}},
		{"a look says nothing of runs", []string{"runs"}, status(), "", nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			open := make(map[string]store.Incident)
			for _, key := range c.open {
				key, long := strings.CutSuffix(key, " well") // for long enough
				inc := store.Incident{Since: noon.Add(-time.Hour - settle)}
				if long {
					inc.Resolved = noon.Add(-settle)
				}
				open[key] = inc
			}
			var got []string
			for _, ch := range compare(open, subjects(c.now, func(name string) bool { return name == c.busy }, noon), true, noon) {
				sign := "+"
				switch {
				case ch.text == "":
					sign = "~"
				case ch.ends:
					sign = "-"
					if !strings.HasSuffix(ch.text, ", after 1 h") {
						t.Errorf("how long it was is not told: %q", ch.text)
					}
				}
				got = append(got, sign+ch.key)
				if strings.Contains(ch.text, "hunter2") {
					t.Errorf("%s: %q", ch.key, ch.text)
				}
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestAFailedRunIsOverWithTheNextGoodOne(t *testing.T) {
	run := func(state string, failed int32) []subject {
		return []subject{runSubject(&controllerv1.RunRecord{Run: 7, By: "admin@anna", State: state, Summary: &homelabv1.Summary{Done: 2, Failed: failed}})}
	}
	open := map[string]store.Incident{"guest k3s-2": {Since: noon}}
	begins := compare(open, run(store.StatePartial, 1), false, noon)
	if len(begins) != 1 || begins[0].ends || begins[0].text != "Run 7 by admin@anna failed: 2 done, 1 failed, 0 skipped.\nSee: hlctl runs show 7" {
		t.Fatalf("%+v", begins)
	}
	open[runs] = store.Incident{Since: noon}
	if got := compare(nil, run(store.StateFailed, 0), false, noon); len(got) != 0 {
		t.Errorf("a run that never began its plan: %+v", got)
	}
	for _, c := range []struct {
		state  string
		failed int32
		ends   bool
	}{{store.StateFailed, 0, false}, {store.StateInterrupted, 0, false}, {store.StatePartial, 0, true}, {store.StateDone, 0, true}} {
		if got := compare(open, run(c.state, c.failed), false, noon); len(got) == 1 != c.ends {
			t.Errorf("%s: %+v", c.state, got)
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
		if err != nil || q.contains(at) != c.quiet {
			t.Errorf("%q at %s: %v, %v", c.text, c.at, q.contains(at), err)
		}
	}
	for _, text := range []string{"22:00", "22-7", "25:00-07:00", "07:00-07:00", "at night"} {
		if _, err := parseQuiet(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
