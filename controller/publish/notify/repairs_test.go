package notify

import (
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/problem/problemtest"
	"github.com/homeiac/homelab/test/expect"
)

// incidentLog follows the incidents of a fleet over several observations and runs.
type incidentLog struct {
	notices store.Notices
	now     time.Time
}

func newIncidentLog() *incidentLog {
	return &incidentLog{notices: store.Notices{Open: map[string]store.Incident{}}, now: noon}
}

// observe returns the notifications of an observation, one minute after the last.
func (l *incidentLog) observe(cause func(*fleet), healing ...string) string {
	l.now = l.now.Add(time.Minute)
	f := problemtest.Healthy(l.now)
	f.Began = l.now
	cause(f)
	f.MarkProblemsSeen()

	changes := incidentChanges(l.notices.Open, f.Status, problem.Of(f.Status, l.now), healing, l.now)
	applyChanges(&l.notices, changes, nil, l.now)
	var texts []string
	for _, c := range changes {
		texts = append(texts, c.text)
	}
	return strings.Join(texts, "")
}

// resolveAfter runs steps for a guest, and returns the notification that ends the incident.
func (l *incidentLog) resolveAfter(guest string, steps ...*homelabv1.Step) string {
	for _, s := range steps {
		s.Guest = guest
		applyChanges(&l.notices, repairChanges(l.notices.Open, []*homelabv1.Step{s}), nil, l.now)
	}
	l.observe(func(*fleet) {})
	return l.observe(func(*fleet) {})
}

func stopWorker(f *fleet) {
	f.Crash(4)
	f.Guest(4).StoppedBy = "root@pam"
}

func TestAutomaticRepairIsAnnouncedOnceAndWithoutAdvice(t *testing.T) {
	const announcement = "k3s-4 was stopped in Proxmox by root@pam. homelab is repairing it.\n(critical, guest-stopped)"
	l := newIncidentLog()
	expect.Contains(t, l.observe(stopWorker), "hlctl guests start k3s-4")
	expect.Equal(t, "when the repair begins", l.observe(stopWorker, "k3s-4"), announcement)
	expect.Equal(t, "before the next attempt", l.observe(stopWorker, "k3s-4"), "")

	expect.Contains(t, l.observe(stopWorker), "hlctl guests start k3s-4")
	expect.Equal(t, "after homelab has given up", l.observe(stopWorker), "")
}

func TestRepairOfAnOutageNamesTheServers(t *testing.T) {
	l := newIncidentLog()
	outage := func(f *fleet) {
		f.Crash(1, 2)
		f.Status.Guests = f.Status.GetGuests()[:3]
	}
	got := l.observe(outage, "k3s-1", "k3s-2", "k3s-3")
	expect.Contains(t, got, "Kubernetes is down", "k3s-3 cannot be checked", "homelab is repairing k3s-1 and k3s-2.")
	expect.Absent(t, got, "hlctl")

	expect.Equal(t, "during the run", l.observe(func(f *fleet) { f.Crash(1, 2); f.MarkProblemsSeen(); f.Run(1, 2) }), "")
	got = l.resolveAfter("k3s-1", &homelabv1.Step{Action: homelabv1.Action_ACTION_START})
	expect.Equal(t, "at the end", got, "Kubernetes is up again, after 2 min. k3s-1 was started.")
}

func TestEndOfAnIncidentSaysWhatTheRepairDid(t *testing.T) {
	type steps = []*homelabv1.Step
	start := &homelabv1.Step{Action: homelabv1.Action_ACTION_START}
	create := &homelabv1.Step{Action: homelabv1.Action_ACTION_CREATE}
	destroy := &homelabv1.Step{Action: homelabv1.Action_ACTION_DESTROY}
	retain := &homelabv1.Step{Action: homelabv1.Action_ACTION_DESTROY, Kept: &homelabv1.KeptDisk{}}
	undo := &homelabv1.Step{Action: homelabv1.Action_ACTION_ATTACH, Kept: &homelabv1.KeptDisk{}}

	for _, c := range []struct {
		done steps
		want string
	}{
		{nil, ""},
		{steps{start}, ". It was started."},
		{steps{{Action: homelabv1.Action_ACTION_RESUME}}, ". It was resumed."},
		{steps{{Action: homelabv1.Action_ACTION_RESTART}}, ". It had its k3s restarted."},
		{steps{start, {Action: homelabv1.Action_ACTION_RESET}}, ". It was restarted."},
		{steps{create, start}, ". It has a new system disk."},
		{steps{start, destroy, create}, ". It has a new system disk; the old one was not retained."},
		{steps{retain, create, destroy, create}, ". It has a new system disk; the old one was retained."},
		{steps{retain, create, undo, start}, ". It was started."},
	} {
		l := newIncidentLog()
		l.observe(stopWorker, "k3s-4")
		expect.Equal(t, "notification", l.resolveAfter("k3s-4", c.done...), "Guest k3s-4 is healthy again, after 1 min"+c.want)
	}
}
