package plan

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/cluster"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
)

// Health is what people are shown of a guest; the words are those of the JSON
// contract.
type Health string

// The healths.
const (
	Healthy  Health = "healthy" // booted and, as a member, Ready with the right version
	OnItsWay Health = "booting"
	Unwell   Health = "unwell"
	Standby  Health = "standby"
	Unknown  Health = "unknown" // could not be seen, or absent (the reason then is Absence)
)

// Absence is the reason of a guest that was seen not to exist.
const Absence = "absent"

// condition is a guest's health with the evidence for it.
type condition struct {
	health Health
	reason string // empty for healthy
	signal Signal // that makes it unhealthy; empty when there is none
	since  time.Time
	until  time.Time // when a booting guest should have booted
	// due says that the signal has lasted long enough for a remedy (rule 6). Else dueAt is when it
	// will have; zero means never.
	due   bool
	dueAt time.Time
	// warning is about a guest that seems healthy.
	warning string
}

// condition judges the guest's health (rule 6), once for each plan.
func (m *model) condition(g *guestView) condition {
	if g.cond == nil {
		c := m.judgeHealth(g)
		if !c.until.After(m.now) {
			c.until = time.Time{} // it takes longer than it should: until when is not known
		}
		g.cond = &c
	}
	return *g.cond
}

func (m *model) judgeHealth(g *guestView) condition {
	if (g.situation == Stopped || g.situation == Unseen) && g.host != nil && g.host.Drained {
		return condition{health: Standby, reason: "host " + g.host.Name + " is drained"}
	}
	switch g.situation {
	case HostDisabled, Unseen, Foreign, Elsewhere, Twice, Unreadable:
		return condition{health: Unknown, reason: g.why.Text}
	case Absent:
		return condition{health: Unknown, reason: Absence}
	case HalfBuilt:
		return condition{health: Unwell, signal: SignalHalfBuilt, reason: "half-built"}
	case Unfinished:
		return condition{health: Unwell, signal: SignalHalfBuilt, reason: "its creation was interrupted"}
	case InFlight:
		return condition{health: OnItsWay, reason: g.why.Text}
	case Stopped, Paused, Booting, Booted:
	}
	if g.want.Standby() {
		c := condition{health: Standby}
		if g.situation != Stopped {
			c.reason = "it runs"
		}
		return c
	}
	seen, _ := m.sense(g)
	for _, s := range seen {
		if s.Signal != SignalWell && s.Signal != SignalK3sDown && s.Signal != SignalNotReady {
			return m.evidence(g, s)
		}
	}
	switch g.situation {
	case Booting:
		if c, over := m.booting(g); over {
			return c
		}
	case Booted, Stopped, Paused:
	default:
	}
	return m.memberCondition(g, seen)
}

// grace is why a silent guest counts as booting and not as unhealthy, and until when. The reason
// is empty if it does not.
func (m *model) grace(g *guestView) (why string, until time.Time) {
	h := g.host
	waits := h.Obs
	switch {
	case h.JustBooted():
		return "its host has just booted", m.now.Add(inventory.BootGrace - time.Duration(waits.GetUptimeSeconds())*time.Second)
	case fact.IsYes(waits.GetShuttingDown()):
		return "its host is shutting down", time.Time{}
	case len(g.vm.GetTasks()) > 0:
		return "a task is running: " + g.vm.GetTasks()[0], time.Time{}
	}
	return "", time.Time{}
}

// bootLimit is how long the guest may take to boot. Its agent may report that it needs longer
// than the Spec says.
func (g *guestView) bootLimit() time.Duration {
	return g.want.Timeouts.Boot + g.look.GetExtraBootTime().AsDuration()
}

// lastStart is when the guest last began to boot, by a start or a reset. If the start of its
// process is not known, otherwise is used.
func (g *guestView) lastStart(otherwise time.Time) time.Time {
	started := otherwise
	if at := g.host.Time(g.vm.GetProcessStarted()); !at.IsZero() {
		started = at
	}
	if n := len(g.record.Attempts); n > 0 && g.record.Attempts[n-1].At.After(started) {
		started = g.record.Attempts[n-1].At
	}
	return started
}

// bootsUntil is until when a guest that was started or reset may still be booting; zero when
// that time is over. If the start is not known, the time counts from when its silence began.
func (m *model) bootsUntil(g *guestView, silent time.Time) time.Time {
	started := g.lastStart(silent)
	if until := started.Add(g.bootLimit()); until.After(m.now) && !m.bootedSince(g, started) {
		return until
	}
	return time.Time{}
}

// evidence judges one signal of an unhealthy guest.
func (m *model) evidence(g *guestView, s Sighting) condition {
	c := condition{health: Unwell, signal: s.Signal, reason: s.Text, since: m.since(g, s)}
	if why, until := m.grace(g); why != "" {
		return condition{health: OnItsWay, reason: s.Text + "; " + why, until: until}
	}
	switch s.Signal {
	case SignalStopped, SignalPaused, SignalIOError, SignalInternalError, SignalPanicked:
		c.due = true
	case SignalSilent:
		if until := m.bootsUntil(g, c.since); !until.IsZero() {
			return condition{health: OnItsWay, reason: s.Text, until: until}
		}
		heard, lag := m.answersOthers(g)
		c.dueAt = c.since.Add(max(g.want.Timeouts.UnwellAfter, lag))
		c.due = !m.now.Before(c.dueAt)
		if c.due && heard != "" {
			c.due, c.dueAt, c.reason = false, time.Time{}, s.Text+", but "+heard
		}
	case SignalSSHRefused, SignalWrongMachine: // as before sshd runs, and cloud-init has given it its key
		if until := m.bootsUntil(g, c.since); !until.IsZero() && g.vm.GetProcessStarted() != nil {
			return condition{health: OnItsWay, reason: s.Text, until: until}
		}
	default: // shown, and never a reason to do anything by itself
	}
	return c
}

// answersOthers says who still hears from a guest that its host cannot reach. Such a guest runs,
// and only the network between the host and the guest is broken. It is empty when nobody does.
// lag is how old that information may be.
func (m *model) answersOthers(g *guestView) (who string, lag time.Duration) {
	if !g.want.IsMember() || m.spec.K3s == nil || m.cluster.Split != "" {
		return "", 0
	}
	if e := m.cluster.Member(g.want.NodeName(), g.addresses()); g.want.IsServer() && fact.IsYes(m.cluster.Etcd) && fact.IsYes(e.GetHealthy()) {
		return "its etcd member answers the other servers", 0
	}
	if node := m.cluster.Node(g.want.NodeName()); fact.IsYes(m.cluster.API) && fact.IsYes(node.GetReady()) {
		return "its Node is Ready", nodeLag
	}
	return "", 0
}

// nodeLag is longer than Kubernetes takes to see that a kubelet is silent: 40 s,
// and 50 s in newer releases.
const nodeLag = time.Minute

// booting judges a guest that runs, has not booted yet and shows no signal. over says whether
// the condition is final.
func (m *model) booting(g *guestView) (c condition, over bool) {
	waits := g.look.GetBooted().GetReason()
	why, until := m.grace(g)
	switch {
	case g.vm.GetPower() != homelabv1.Power_POWER_RUNNING:
		return condition{health: Unknown, reason: g.powerUnknown()}, true
	case g.neverBooted(), why != "":
		if waits == "" {
			waits = "still booting"
		}
		if until.IsZero() && g.vm.GetProcessStarted() != nil {
			until = g.host.Time(g.vm.GetProcessStarted()).Add(g.want.Timeouts.Boot + g.want.Timeouts.CloudInit)
		}
		return condition{health: OnItsWay, reason: waits, until: until}, true
	case g.look == nil:
		return condition{health: Unknown, reason: "not checked"}, true
	case fact.IsNo(g.look.GetBooted()):
		if waits == "" {
			waits = "not booted"
		}
		if until := m.bootsUntil(g, m.now); !until.IsZero() {
			return condition{health: OnItsWay, reason: waits, until: until}, true
		}
		return condition{health: Unwell, reason: waits}, true
	case m.partlySilent(g) != "":
		return condition{}, false
	}
	return condition{health: Unknown, reason: "it is unknown whether it has booted" + block.Because(g.look.GetBooted())}, true
}

// partlySilent says that either the guest agent or SSH does not answer while the other one does;
// empty otherwise. Such a guest runs.
func (m *model) partlySilent(g *guestView) string {
	switch {
	case g.look == nil || g.neverBooted() || m.justStarted(g): // what the host tells of it may be some seconds old
	case fact.IsYes(g.look.GetBooted()) && fact.IsNo(g.look.GetGuestAgent()) && g.vm.GetPower() == homelabv1.Power_POWER_RUNNING:
		return "its guest agent does not answer, but SSH does" + block.Because(g.look.GetGuestAgent())
	case fact.IsNo(g.look.GetSsh()) && sshSilent(g.look.GetSshWhy()) && fact.IsYes(g.vm.GetGuestAgent()):
		return "SSH does not answer, but its guest agent does" + block.Because(g.look.GetSsh())
	}
	return ""
}

// justStarted says that the guest's process is too young for its silence to count.
func (m *model) justStarted(g *guestView) bool {
	at := g.host.Time(g.vm.GetProcessStarted())
	return !at.IsZero() && m.now.Sub(at) < g.want.Timeouts.UnwellAfter
}

// memberCondition judges a guest that has booted by its membership in the cluster.
func (m *model) memberCondition(g *guestView, seen []Sighting) condition {
	doubt := m.partlySilent(g)
	if !g.want.IsMember() {
		return condition{health: Healthy, warning: doubt}
	}
	state, why := m.membership(g)
	ofK3s := slices.IndexFunc(seen, func(s Sighting) bool { return s.Signal == SignalK3sDown || s.Signal == SignalNotReady })
	c := condition{health: Unwell, signal: SignalMember, reason: why}
	switch {
	case state == cluster.Healthy:
		return condition{health: Healthy, warning: cmp.Or(doubt, m.lacking(g))}
	case state == cluster.Unknown && ofK3s < 0:
		return condition{health: Unknown, reason: why}
	case state == cluster.None && why == "":
		c.reason = "not a member of the cluster; to join it: hlctl apply"
		return c
	case state == cluster.None, state == cluster.Stale:
		return c
	}
	if grace, until := m.grace(g); grace != "" {
		return condition{health: OnItsWay, reason: why, until: until}
	}
	if ofK3s < 0 {
		return c
	}
	s := seen[ofK3s]
	c.signal, c.since, c.reason = s.Signal, m.since(g, s), s.Text
	from := c.since
	if up := g.lastStart(time.Time{}).Add(g.bootLimit()); up.After(from) {
		from = up // k3s can start only when the guest has booted
	}
	c.dueAt = from.Add(g.want.Timeouts.Join)
	if g.k3sStaysDead() { // nothing is on its way that a restart would disturb
		c.dueAt = g.host.Time(g.vm.GetProcessStarted()).Add(g.want.Timeouts.UnwellAfter)
	}
	c.due = !m.now.Before(c.dueAt)
	return c
}

// GuestState is one guest of the Spec as it was seen.
type GuestState struct {
	Name       string
	Want       *spec.Guest
	Situation  Situation
	VM         *homelabv1.VirtualMachine // nil unless a VM of ours was seen on its host
	Generation int32                     // of that VM; else the one remembered
	Look       *homelabv1.GuestLook      // nil unless it was looked into
	Health     Health
	Reason     string    // empty for healthy
	Signal     Signal    // what makes it unhealthy; empty otherwise
	Since      time.Time // since when; zero when it is not unhealthy, or that is not known
	Until      time.Time // until when one that is on its way may take; zero when not known
	Parked     string    // why nothing is done about it any more; empty when it is not parked
	Policy     spec.Policy
	Adopted    bool // it was made elsewhere and taken over
	Drained    bool // its host is drained, so that it stays off
	Outdated   bool // it was created from an older image than its image name stands for now
	HasVIP     bool // its own address is also the shared one of the API
	Member     cluster.Guest
}

// Text is the reason with the time since when.
func (s GuestState) Text(now time.Time) string { return sinceText(s.Reason, s.Since, now) }

// Survey tells how every guest of the Spec does, by name.
func Survey(want Want, seen Seen, now time.Time) []GuestState {
	m := newModel(want, seen, now)
	states := make([]GuestState, 0, len(m.guests))
	for _, g := range m.guests {
		c := m.condition(g)
		s := GuestState{
			Name: g.name, Want: g.want, Situation: g.situation, VM: g.vm, Generation: g.record.Generation, Look: g.look,
			Health: c.health, Reason: c.reason, Signal: c.signal, Since: c.since, Until: c.until,
			Policy: g.policy(), Adopted: g.adopted(), Drained: g.host != nil && g.host.Drained, Outdated: m.outdated(g), Member: g.member(),
			HasVIP: m.hasVIP(g),
		}
		if g.vm != nil {
			s.Generation = g.owner.Generation
		}
		if c.health == Unwell {
			s.Parked = m.parked(g)
		}
		states = append(states, s)
	}
	return states
}

// conditionText describes the guest's health in one sentence, with the start time if it is
// known: stopped since 14:02 (4 min): qmstop by root@pam.
func (m *model) conditionText(c condition) string { return sinceText(c.reason, c.since, m.now) }

func sinceText(reason string, since, now time.Time) string {
	if since.IsZero() || !since.Before(now) {
		return reason
	}
	what, why, ok := strings.Cut(reason, ": ")
	if ok {
		why = ": " + why
	}
	return what + block.Since(since, now) + why
}
