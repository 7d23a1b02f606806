package agent

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/lab/guest/apt"
	"github.com/homeiac/homelab/test/expect"
)

// offerUpdates gives a machine of the lab its updates.
func (l *lab) offerUpdates(machine string, m apt.Mirror) {
	l.t.Helper()
	text, err := json.Marshal(m)
	if err != nil {
		l.t.Fatal(err)
	}
	l.write("mirrors/"+machine+".json", text)
}

func (l *lab) inspect(req *agentv1.InspectRequest) *agentv1.InspectResponse {
	l.t.Helper()
	resp, err := l.agents[0].Inspect(l.t.Context(), req)
	if err != nil {
		l.t.Fatal(err)
	}
	return resp
}

// watchPackages reads packages in the background, as the agent does, until the test ends.
func (l *lab) watchPackages() {
	over := make(chan struct{})
	go func() { defer close(over); _ = l.agents[0].updater.Watch(l.t.Context()) }()
	l.t.Cleanup(func() { <-over })
}

func (l *lab) await(what string, done func() bool) {
	l.t.Helper()
	err := step.Emit(func(*homelabv1.Event) {}).Wait(l.t.Context(), step.Condition{
		Timeout: time.Minute, Pause: step.FirstPoll, OnTimeout: errors.New,
		Check: func(context.Context) (bool, string, error) { return done(), "no " + what, nil },
	})
	if err != nil {
		l.t.Fatal(err)
	}
}

func withConfirmedPackages(p *homelabv1.Packages) func(*agentv1.RunRequest) {
	return func(r *agentv1.RunRequest) { r.Step.Packages = p }
}

func onTheHost(r *agentv1.RunRequest) {
	r.Want = nil
	r.Step.Guest = ""
	r.Step.Vmid = 0
}

func mustRefuse(t *testing.T, s *stream, err error, text string) {
	t.Helper()
	expect.ErrorOf(t, "step", err, errdefs.ErrRefused, text)
	expect.None(t, "calls", s.calls())
}

func TestGuestUpdateIsLimitedToPlan(t *testing.T) {
	t.Parallel()
	const download, install = homelabv1.Action_ACTION_DOWNLOAD, homelabv1.Action_ACTION_INSTALL
	l := newLab(t, 1)
	l.watchPackages()
	for _, a := range []homelabv1.Action{fetchStep, createStep, startStep, bootStep} {
		l.mustRun(1, a)
	}
	inspect := func() *homelabv1.Packages {
		return l.inspect(&agentv1.InspectRequest{Guests: []*homelabv1.GuestWant{l.guest(1)}, Refresh: true}).GetGuests()["k3s-1"]
	}
	l.await("packages in a look", func() bool { return fact.IsYes(l.probeGuest(1).GetPackages().GetKnown()) })

	mirror := apt.Mirror{Round: 1, Kinds: []apt.Kind{apt.Plain, apt.Kernel, apt.Removal}}
	l.offerUpdates("k3s-1", mirror)
	plan := inspect()
	want := &homelabv1.Packages{
		Known: fact.Yes(""), Manager: "apt", Updates: 5, Kernel: "6.8.0-89-generic", Removals: []string{"libold1"}, At: plan.GetAt(),
		Names:         []string{"curl", "libnew1", "linux-image-6.8.0-89-generic", "openssl", "tzdata"},
		RunningKernel: "6.8.0-88-generic", Versions: []string{"curl=1.1", "libnew1=1.1", "linux-image-6.8.0-89-generic=1.1", "openssl=1.1", "tzdata=1.1"},
	}
	if diff := cmp.Diff(want, plan, protocmp.Transform()); diff != "" {
		t.Fatalf("packages (-want +got):\n%s", diff)
	}
	seen := l.probeGuest(1).GetPackages()
	if got := seen.GetUpdates(); got != 5 {
		t.Errorf("updates = %v, want 5", got)
	}
	if got := seen.GetNames(); got != nil {
		t.Errorf("names = %v, want none", got)
	}

	mirror.Down = true
	l.offerUpdates("k3s-1", mirror)
	known := inspect().GetKnown()
	if !fact.IsNo(known) {
		t.Errorf("with a repository that is down: known = %v, want no", known)
	}
	expect.Contains(t, known.GetReason(), "repository http://mirror.lab.example/debian fails")
	mirror.Down = false
	mirror.InstallFails = true
	l.offerUpdates("k3s-1", mirror)

	s, err := l.runStep(1, install, withConfirmedPackages(&homelabv1.Packages{}))
	mustRefuse(t, s, err, "would remove libold1")
	plan.LockedBy = "apt (process 812)" // when the plan was made
	s = l.mustRun(1, download, withConfirmedPackages(plan))
	if got, want := s.result.GetText(), "downloaded 5 updates"; got != want {
		t.Errorf("text = %q, want %q", got, want)
	}
	if got := s.calls(); len(got) != 1 {
		t.Errorf("calls = %v, want 1", got)
	}
	if s := l.mustRun(1, download, withConfirmedPackages(plan)); len(s.calls()) != 0 {
		t.Errorf("the second download: %v", s.calls())
	}
	_, err = l.runStep(1, install, withConfirmedPackages(plan))
	if err == nil {
		t.Fatal("an installation that fails: got no error, want one")
	}
	if got, want := err.Error(), "dpkg cannot install curl"; !strings.HasPrefix(got, want) {
		t.Errorf("an installation that fails: error = %q, want the prefix %q", got, want)
	}
	if !inspect().GetUnfinished() {
		t.Error("an installation that fails: inspect unfinished = false, want true")
	}

	mirror.InstallFails = false
	l.offerUpdates("k3s-1", mirror)
	const reason = "kernel 6.8.0-89-generic is installed, but 6.8.0-88-generic is running"
	s = l.mustRun(1, install, withConfirmedPackages(plan))
	if got := s.result.GetLearned().GetRebootNeeded(); got != reason {
		t.Errorf("reboot needed = %v, want %v", got, reason)
	}
	if got := s.calls(); len(got) != 1 {
		t.Errorf("calls = %v, want 1", got)
	}
	seen = l.probeGuest(1).GetPackages()
	if got := seen.GetUpdates(); got != 0 {
		t.Errorf("updates = %v, want 0", got)
	}
	if seen.GetUnfinished() {
		t.Error("unfinished = true, want false")
	}
	if got := seen.GetRebootNeeded(); got != reason {
		t.Errorf("reboot needed = %v, want %v", got, reason)
	}
	s = l.mustRun(1, install, withConfirmedPackages(plan))
	if got := s.result.GetLearned().GetRebootNeeded(); got != reason {
		t.Errorf("again: reboot needed = %v, want %v", got, reason)
	}
	expect.None(t, "again: calls", s.calls())

	for _, a := range []homelabv1.Action{homelabv1.Action_ACTION_STOP, startStep, bootStep} {
		l.mustRun(1, a)
	}
	l.await("packages after the reboot", func() bool {
		seen := l.probeGuest(1).GetPackages()
		if seen.GetRebootNeeded() != "" {
			t.Fatalf("after the reboot, a look has %v", seen)
		}
		return seen != nil
	})
}

func TestHostIsUpdatedAndRebootsOnlyWhenSafe(t *testing.T) {
	t.Parallel()
	const install, reboot = homelabv1.Action_ACTION_HOST_INSTALL, homelabv1.Action_ACTION_REBOOT
	l := newLab(t, 1)
	l.watchPackages()
	observe := func() *homelabv1.Observation {
		resp, err := l.agents[0].Observe(t.Context(), &agentv1.ObserveRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return resp.GetObservation()
	}

	l.await("packages in an observation", func() bool { return fact.IsYes(observe().GetPackages().GetKnown()) })
	first := observe()
	l.offerUpdates("pve1", apt.Mirror{Round: 1, Kinds: []apt.Kind{apt.Release}, Unauthorized: true})
	if diff := cmp.Diff(first.GetPackages(), observe().GetPackages(), protocmp.Transform()); diff != "" {
		t.Errorf("it was read again, although no file has changed: %s", diff)
	}
	l.write("hosts/pve1/root/var/lib/apt/lists/new", nil)
	l.await("update in an observation", func() bool { return observe().GetPackages().GetUpdates() == 1 })

	p := l.inspect(&agentv1.InspectRequest{Host: true, HostPackages: true, Refresh: true}).GetHost().GetPackages()
	if got := p.GetKnown(); !fact.IsNo(got) {
		t.Errorf("with the enterprise repository: known = %v, want no", got)
	}
	expect.Contains(t, p.GetKnown().GetReason(), "enterprise.proxmox.com/debian/pve fails: 401 Unauthorized; it needs a subscription")
	s, err := l.runStep(1, install, onTheHost, withConfirmedPackages(p))
	mustRefuse(t, s, err, "new major release (pve-manager 9.2.11 -> 10.0.1)")

	l.offerUpdates("pve1", apt.Mirror{Round: 1, Kinds: []apt.Kind{apt.Kernel}, DKMSFails: true})
	_, err = l.runStep(1, install, onTheHost)
	expect.ErrorText(t, "without the module", err, "DKMS has not built r8125 for it, so do not reboot this host")
	thisBoot := func(r *agentv1.RunRequest) { r.Step.BootId = first.GetBootId() }
	s, err = l.runStep(1, reboot, onTheHost, thisBoot)
	mustRefuse(t, s, err, "dkms autoinstall -k 6.17.2-2-pve")
	in := l.inspect(&agentv1.InspectRequest{Host: true}).GetHost()
	if got, want := in.GetMissingModules(), []string{"r8125"}; !slices.Equal(got, want) {
		t.Errorf("the inspection: missing modules = %q, want %q", got, want)
	}
	if got := in.GetPackages(); got != nil {
		t.Errorf("the inspection: packages = %v, want none", got)
	}
	if got := in.GetVotes(); got != nil {
		t.Errorf("the inspection: votes = %v, want none", got)
	}

	l.offerUpdates("pve1", apt.Mirror{})
	l.write("hosts/pve1/root/var/lib/ceph/osd/ceph-3/whoami", nil)
	s, err = l.runStep(1, reboot, onTheHost, thisBoot)
	mustRefuse(t, s, err, "the host runs Ceph services (osd.3)")
	if err := os.Remove(filepath.Join(l.dir, "hosts/pve1/root/var/lib/ceph/osd/ceph-3/whoami")); err != nil {
		t.Fatal(err)
	}
	if s := l.mustRun(1, reboot, onTheHost, func(r *agentv1.RunRequest) { r.Step.BootId = "an-earlier-one" }); len(s.calls()) != 0 {
		t.Errorf("after another boot: %v", s.calls())
	}
	if s := l.mustRun(1, reboot, onTheHost, thisBoot); len(s.calls()) != 1 {
		t.Errorf("the reboot: %v", s.calls())
	}
	if s := l.mustRun(1, reboot, onTheHost, thisBoot); len(s.calls()) != 0 {
		t.Errorf("the reboot again: %v", s.calls())
	}
	l.await("shutdown", func() bool { return fact.IsYes(observe().GetShuttingDown()) })
}

func TestAddingAPackageFinishesAnInterruptedInstallation(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	for _, a := range []homelabv1.Action{fetchStep, createStep, startStep, bootStep} {
		l.mustRun(1, a)
	}
	sh, err := l.agents[0].guests.Open(t.Context(), l.guest(1))
	if err != nil {
		t.Fatal(err)
	}
	defer sh.Close()
	if res, err := sh.Run(t.Context(), "mkdir -p /var/lib/dpkg/updates && touch /var/lib/dpkg/updates/0000", nil); err != nil || res.Exit != 0 {
		t.Fatalf("write dpkg's journal: %v %s", err, res.Stderr)
	}

	if err := l.agents[0].updater.AddPackages(t.Context(), l.guest(1), []string{"nfs-common"}, func(*homelabv1.Event) {}); err != nil {
		t.Error(err)
	}
}
