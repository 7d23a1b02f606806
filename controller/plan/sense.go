package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/block"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// Signal is one observation about a guest's health.
type Signal string

// The signals, by what they may lead to (rule 6).
const (
	// One current observation is enough.
	SignalStopped       Signal = "stopped"
	SignalPaused        Signal = "paused"
	SignalIOError       Signal = "io-error"
	SignalInternalError Signal = "internal-error"
	SignalPanicked      Signal = "guest-panicked"
	// It must last for timeouts.unwellAfter.
	SignalSilent Signal = "silent" // guest agent and SSH mute, on a host that answers
	// They must last for timeouts.join, with the k3s API answering.
	SignalK3sDown  Signal = "k3s-not-running"
	SignalNotReady Signal = "node-not-ready"
	// Shown, and never a reason to destroy.
	SignalSSHRefused   Signal = "ssh-refused"
	SignalWrongMachine Signal = "wrong-machine"
	SignalCloudInit    Signal = "cloud-init-failed"
	SignalWrongAddress Signal = "wrong-address"
	SignalMember       Signal = "membership" // not a member, or its member is not well
	SignalHalfBuilt    Signal = "half-built"
	// SignalWell is a good one: the guest was seen booted.
	SignalWell Signal = "well"
	// SignalVolumes says nothing about health. Its text lists the claims (namespace/name) whose
	// volumes exist on this guest only.
	SignalVolumes Signal = "volumes"
)

// Sighting is a signal that was there in every observation from Since to Last. Text describes it for
// people.
type Sighting struct {
	Signal Signal    `json:"signal"`
	Since  time.Time `json:"since"`
	Last   time.Time `json:"last"`
	Text   string    `json:"text"`
	UUID   string    `json:"uuid"` // of the VM: another VM begins again
}

// History holds the last sighting of each signal of one guest. SignalWell stays when others appear:
// its Last is when the guest was last seen healthy.
type History []Sighting

// of gives the sighting of a signal of the VM with that uuid; ok is false when
// there is none.
func (h History) of(s Signal, uuid string) (Sighting, bool) {
	i := slices.IndexFunc(h, func(x Sighting) bool { return x.Signal == s && x.UUID == uuid })
	if i < 0 {
		return Sighting{}, false
	}
	return h[i], true
}

// maxGap is the longest time between two observations for a signal to count as lasting.
const maxGap = 90 * time.Second

// Track adds the current observation to the histories of the Spec's guests. A signal that could not be
// checked keeps its sighting. After a gap longer than maxGap it starts again.
func Track(want Want, seen Seen, now time.Time) map[string]History {
	m := newModel(want, seen, now)
	all := map[string]History{}
	for _, g := range m.guests {
		if h := m.track(g); len(h) > 0 {
			all[g.name] = h
		}
	}
	return all
}

func (m *model) track(g *guestView) History {
	old := m.want.History[g.name]
	if g.vm == nil {
		if g.situation == Unseen || g.situation == InFlight {
			return slices.Clone(old)
		}
		return nil
	}
	uuid := g.vm.GetUuid()
	now, blind := m.sense(g)
	var next History
	for _, s := range now {
		if s.Signal == SignalSilent && (g.vm.GetLock() != "" || len(g.vm.GetTasks()) > 0) {
			continue // a backup freezes it: that is no silence of its own
		}
		s.UUID, s.Last = uuid, m.now
		if s.Since.IsZero() {
			s.Since = m.now
		}
		if was, ok := old.of(s.Signal, uuid); ok && m.now.Sub(was.Last) <= maxGap {
			s.Since = was.Since
		}
		next = append(next, s)
	}
	for _, was := range old {
		if was.UUID != uuid {
			continue
		}
		if _, still := next.of(was.Signal, uuid); !still && (was.Signal == SignalWell || slices.Contains(blind, was.Signal)) {
			next = append(next, was)
		}
	}
	if s, ok := m.volumes(g); ok {
		if was, known := old.of(SignalVolumes, uuid); known && was.Text == s.Text {
			s.Since = was.Since
		}
		next = append(next, s)
	}
	return next
}

// since is since when a signal has been seen without a break.
func (m *model) since(g *guestView, s Sighting) time.Time {
	if was, ok := m.want.History[g.name].of(s.Signal, g.vm.GetUuid()); ok && m.now.Sub(was.Last) <= maxGap {
		return was.Since
	}
	if !s.Since.IsZero() {
		return s.Since
	}
	return m.now
}

// bootedSince says whether the guest was seen healthy after t.
func (m *model) bootedSince(g *guestView, t time.Time) bool {
	if g.fullyRecorded() && g.record.ReadyAt.After(t) {
		return true
	}
	well, ok := m.want.History[g.name].of(SignalWell, g.vm.GetUuid())
	return ok && well.Last.After(t)
}

// Ways in which SSH fails, as GuestLook.ssh_why names them.
const (
	sshRefused     = "refused"
	sshFiltered    = "filtered"
	sshUnreachable = "unreachable"
	sshTimeout     = "timeout"
	sshAuth        = "auth"
	sshHostKey     = "host key"
	sshMachine     = "machine"
)

// allSignals are the signals that keep their sightings while the guest cannot be observed.
var allSignals = []Signal{
	SignalStopped, SignalPaused, SignalIOError, SignalInternalError, SignalPanicked, SignalSilent, SignalK3sDown, SignalNotReady,
	SignalSSHRefused, SignalWrongMachine, SignalCloudInit, SignalWrongAddress,
}

// sense gathers the signals of a guest that has a VM, the most important first. blind are the
// signals that could not be checked.
func (m *model) sense(g *guestView) (seen []Sighting, blind []Signal) {
	vm := g.vm
	if !fact.IsYes(vm.GetReadable()) || g.want.Standby() {
		return nil, allSignals
	}
	tell := func(s Signal, format string, args ...any) {
		seen = append(seen, Sighting{Signal: s, Text: fmt.Sprintf(format, args...)})
	}
	switch vm.GetPower() {
	case homelabv1.Power_POWER_STOPPED:
		text, since := m.stopped(g)
		return []Sighting{{Signal: SignalStopped, Text: text, Since: since}}, nil
	case homelabv1.Power_POWER_PAUSED:
		tell(pausedSignal(vm), "%s", pausedText(vm))
		return seen, nil
	case homelabv1.Power_POWER_RUNNING:
	case homelabv1.Power_POWER_ABSENT, homelabv1.Power_POWER_UNSPECIFIED:
		if !fact.IsYes(vm.GetProcess()) {
			return nil, allSignals
		}
	}
	look := g.look
	switch why := look.GetSshWhy(); {
	case fact.IsYes(look.GetSsh()):
	case m.strayed(g) != "":
		tell(SignalWrongAddress, "%s", m.strayed(g))
	case look.GetSsh() == nil || !fact.IsNo(look.GetSsh()):
		blind = append(blind, SignalSilent, SignalSSHRefused, SignalWrongMachine)
	case why == sshHostKey || why == sshMachine:
		tell(SignalWrongMachine, "another machine answers at its address%s", block.Because(look.GetSsh()))
	case why == sshRefused || why == sshAuth:
		tell(SignalSSHRefused, "SSH refuses the connection%s", block.Because(look.GetSsh()))
	case !sshSilent(why):
	case fact.IsNo(vm.GetGuestAgent()):
		tell(SignalSilent, "neither its guest agent nor SSH answers%s", block.Because(look.GetSsh()))
	case !fact.IsYes(vm.GetGuestAgent()):
		blind = append(blind, SignalSilent)
	}
	switch reason, cause := look.GetBooted().GetReason(), block.CauseOf(look.GetBooted()); {
	case fact.IsYes(look.GetBooted()):
		tell(SignalWell, "booted")
	case fact.IsNo(look.GetBooted()) && cause == homelabv1.Cause_CAUSE_CLOUD_INIT_FAILED:
		if tail := look.GetCloudInit().GetReason(); len(tail) > len(reason) {
			reason = "cloud-init failed: " + tail
		}
		tell(SignalCloudInit, "%s", reason)
	case fact.IsNo(look.GetBooted()) && cause == homelabv1.Cause_CAUSE_WRONG_ADDRESS:
		tell(SignalWrongAddress, "%s", reason)
	case !fact.IsNo(look.GetBooted()):
		blind = append(blind, SignalCloudInit, SignalWrongAddress)
	}
	if u := m.uses(g); u.old != "" {
		tell(SignalWrongAddress, "%s", u.why)
	}
	more, less := m.senseK3s(g)
	return append(seen, more...), append(blind, less...)
}

// strayed says that a guest which SSH does not reach has another address than the Spec says, as its
// guest agent tells; empty when it has not, or when that is not known.
func (m *model) strayed(g *guestView) string {
	want, at := m.spec.Guests[g.name], g.vm.GetAddresses()
	if want == nil || !g.want.NICs[0].Address.IsValid() || len(at) == 0 {
		return ""
	}
	for _, nic := range slices.Concat(g.want.NICs, want.NICs) {
		if nic.Address.IsValid() && slices.Contains(at, nic.Address.Addr().String()) {
			return ""
		}
	}
	return fmt.Sprintf("its address is %s, but the Spec says %s", at[0], cmp.Or(want.NICs[0].Address, g.want.NICs[0].Address).Addr())
}

// senseK3s gathers the signals of a member's k3s. While the API does not answer there are none, but
// that k3s itself is dead.
func (m *model) senseK3s(g *guestView) (seen []Sighting, blind []Signal) {
	if !g.want.IsMember() || !g.record.Joined {
		return nil, nil
	}
	asked, active, provided := fact.IsYes(m.cluster.API), g.k3sActive(), g.look.GetK3S().GetProvided()
	text := "k3s does not run" + block.Because(active)
	text, _, _ = strings.Cut(text, "\n")
	if fact.IsNo(provided) {
		text += "; " + provided.GetReason()
	}
	switch {
	case fact.IsNo(active) && (asked || g.k3sDead()):
		seen = append(seen, Sighting{Signal: SignalK3sDown, Text: text})
	case g.k3sDead():
		seen = append(seen, Sighting{Signal: SignalK3sDown, Text: provided.GetReason()})
	case !asked || !fact.IsYes(active):
		blind = append(blind, SignalK3sDown)
	}
	if !asked {
		return seen, append(blind, SignalNotReady)
	}
	node := m.cluster.Node(g.want.NodeName())
	switch {
	case node == nil, fact.IsYes(node.GetReady()):
	case fact.IsNo(node.GetReady()), block.CauseOf(node.GetReady()) == homelabv1.Cause_CAUSE_KUBELET_SILENT:
		seen = append(seen, Sighting{Signal: SignalNotReady, Text: "Node " + node.GetName() + " is not Ready" + block.Because(node.GetReady())})
	default:
		blind = append(blind, SignalNotReady)
	}
	return seen, blind
}

// k3sActive says whether the unit of k3s is active in the guest.
func (g *guestView) k3sActive() *homelabv1.Fact {
	if g.want.IsAgent() {
		return g.look.GetK3S().GetAgentActive()
	}
	return g.look.GetK3S().GetServerActive()
}

// k3sDead says that k3s does not come back unless somebody restarts it.
func (g *guestView) k3sDead() bool {
	active, provided := g.k3sActive(), g.look.GetK3S().GetProvided()
	return fact.IsNo(active) && active.GetCause() == homelabv1.Cause_CAUSE_K3S_DEAD ||
		fact.IsNo(provided) && provided.GetCause() == homelabv1.Cause_CAUSE_CERTIFICATES_EXPIRED
}

// k3sStaysDead says that k3s is dead, and nobody has tried to restart it.
func (g *guestView) k3sStaysDead() bool { return g.k3sDead() && len(g.record.Attempts) == 0 }

// k3sLog is the end of the log of a k3s that does not run; empty when it was not read.
func (g *guestView) k3sLog() string {
	_, log, _ := strings.Cut(g.k3sActive().GetReason(), "\n")
	return log
}

// lacking warns of what k3s lacks in a guest that is still well, or will lack soon.
func (m *model) lacking(g *guestView) string {
	f := g.look.GetK3S().GetProvided()
	switch {
	case f.GetReason() == "" || !fact.IsNo(f) && !fact.IsYes(f):
		return ""
	case f.GetCause() == homelabv1.Cause_CAUSE_DISK_FULL:
		return fmt.Sprintf("%s\ngive it a larger disk (%s), or remove images that no pod needs: hlctl exec %s -- sudo k3s crictl rmi --prune", f.GetReason(), m.at("guests."+g.name), g.name)
	case f.GetCause() == homelabv1.Cause_CAUSE_CLOCK_WRONG:
		return fmt.Sprintf("%s\nto check whether it reaches a time server: hlctl exec %s -- timedatectl", f.GetReason(), g.name)
	}
	return fmt.Sprintf("%s\na restart renews them: hlctl guests restart %s", f.GetReason(), g.name)
}

// sshSilent says whether SSH failed as it does when a machine hangs. A machine that refuses the
// connection runs.
func sshSilent(why string) bool {
	return why == sshFiltered || why == sshUnreachable || why == sshTimeout
}

// taskSlack is how inexact the times of Proxmox's tasks are, which are whole
// seconds of the host's clock.
const taskSlack = 3 * time.Second

// stopped says how and when a VM was stopped, as far as that is known. A task from before the
// guest was last healthy did not stop it.
func (m *model) stopped(g *guestView) (text string, since time.Time) {
	if g.record.Resting {
		return "stopped on purpose", time.Time{}
	}
	t := g.vm.GetLastStop()
	since = g.host.Time(t.GetEnded())
	if since.IsZero() || since.Before(g.record.Began) || m.bootedSince(g, since.Add(taskSlack)) {
		return "stopped: crashed, or shut down from inside the VM", time.Time{}
	}
	return fmt.Sprintf("stopped: %s by %s", t.GetType(), t.GetUser()), since
}

func pausedSignal(vm *homelabv1.VirtualMachine) Signal {
	switch vm.GetQemuStatus() {
	case "io-error":
		return SignalIOError
	case "internal-error":
		return SignalInternalError
	case "guest-panicked":
		return SignalPanicked
	}
	return SignalPaused
}

func pausedText(vm *homelabv1.VirtualMachine) string {
	switch pausedSignal(vm) {
	case SignalIOError:
		return "paused by an I/O error of its disk"
	case SignalInternalError:
		return "QEMU had an internal error"
	case SignalPanicked:
		return "its kernel panicked"
	}
	if r := vm.GetPowerReason(); r != "" {
		return "paused: " + r
	}
	return "paused"
}
