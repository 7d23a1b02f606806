package agent

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	"github.com/homeiac/homelab/agent/guest/guesttest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/test/expect"
)

func TestStopTriesAShutdownBeforeCuttingPower(t *testing.T) {
	for _, tc := range []struct {
		name   string
		force  bool
		state  memorytest.VMState
		absent bool
		mute   bool // SSH does not answer
		agent  bool // the guest agent answers
		hangs  bool
		busy   bool // its k3s does not stop
		stops  []string
		quiet  int // how often k3s was asked to stop
		text   string
	}{
		{name: "well", state: memorytest.Running, stops: []string{"shutdown"}, quiet: 1, text: "shut down VM 201"},
		{name: "k3s does not stop", state: memorytest.Running, busy: true, stops: []string{"shutdown"}, quiet: 1, text: "shut down VM 201"},
		{name: "does not shut down", state: memorytest.Running, hangs: true, stops: []string{"shutdown", "shutdown", "stop"}, quiet: 1, text: "powered off VM 201"},
		{name: "mute", state: memorytest.Running, mute: true, stops: []string{"shutdown"}, text: "shut down VM 201"},
		{name: "mute, but its agent answers", state: memorytest.Running, mute: true, agent: true, stops: []string{"shutdown"}, text: "shut down VM 201"},
		{name: "paused", state: memorytest.Paused, stops: []string{"stop"}, text: "powered off VM 201"},
		{name: "forced", state: memorytest.Running, force: true, stops: []string{"stop"}, text: "powered off VM 201"},
		{name: "stopped", state: memorytest.Stopped, text: "is stopped"},
		{name: "absent", absent: true, text: "there is no VM 201"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := newWorld(t)
			w.addRunningVM()
			w.setState(tc.state)
			w.setGuestAgent(tc.agent)
			if tc.hangs {
				w.setFault(memorytest.IgnoresShutdown)
			}
			if tc.absent {
				w.removeConfig(201)
			}

			in := healthyGuestState()
			var quiet atomic.Int32
			srv := w.startGuestSSH(func(c sshtest.Command) int {
				if script, _ := guesttest.Script(c); script == k3s.GracefulStopScript {
					quiet.Add(1)
					if tc.busy {
						return 1
					}
					return 0
				}
				return in.answer(c)
			})
			if tc.mute {
				srv.Stop()
			}

			req := w.request(stopStep)
			req.Force = tc.force
			s, err := w.runStep(req)
			if err != nil {
				t.Fatalf("stop: %v", err)
			}
			expect.Contains(t, s.result.GetText(), tc.text)
			if got, want := s.result.GetChanged(), len(tc.stops) > 0; got != want {
				t.Errorf("changed = %v, want %v", got, want)
			}
			if !slices.Equal(w.driver.stops, tc.stops) {
				t.Errorf("driver's stops = %v, want %v", w.driver.stops, tc.stops)
			}
			if got := int(quiet.Load()); got != tc.quiet {
				t.Errorf("stops of k3s = %v, want %v", got, tc.quiet)
			}

			warned := slices.ContainsFunc(s.events, func(e *homelabv1.Event) bool {
				return e.GetNote() == "warning" && strings.Contains(e.GetText(), "was powered off without a clean shutdown")
			})
			if warned != slices.Contains(tc.stops, "stop") {
				t.Errorf("warned of a cut: %t", warned)
			}

			w.driver.stops = nil
			s, err = w.runStep(req)
			if err != nil {
				t.Fatalf("again: %v", err)
			}
			if s.result.GetChanged() {
				t.Error("again: changed = true, want false")
			}
			expect.None(t, "again: driver's stops", w.driver.stops)
		})
	}
}

func TestStopOfAMoveNeverCutsPower(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	w.setFault(memorytest.IgnoresShutdown)
	w.startGuestSSH(healthyGuestState().answer)
	req := w.request(stopStep)
	req.Step.Target = "pve2"

	_, err := w.runStep(req)
	expect.Contains(t, fmt.Sprint(err), "does not move", "hlctl guests stop")
	expect.Absent(t, strings.Join(w.driver.stops, " "), "stop")
}

func TestShutdownUsesProxmoxTimeout(t *testing.T) {
	for _, tc := range []struct {
		said string // the guest's output when it is asked to stop k3s
		down int32
		want time.Duration
	}{
		{"", 0, 3 * time.Minute},
		{"", 480, 8 * time.Minute},
		{"kubelet\n", 0, 3 * time.Minute},
		{"kubelet\n", 30, 3 * time.Minute},
		{"kubelet\n", 300, 5 * time.Minute},
		{"kubelet\n", 900, 15 * time.Minute},
	} {
		w := newWorld(t)
		w.addRunningVM()
		w.setVM(201, "startup", fmt.Sprint("down=", tc.down))
		w.startGuestSSH(func(c sshtest.Command) int {
			if script, _ := guesttest.Script(c); script != k3s.GracefulStopScript {
				return healthyGuestState().answer(c)
			}
			_, _ = io.WriteString(c.Stdout, tc.said)
			return 0
		})

		w.mustRun(stopStep)
		if got := w.driver.stopTimeout.Round(time.Minute); got != tc.want {
			t.Errorf("%+v: time limit = %v, want %v", tc, got, tc.want)
		}
	}
}

func TestVMWithUnknownPowerIsNotStopped(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	w.setFault(memorytest.ProcessUnknown)
	_, err := w.runStep(w.request(stopStep))
	if !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("stop: got %v, want ErrUnavailable", err)
	}
	expect.None(t, "driver's stops", w.driver.stops)

	req := w.request(stopStep)
	req.Force = true
	_, err = w.runStep(req)
	if !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("forced, and nobody knows whether it has a process: got %v, want ErrUnavailable", err)
	}
	expect.None(t, "forced, and nobody knows whether it has a process: driver's stops", w.driver.stops)
}

func TestResetAndResume(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	s := w.mustRun(resetStep)
	if got, want := s.calls(), []string{"qm reset"}; !slices.Equal(got, want) {
		t.Errorf("calls = %q, want %q", got, want)
	}
	if !s.result.GetChanged() {
		t.Error("changed = false, want true")
	}
	s = w.mustRun(resumeStep)
	if s.result.GetChanged() {
		t.Error("one that runs: changed = true, want false")
	}
	expect.None(t, "one that runs: calls", s.calls())

	w.setState(memorytest.Paused)
	s = w.mustRun(resumeStep)
	if got, want := s.calls(), []string{"qm resume"}; !slices.Equal(got, want) {
		t.Errorf("calls = %q, want %q", got, want)
	}
	if !s.result.GetChanged() {
		t.Error("changed = false, want true")
	}

	w.setState(memorytest.Paused)
	s = w.mustRun(resetStep)
	if got, want := s.calls(), []string{"qm reset", "qm resume"}; !slices.Equal(got, want) {
		t.Errorf("one that crashed: calls = %q, want %q", got, want)
	}
	if got := w.vm(201).GetPower(); got != homelabv1.Power_POWER_RUNNING {
		t.Errorf("one that crashed: VMs[201] power = %v, want running", got)
	}

	w.setState(memorytest.Stopped)
	for _, a := range []homelabv1.Action{resetStep, resumeStep} {
		s, err := w.runStep(w.request(a))
		if !errors.Is(err, errdefs.ErrRefused) {
			t.Errorf("%s of a stopped VM: got %v, want ErrRefused", a, err)
		}
		if got := s.calls(); len(got) != 0 {
			t.Errorf("%s of a stopped VM: calls = %v, want none", a, got)
		}
	}

	w.removeConfig(201)
	for _, a := range []homelabv1.Action{resetStep, resumeStep} {
		if _, err := w.runStep(w.request(a)); !errors.Is(err, errdefs.ErrNotFound) {
			t.Errorf("%s of no VM: %v", a, err)
		}
	}
}

func TestSoakFailsWhenGuestBecomesUnhealthy(t *testing.T) {
	soak := homelabv1.Action_ACTION_SOAK
	w := newWorld(t)
	w.svc.cluster.SoakGrace = 200 * time.Millisecond
	g := newK3sGuest(t, w)
	g.unit = "active"
	g.version = release
	g.data = true
	g.node = "True"
	g.nodeVers = "v1.34.0+k3s1" // a node whose upgrade is pending is healthy too

	req := w.joinRequest(soak)
	req.Token = nil
	req.Soak = durationpb.New(300 * time.Millisecond)
	s, err := w.runStep(req)
	if err != nil {
		t.Fatalf("soak: %v", err)
	}
	if s.result.GetChanged() {
		t.Fatal("changed = true, want false")
	}
	if got := s.calls(); len(got) != 0 {
		t.Fatalf("calls = %v, want none", got)
	}
	if got, want := s.result.GetText(), "stayed healthy for 300ms"; !strings.Contains(got, want) {
		t.Fatalf("text = %q, want it to contain %q", got, want)
	}

	for _, tc := range []struct {
		name, want   string
		mutate, back func()
	}{
		{
			name:   "its Node is not Ready",
			want:   "the guest did not stay healthy: the node is not Ready: KubeletNotReady",
			mutate: func() { g.node = "False" }, back: func() { g.node = "True" },
		},
		{
			name: "k3s waits for its next start", want: "the guest did not stay healthy, because k3s exited: ",
			mutate: func() { g.unit = "activating" }, back: func() { g.unit = "active" },
		},
		{name: "its etcd cannot be asked", want: "etcd's", mutate: func() { g.pki = nil }, back: nil},
	} {
		g.mu.Lock()
		kept := g.pki
		tc.mutate()
		g.mu.Unlock()

		req.Soak = durationpb.New(time.Hour)
		_, err := w.runStep(req)
		expect.ErrorOf(t, tc.name, err, errdefs.ErrRefused, tc.want)

		g.mu.Lock()
		g.pki = kept
		if tc.back != nil {
			tc.back()
		}
		g.mu.Unlock()
	}

	w.setState(memorytest.Stopped)
	_, err = w.runStep(req)
	expect.ErrorOf(t, "stopped", err, errdefs.ErrRefused, "VM 201 is stopped")

	w.setUUID("other")
	_, err = w.runStep(req)
	expect.ErrorOf(t, "another VM", err, errdefs.ErrRefused, "is not guest k3s-1")
}

func TestSoakOutlastsUnreachableAPI(t *testing.T) {
	w := newWorld(t)
	w.svc.cluster.SoakGrace = 0
	g := newK3sGuest(t, w)
	g.unit = "active"
	g.version = release
	g.data = true
	g.node = "True"
	g.nodeVers = release
	g.unansweredCalls = 2
	if _, err := w.runStep(w.joinRequest(homelabv1.Action_ACTION_SOAK)); err != nil {
		t.Fatal(err)
	}
}

func TestSoakWithoutK3sRequiresReachableGuest(t *testing.T) {
	w := newWorld(t)
	w.svc.cluster.SoakGrace = 200 * time.Millisecond
	w.addRunningVM()
	in := healthyGuestState()
	srv := w.startGuestSSH(func(c sshtest.Command) int {
		if script, _ := guesttest.Script(c); script == ":" {
			return 0
		}
		return in.answer(c)
	})

	req := w.request(homelabv1.Action_ACTION_SOAK)
	req.Soak = durationpb.New(200 * time.Millisecond)
	if _, err := w.runStep(req); err != nil {
		t.Fatal(err)
	}

	srv.Stop()
	_, err := w.runStep(req)
	expect.ErrorOf(t, "mute", err, errdefs.ErrRefused, "refused")
}

// unitsGuest is a fake guest with a running or stopped k3s. It answers UnitsScript and the probe.
type unitsGuest struct {
	*k3sGuest
	enabled, pass, uninstall bool
	volumes                  string // of pods, in local-path storage
}

func (g *unitsGuest) answer(c sshtest.Command) int {
	script, _ := guesttest.Script(c)
	g.mu.Lock()
	switch {
	case script == k3s.UnitsScript:
		var s guesttest.Sections
		state := g.unit
		enabled := "disabled"
		if state == "" {
			state = "inactive"
		}
		if g.enabled {
			enabled = "enabled"
		}
		s.Add("active-server", state, "0")
		s.Add("enabled-server", enabled, "0")
		s.Add("active-agent", "inactive", "3")
		s.Add("enabled-agent", "", "1")
		_, _ = c.Stdout.Write(s.Bytes())
		g.mu.Unlock()
		return 0
	case script == k3s.LocalVolumesScript:
		_, _ = io.WriteString(c.Stdout, g.volumes)
		g.mu.Unlock()
		return 0
	case strings.HasPrefix(script, "rm -f "+markerPath):
		delete(g.files, markerPath)
		g.mu.Unlock()
		return 0
	case script == k3s.ProbeScript:
		var b strings.Builder
		g.probe(&b)
		text := b.String()
		for file, there := range map[string]bool{k3s.NodePass: g.pass, k3s.Server.UninstallPath(): g.uninstall} {
			if there {
				text = strings.Replace(text, "ls: cannot access '"+file+"': No such file or directory", file, 1)
			}
		}
		_, _ = io.WriteString(c.Stdout, text)
		g.mu.Unlock()
		return 0
	case strings.Contains(script, "section uninstall"):
		g.uninstall = false
		g.enabled = false
		g.mu.Unlock()
		g.k3sGuest.answer(c)
		return 0
	case strings.Contains(script, "section stop"):
		g.enabled = false
	}

	g.mu.Unlock()
	return g.k3sGuest.answer(c)
}

func newUnitsGuest(t *testing.T, in *k3sGuest) *unitsGuest {
	t.Helper()
	g := &unitsGuest{k3sGuest: in}
	g.srv.Lock()
	defer g.srv.Unlock()
	g.srv.Run = g.answer
	return g
}

func TestHaltStopsAndDisablesOnce(t *testing.T) {
	w := newWorld(t)
	g := newUnitsGuest(t, newBareGuest(t, w))
	halt := homelabv1.Action_ACTION_HALT
	s := w.mustRun(halt)
	if s.result.GetChanged() {
		t.Error("without k3s: changed = true, want false")
	}
	expect.None(t, "without k3s: calls", s.calls())

	g.unit = "active"
	g.enabled = true
	s = w.mustRun(halt)
	if !s.result.GetChanged() {
		t.Error("changed = false, want true")
	}
	if got, want := s.calls(), []string{"guest stop"}; !slices.Equal(got, want) {
		t.Errorf("calls = %q, want %q", got, want)
	}
	if g.unit != "inactive" {
		t.Errorf("unit = %q, want inactive", g.unit)
	}
	if g.enabled {
		t.Error("enabled = true, want false")
	}
	s = w.mustRun(halt)
	if s.result.GetChanged() {
		t.Error("again: changed = true, want false")
	}
	expect.None(t, "again: calls", s.calls())

	g.enabled = true // stopped, but it would start with the guest
	s = w.mustRun(halt)
	if !s.result.GetChanged() {
		t.Error("enabled: changed = false, want true")
	}
	if g.enabled {
		t.Error("enabled = true, want false")
	}
}

func TestCleanRemovesK3sUnlessItRuns(t *testing.T) {
	w := newWorld(t)
	g := newUnitsGuest(t, newBareGuest(t, w))
	clean := homelabv1.Action_ACTION_CLEAN
	s := w.mustRun(clean)
	if s.result.GetChanged() {
		t.Error("without k3s: changed = true, want false")
	}
	expect.None(t, "without k3s: calls", s.calls())

	g.unit = "active"
	g.version = release
	g.data = true
	g.pass = true
	g.uninstall = true
	g.enabled = true
	g.files[markerPath] = "x"
	s, err := w.runStep(w.request(clean))
	expect.ErrorOf(t, "one that runs", err, errdefs.ErrRefused, "k3s is active or enabled")
	expect.None(t, "one that runs: calls", s.calls())
	if !g.data {
		t.Error("one that runs: data = false, want true")
	}

	g.unit = "inactive"
	g.enabled = false
	s = w.mustRun(clean)
	if !s.result.GetChanged() {
		t.Error("changed = false, want true")
	}
	if g.data {
		t.Error("data = true, want false")
	}
	if g.files[markerPath] != "" {
		t.Errorf("marker file = %q, want none", g.files[markerPath])
	}
	if s := w.mustRun(clean); s.result.GetChanged() {
		t.Errorf("a password alone: %v", s.result)
	}

	g.data = true
	s, err = w.runStep(w.request(clean))
	expect.ErrorOf(t, "data without an uninstall script", err, errdefs.ErrRefused, "no uninstall script")
	expect.None(t, "data without an uninstall script: calls", s.calls())
}

// The leftovers are removed only if no data is lost.
func TestLeftoversOfAnOlderK3sAreRemovedBeforeAJoin(t *testing.T) {
	w := newWorld(t)
	g := newUnitsGuest(t, newK3sGuest(t, w))
	g.unit = "failed"
	g.version = "v1.20.0+k3s1"
	g.uninstall = true

	for name, modify := range map[string]func(bool){
		"a pod's volume": func(on bool) {
			g.volumes = ""
			if on {
				g.volumes = "pvc-1\n"
			}
		},
		"a server's data":     func(on bool) { g.data = on },
		"a unit that starts":  func(on bool) { g.unit = map[bool]string{true: "activating", false: "failed"}[on] },
		"no uninstall script": func(on bool) { g.uninstall = !on },
		"a member that was ours": func(on bool) {
			g.files[markerPath] = map[bool]string{true: w.want().GetIdentity().GetMark() + " agent member", false: ""}[on]
		},
		"a member of ours, stopped": func(on bool) {
			g.files[markerPath] = map[bool]string{true: w.want().GetIdentity().GetMark() + " agent", false: ""}[on]
		},
	} {
		modify(true)
		s, err := w.runStep(w.joinRequest(joinStep))
		expect.ErrorOf(t, name, err, errdefs.ErrRefused, "remove it first")
		if len(g.scripts) != 0 {
			t.Errorf("%s: scripts = %v, want none", name, g.scripts)
		}
		if got := s.calls(); len(got) != 0 {
			t.Errorf("%s: calls = %v, want none", name, got)
		}
		modify(false)
	}

	_, err := w.runStep(w.joinRequest(joinStep))
	if err != nil {
		t.Fatalf("join: %v", err)
	}
	if len(g.scripts) < 2 {
		t.Fatalf("scripts = %v, want at least 2 of them", g.scripts)
	}
	if g.scripts[0] != "clean" {
		t.Errorf("scripts[0] = %q, want clean", g.scripts[0])
	}
	if !slices.Contains(g.scripts, "install") {
		t.Errorf("scripts = %q, want it to contain install", g.scripts)
	}
}
