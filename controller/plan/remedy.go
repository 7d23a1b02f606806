package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/block"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
)

// remedy is what is done about an unhealthy guest.
type remedy string

const (
	remedyNone     remedy = ""
	remedyRestart  remedy = "restart" // of k3s alone
	remedyStart    remedy = "start"
	remedyResume   remedy = "resume"
	remedyReset    remedy = "reset"
	remedyRecreate remedy = "recreate"
)

// remedyActions are the remedies that are one step.
var remedyActions = map[remedy]homelabv1.Action{
	remedyRestart: homelabv1.Action_ACTION_RESTART, remedyStart: homelabv1.Action_ACTION_START, remedyResume: homelabv1.Action_ACTION_RESUME, remedyReset: homelabv1.Action_ACTION_RESET,
}

// Back-off of rule 11, for recreations that did not end well.
const (
	backOffFirst = 5 * time.Minute
	parkAfter    = 3
)

// adopted says that the VM was made elsewhere and taken over.
func (g *guestView) adopted() bool { return g.vm != nil && g.owner.Ours && g.owner.Generation == 0 }

// policy is what may be done to the guest when it is unhealthy. An adopted one is
// only reported, unless its own entry says otherwise.
func (g *guestView) policy() spec.Policy {
	if g.adopted() && !g.want.Own["onUnhealthy"] {
		return spec.PolicyReport
	}
	return g.want.OnUnhealthy
}

// wasHealthy says whether this very VM has been healthy before. One that never was is started
// first, whatever its policy.
func (g *guestView) wasHealthy() bool {
	if g.vm == nil || g.record.UUID != g.vm.GetUuid() || g.record.Generation != g.owner.Generation {
		return false
	}
	return !g.record.ReadyAt.IsZero() || g.fullyRecorded() && (g.record.Joined || g.record.MachineID != "")
}

// remedy chooses what is done about an unhealthy guest. The reason is why nothing is done, or not
// yet.
func (m *model) remedy(g *guestView) (remedy, block.Reason) {
	r, v := m.chooseRemedy(g)
	if r != remedyStart {
		return r, v
	}
	switch why := m.removedFromCluster(g); {
	case why != "" && g.record.Recreating:
		return remedyRecreate, v // what was begun is ended
	case why != "":
		return remedyNone, block.Refused(why)
	}
	return r, v
}

// chooseRemedy chooses the remedy by the guest's health, policy and data.
func (m *model) chooseRemedy(g *guestView) (remedy, block.Reason) {
	c := m.condition(g)
	// A VM that was made elsewhere may have been stopped for a reason before it was adopted.
	neverHealthy := !g.wasHealthy() && (!g.adopted() || g.policy() != spec.PolicyReport)
	if g.situation == Stopped && (g.host.JustBooted() || g.record.Resting || neverHealthy || m.offSinceBoot(g)) {
		return remedyStart, block.Reason{}
	}
	if c.health != Unwell || g.situation == Booted && !actionable(c.signal) {
		return remedyNone, block.Reason{} // what there is to say of its membership is said where members join
	}
	if c.signal == "" || g.situation == Booting && g.want.IsMember() && m.spec.K3s != nil && !m.existing() {
		return remedyNone, block.Reason{} // it is waited for
	}
	named := m.want.Destroy[g.name]
	text := m.conditionText(c)
	switch {
	case !actionable(c.signal):
		return remedyNone, block.Refused(text + "\n" + m.advice(g, c))
	case m.k3sStarts(g):
		return remedyNone, block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_WAITING, Text: "has just booted, and its k3s is still starting"}
	case g.policy() == spec.PolicyReport && !named:
		return remedyNone, block.Refused(fmt.Sprintf("%s; its policy is report, so you decide\nto see why: hlctl why %s; then hlctl guests start %[2]s, or hlctl guests recreate %[2]s", text, g.name))
	case !c.due && c.ofK3s() && !g.k3sStaysDead():
		return remedyNone, block.Skipped(fmt.Sprintf("%s; it may still start by itself until %s (timeouts.join); after that: hlctl apply", text, c.dueAt.Format("15:04:05")))
	case !c.due && c.dueAt.IsZero():
		return remedyNone, block.Skipped(fmt.Sprintf("%s, so it is not restarted\ncheck its address, its firewall and the bridge of %s: hlctl why %s", text, g.host.Name, g.name))
	case !c.due:
		return remedyNone, block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_WAITING, Text: fmt.Sprintf("%s; nothing is done before this has lasted for %s (timeouts.unwellAfter)", text, g.want.Timeouts.UnwellAfter)}
	case m.neededForQuorum(g):
		g.notRecreated = "its cluster needs it: " + m.quorumText(func(*guestView) bool { return false })
		return m.nextRemedy(g, c, "its cluster needs it")
	case named:
		return remedyRecreate, block.Reason{}
	}
	// A guest that is no member is recreated only when its own entry says so; the
	// Spec's reader sees to it that defaults do not.
	keeps := m.keeps(g)
	if g.policy() == spec.PolicyRecreate && !c.ofK3s() && !m.shutDown(g) && (keeps == "" || !g.want.IsMember()) {
		return remedyRecreate, block.Reason{}
	}
	if keeps != "" {
		g.notRecreated = fmt.Sprintf("it keeps its disk, since %s; to recreate it instead: hlctl guests recreate %s", keeps, g.name)
	}
	return m.nextRemedy(g, c, keeps)
}

// removedFromCluster is why a stopped server must not be started: it was removed from the
// cluster and still holds its data. It could join again by itself, or start a second cluster.
func (m *model) removedFromCluster(g *guestView) string {
	c := m.cluster
	if g.situation != Stopped || !g.want.IsServer() || !g.want.IsMember() || m.spec.K3s == nil || !m.existing() || !g.wasHealthy() || g.record.ReadyAt.IsZero() {
		return ""
	}
	if g.fullyRecorded() && g.record.NodeName != "" && g.record.Role == "" && !g.record.Joined {
		return "" // it was made as no member, and never joined
	}
	node, member := m.cluster.Held(g.member())
	switch asked := fact.IsYes(c.API) && fact.IsYes(c.Etcd) && c.Split == "" && c.Voters > 0; {
	case asked && (node != nil || member != nil):
		return ""
	case !asked && (g.record.Joined || !g.record.Recreating || !g.fullyRecorded()): // only our own removal is known without asking
		return ""
	}
	why := fmt.Sprintf("it was removed from the cluster and still has its data, so it is not started: it might create a second cluster\nto recreate it: hlctl guests recreate %s", g.name)
	if m.oldDisk(g) != nil { // an undo may have been cut off
		why += "\nto give it its old system disk back: hlctl guests undo " + g.name
	}
	return why
}

// shutDown says that somebody had Proxmox shut the VM down in order. He did not find it broken, so it is
// started, and not recreated at once.
func (m *model) shutDown(g *guestView) bool {
	_, since := m.stopped(g)
	return g.situation == Stopped && !since.IsZero() && g.vm.GetLastStop().GetType() == "qmshutdown"
}

// k3sStarts says that a member has booted again so recently that its k3s is worth waiting for.
func (m *model) k3sStarts(g *guestView) bool {
	c, started := m.condition(g), g.host.Time(g.vm.GetProcessStarted())
	return c.ofK3s() && !c.due && !g.k3sDead() && started.After(g.record.ReadyAt) && m.settledBy(g).After(m.now)
}

// ofK3s says that the guest runs, and its k3s is not well.
func (c condition) ofK3s() bool { return c.signal == SignalK3sDown || c.signal == SignalNotReady }

// actionable says whether a signal may lead to a remedy.
func actionable(s Signal) bool {
	switch s {
	case SignalStopped, SignalPaused, SignalIOError, SignalInternalError, SignalPanicked, SignalSilent, SignalK3sDown, SignalNotReady:
		return true
	}
	return false
}

// advice is what a person can do about a signal without a remedy.
func (m *model) advice(g *guestView, c condition) string {
	switch c.signal {
	case SignalSSHRefused:
		if g.record.MovedFrom != "" {
			return fmt.Sprintf("Proxmox moved it here from %s, and this host's agent has no access to it: start qemu-guest-agent in it, then hlctl apply", g.record.MovedFrom)
		}
		return fmt.Sprintf("it is not recreated for that alone; to check SSH through its guest agent: hlctl exec %s -- systemctl status ssh", g.name)
	case SignalWrongMachine:
		return "no command is run there; find the machine with its address, then hlctl plan"
	case SignalCloudInit:
		return fmt.Sprintf("it is not recreated for that alone; correct the cause, then: hlctl guests recreate %s", g.name)
	case SignalWrongAddress:
		return fmt.Sprintf("it is not recreated for that alone; check its bridge and guests.%s.networks (%s)", g.name, m.at("guests."+g.name))
	}
	return "to see why: hlctl why " + g.name
}

// nextRemedy is the next attempt for a guest that is not recreated at once: start or resume,
// then reset, then recreate. If only k3s is not well, it is restarted before. Each attempt gets the time of a boot. keeps is why the guest keeps
// its disk; then a person decides about its recreation.
func (m *model) nextRemedy(g *guestView, c condition, keeps string) (remedy, block.Reason) {
	off := g.situation == Stopped || c.signal == SignalPaused || c.signal == SignalIOError
	tries := g.tried(remedyStart) + g.tried(remedyResume)
	switch {
	case c.ofK3s() && g.tried(remedyRestart) == 0:
		return remedyRestart, block.Reason{}
	case off && tries == 0, g.situation == Stopped && keeps != "":
		return m.startOrResume(g, c)
	case c.signal != SignalStopped && g.tried(remedyReset) == 0 && !g.qemuSilent():
		return remedyReset, block.Reason{}
	case keeps == "":
		return remedyRecreate, block.Reason{}
	}
	next := fmt.Sprintf("to stop and start it: hlctl guests restart %s; to recreate it, without its system disk: hlctl guests recreate %[1]s", g.name)
	return remedyNone, block.Refused(fmt.Sprintf("%s\nstarting and resetting it did not help, and it is not recreated automatically: %s\n%s", m.conditionText(c), keeps, next))
}

// startOrResume starts or resumes a guest, which loses nothing. After several attempts it leaves
// the guest to a person.
func (m *model) startOrResume(g *guestView, c condition) (remedy, block.Reason) {
	r := remedyResume
	if g.situation == Stopped {
		r = remedyStart
	}
	if n := g.tried(r); n >= parkAfter {
		return remedyNone, block.Refused(fmt.Sprintf("%s; it was started %d times and never became healthy\nto see why: hlctl why %s; then hlctl guests start %[3]s", m.conditionText(c), n, g.name))
	}
	return r, block.Reason{}
}

// tried counts the attempts of one kind since the guest was last healthy.
func (g *guestView) tried(r remedy) int {
	n := 0
	for _, a := range g.record.Attempts {
		if a.Action == remedyActions[r] {
			n++
		}
	}
	return n
}

// qemuSilent says that the VM's process runs and QEMU does not answer. Then a reset cannot work.
func (g *guestView) qemuSilent() bool {
	return g.vm.GetPower() == homelabv1.Power_POWER_UNSPECIFIED && fact.IsYes(g.vm.GetProcess())
}

// failures counts what is unhealthy in the fleet, once for each plan.
type failures struct {
	unhealthy []string // guests, by name
	enabled   int      // guests of the Spec on enabled hosts, without standbys
	silent    []string // hosts that do not answer, by name
	hosts     int      // enabled ones
	counted   bool
}

func (m *model) countFailures() *failures {
	if m.failures.counted {
		return &m.failures
	}
	t := &m.failures
	t.counted = true
	for _, g := range m.guests {
		if g.host == nil || !g.host.Want.Enabled || g.host.Drained || g.want.Standby() || g.record.Resting {
			continue // what is off on purpose is not unhealthy
		}
		t.enabled++
		if m.unhealthy(g) {
			t.unhealthy = append(t.unhealthy, g.name)
		}
	}
	for _, h := range m.fleet.Order {
		if !h.Want.Enabled || h.Drained {
			continue
		}
		t.hosts++
		if h.Obs == nil {
			t.silent = append(t.silent, h.Name)
		}
	}
	return t
}

// safetyLimit is why nothing is destroyed while too much is unhealthy at once (rule 7). A guest
// that a person named does not count.
func (m *model) safetyLimit(g *guestView, named bool) block.Reason {
	const shown = 6
	t := m.countFailures()
	unwell := t.unhealthy
	if named {
		unwell = slices.DeleteFunc(slices.Clone(unwell), func(name string) bool { return name == g.name })
	}
	if most := max(1, t.enabled/3); len(unwell) > most {
		return block.Refused(fmt.Sprintf("no VM is deleted or recreated while %d of %d guests are unhealthy: %s (safety limit: %d)", len(unwell), t.enabled, block.Few(unwell, shown), most))
	}
	if most := max(1, t.hosts/3); len(t.silent) > most {
		return block.Refused(fmt.Sprintf("no VM is deleted or recreated while %d of %d hosts do not answer: %s (safety limit: %d)", len(t.silent), t.hosts, block.Few(t.silent, shown), most))
	}
	return block.Reason{}
}

// unhealthy says whether a guest counts for the safety limit: by a signal that is seen now, or
// that was seen last. A guest that was healthy before its host fell silent does not count, since
// the host does.
func (m *model) unhealthy(g *guestView) bool {
	switch c := m.condition(g); c.health {
	case Unwell:
		return m.countsAsUnhealthy(g, c.signal)
	case Unknown, OnItsWay:
		if c.health == OnItsWay && (g.look != nil || g.vm == nil) {
			return false
		}
		return c.reason != Absence && slices.ContainsFunc(m.want.History[g.name], func(s Sighting) bool { return m.countsAsUnhealthy(g, s.Signal) })
	case Healthy, Standby:
	}
	return false
}

// countsAsUnhealthy says whether a signal counts for the safety limit. An adopted VM that was
// never reachable is not unhealthy because of that.
func (m *model) countsAsUnhealthy(g *guestView, s Signal) bool {
	noWayIn := g.record.Generation == 0 && (s == SignalSSHRefused || s == SignalSilent && !m.bootedSince(g, time.Time{}))
	return slices.Contains(allSignals, s) && !noWayIn
}

// parked is why nothing more is done about a guest after repeated failures; empty when it is not
// parked (rule 11).
func (m *model) parked(g *guestView) string {
	if n := g.failedRecreations(); n >= parkAfter {
		return fmt.Sprintf("parked: it was recreated %d times and never became healthy; to see why: hlctl why %s; then hlctl resume %[2]s, or hlctl guests recreate %[2]s", n, g.name)
	}
	return ""
}

// failedRecreations counts the recreations in a row after which the guest never was healthy.
func (g *guestView) failedRecreations() int {
	if g.record.Generation <= 1 || !g.record.ReadyAt.IsZero() || g.record.Began.IsZero() {
		return 0
	}
	return g.record.Failures + 1
}

// backOff is why a guest is not recreated yet, or not any more (rule 11).
func (m *model) backOff(g *guestView) block.Reason {
	if why := m.parked(g); why != "" {
		return block.Refused(why)
	}
	n := g.failedRecreations()
	if n == 0 {
		return block.Reason{}
	}
	until := g.record.Began.Add(backOffFirst << (n - 1))
	if !until.After(m.now) {
		return block.Reason{}
	}
	return block.Skipped(fmt.Sprintf("it was recreated at %s and did not become healthy; the next attempt is at %s", g.record.Began.Format("15:04:05"), until.Format("15:04:05")))
}

// keeps is why the guest's system disk is not destroyed without its name: it may hold the only
// copy of something. It is empty when a recreation loses nothing.
func (m *model) keeps(g *guestView) string {
	inSpec := m.spec.Guests[g.name]
	switch {
	case !g.want.IsMember() || m.spec.K3s == nil:
		return "it is not a cluster member"
	case inSpec != nil && inSpec.K3s == nil: // it still is one, and is to be none
		return "the Spec does not have it in the cluster"
	case !m.existing() && len(m.fleet.Unseen) > 0:
		return "" // there may be one where nobody can look, and nothing is recreated until then
	case !m.existing():
		return "there is no cluster yet that it could join again"
	case g.neverJoined():
		return ""
	}
	switch claims, known := m.localClaims(g); {
	case !known:
		return "it is unknown whether pods have volumes on it"
	case len(claims) > 0:
		return "pods have volumes on it (" + block.Few(claims, 3) + ")"
	}
	return ""
}

// localClaims are the claims whose volumes exist on this guest only, as the cluster says now or
// said last. known is false when it never did.
func (m *model) localClaims(g *guestView) (claims []string, known bool) {
	if claims, known := m.cluster.LocalClaims(g.want.NodeName()); known {
		return claims, true
	}
	last, known := m.want.History[g.name].of(SignalVolumes, g.vm.GetUuid())
	return strings.Fields(last.Text), known
}

// volumes is the sighting that keeps the guest's local claims for the time when the cluster does
// not answer.
func (m *model) volumes(g *guestView) (s Sighting, ok bool) {
	claims, known := m.cluster.LocalClaims(g.want.NodeName())
	if !known || !g.want.IsMember() {
		return m.want.History[g.name].of(SignalVolumes, g.vm.GetUuid())
	}
	return Sighting{Signal: SignalVolumes, Since: m.now, Last: m.now, UUID: g.vm.GetUuid(), Text: strings.Join(claims, " ")}, true
}

// recreateReason is the reason for a recreation, with the command that keeps the disk instead if
// there is one.
func (m *model) recreateReason(g *guestView) string {
	switch {
	case m.putAway(g) != nil:
		return "its recreation was interrupted, and continues"
	case g.target != nil && m.condition(g).health != Unwell:
		return g.moveReason()
	}
	text := m.conditionText(m.condition(g))
	if g.situation == Stopped || g.situation == Paused {
		text += "; to keep its disk and only start it: hlctl guests start " + g.name
	}
	return text
}
