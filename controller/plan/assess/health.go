package assess

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// Health is the state of a guest that people see. Its values are part of the JSON contract.
type Health string

// The values of Health.
const (
	Healthy   Health = "healthy" // booted and, for a node, Ready
	Booting   Health = "booting"
	Unhealthy Health = "unwell"
	Standby   Health = "standby"
	Unknown   Health = "unknown" // not observed, or absent
)

// ReasonAbsent is the reason in the Condition of a guest that has no VM.
const ReasonAbsent = "absent"

// Condition is a guest's health, with the evidence.
type Condition struct {
	Health Health
	Reason string // empty if healthy
	Signal Signal // the signal that makes the guest unhealthy, if any
	Since  time.Time
	Until  time.Time // when a booting guest should have booted
	// Due is true if the signal has lasted long enough for a repair. Otherwise DueAt is when it will
	// have; zero means never.
	Due   bool
	DueAt time.Time
	// Warning is a remark about a healthy guest.
	Warning blocker.Reason
	// HasUncheckedFault is true if the guest showed a fault when it was last checked, and could not be checked now.
	HasUncheckedFault bool

	parts symptomText // the parts of Reason, if Reason names a symptom
}

// IsK3sFault reports whether the guest runs and only its k3s is unhealthy.
func (c Condition) IsK3sFault() bool { return c.Signal == SignalK3sDown || c.Signal == SignalNotReady }

// Text returns the reason with its start time, such as "stopped since 14:02 (4 min): qmstop by root@pam".
func (c Condition) Text(now time.Time) string {
	if c.Since.IsZero() || !c.Since.Before(now) {
		return c.Reason
	}

	since := blocker.Since(c.Since, now)
	if c.parts.name == "" {
		return c.Reason + since
	}
	return human.Join(": ", c.parts.name+since, c.parts.evidence)
}

// Evidence returns the reason without the name of the symptom.
func (c Condition) Evidence() string {
	if c.parts.name == "" {
		return c.Reason
	}
	return c.parts.evidence
}

func conditionOf(st *State, g *Guest) Condition {
	c := judgeHealth(st, g)
	if lacking := g.Disks().Lacking(); len(lacking) > 0 && (c.Health == Healthy || c.Health == Standby) && !g.Host.Drained {
		return Condition{Health: Unhealthy, Signal: SignalDiskMissing, Reason: "the VM is missing data disk " + strings.Join(lacking, ", ")}
	}
	if !c.Until.After(st.Now) {
		c.Until = time.Time{} // the boot is overdue, so its end is unknown
	}
	return c
}

func judgeHealth(st *State, g *Guest) Condition {
	if (g.Situation == Stopped || g.Situation == Unseen) && g.Host != nil && g.Host.Drained {
		return Condition{Health: Standby, Reason: "host " + g.Host.Name + " is drained"}
	}
	switch g.Situation {
	case HostDisabled, Unseen, Foreign, Elsewhere, Duplicated, Unreadable:
		return Condition{Health: Unknown, Reason: st.AddSpecToFixes(g.Blocked.TextWithFixes()).Words}
	case Absent:
		return Condition{Health: Unknown, Reason: ReasonAbsent}
	case HalfBuilt:
		return Condition{Health: Unhealthy, Signal: SignalHalfBuilt, Reason: "incomplete VM"}
	case Unfinished:
		return Condition{Health: Unhealthy, Signal: SignalHalfBuilt, Reason: "the creation of the VM was interrupted"}
	case InFlight:
		return Condition{Health: Booting, Reason: g.Blocked.Text}
	case Stopped, Paused, StillBooting, Booted:
	}

	if g.Want.IsStandby() {
		c := Condition{Health: Standby}
		if g.Situation != Stopped {
			c.Reason = "the VM is running"
		}
		return c
	}

	seen, unchecked := detectSymptoms(st, g)
	for _, s := range seen {
		if s.Signal != SignalHealthy && s.Signal != SignalK3sDown && s.Signal != SignalNotReady {
			return judgeSignal(st, g, s)
		}
	}

	if g.Situation == StillBooting {
		if hadFault(st, g, unchecked) {
			return Condition{Health: Unknown, Reason: "the guest was unhealthy at the last check, and could not be checked now", HasUncheckedFault: true}
		}
		if c, final := judgeBooting(st, g); final {
			return c
		}
	}
	return judgeNode(st, g, seen)
}

// hadFault reports whether a running guest last showed one of the signals that could not be checked now, and no boot explains the signal.
func hadFault(st *State, g *Guest, unchecked []Signal) bool {
	if why, _ := bootGrace(st, g); why != "" || g.VM.GetPower() != homelabv1.Power_POWER_RUNNING || !slices.Contains(unchecked, SignalUnreachable) {
		return false
	}
	return slices.ContainsFunc(unchecked, func(s Signal) bool {
		was, ok := g.History.symptomOf(s, g.VM.GetUuid())
		return ok && bootDeadline(st, g, was.Since).IsZero()
	})
}

// bootGrace says why an unreachable guest counts as booting and not as unhealthy, and until when. It returns "" if
// there is no such reason.
func bootGrace(st *State, g *Guest) (why string, until time.Time) {
	h := g.Host
	cannotStart := g.VM.GetStaleLock() || g.VM.GetHibernated() || fact.IsNo(h.Obs.GetQuorate())
	switch {
	case g.HasDamagedEtcd(), g.Situation == Stopped && cannotStart: // waiting does not help
	case h.JustBooted():
		return "its host has just booted", h.BootGraceEnd(st.Now)
	case fact.IsYes(h.Obs.GetShuttingDown()):
		return "its host is shutting down", time.Time{}
	case g.IsStoppedInBackup() && !g.WasShutDown(): // the backup of a crashed VM does not start it
	case len(workingTasks(g.VM)) > 0:
		return "a task is running: " + workingTasks(g.VM)[0], time.Time{}
	}
	return "", time.Time{}
}

// failedAfterBoot reports whether a guest counts as booting only because its host booted recently, although it was healthy
// after that boot.
func failedAfterBoot(st *State, g *Guest) bool {
	o := g.Host.Obs
	boot := st.Now.Add(-time.Duration(o.GetUptimeSeconds()) * time.Second)
	return g.wasHealthyAfter(g.lastStart(boot)) && !fact.IsYes(o.GetShuttingDown()) && len(g.VM.GetTasks()) == 0
}

// bootTimeout returns how long the guest may take to boot. The host agent may extend the Spec's timeout.
func (g *Guest) bootTimeout() time.Duration {
	return g.Want.Timeouts.Boot + g.Probe.GetExtraBootTime().AsDuration()
}

// lastStart returns when the guest last began to boot, by a start or a reset. If the start of its process
// is unknown, it uses otherwise.
func (g *Guest) lastStart(otherwise time.Time) time.Time {
	started := otherwise
	if at := g.Host.Time(g.VM.GetProcessStarted()); !at.IsZero() {
		started = at
	}
	if n := len(g.Record.Attempts); n > 0 && g.Record.Attempts[n-1].At.After(started) {
		started = g.Record.Attempts[n-1].At
	}
	return started
}

// bootDeadline returns until when a started or reset guest may still be booting, or zero if that time is
// over. If the start is unknown, the time counts from when the guest stopped responding.
func bootDeadline(st *State, g *Guest, unreachableSince time.Time) time.Time {
	started := g.lastStart(unreachableSince)
	if until := started.Add(g.bootTimeout()); until.After(st.Now) && !g.wasHealthyAfter(started) {
		return until
	}
	return time.Time{}
}

// ReadyBy returns when the Node of a guest that has booted should be Ready again, or zero if that is unknown.
func (g *Guest) ReadyBy() time.Time {
	at := g.Host.Time(g.VM.GetProcessStarted())
	if at.IsZero() || g.Situation != Booted {
		return time.Time{}
	}
	return at.Add(g.bootTimeout())
}

const waitingForSSH = "waiting for SSH"

// awaitsSSH reports whether SSH does not answer in a guest that may still be booting. Its error is normal then.
func awaitsSSH(st *State, g *Guest) bool {
	why := g.Probe.GetSshWhy()
	return (why == sshRefused || isSSHUnreachable(why)) && !bootDeadline(st, g, st.Now).IsZero()
}

// WhyNotBooted says why a guest does not count as booted, or returns "".
func (st *State) WhyNotBooted(g *Guest) string {
	if awaitsSSH(st, g) {
		return waitingForSSH
	}
	return g.Probe.GetBooted().GetReason()
}

// judgeSignal returns the condition of a guest that shows a signal.
func judgeSignal(st *State, g *Guest, s Symptom) Condition {
	c := Condition{Health: Unhealthy, Signal: s.Signal, Reason: s.Text, parts: s.parts, Since: signalSince(st, g, s)}
	waits := s.Text
	if (s.Signal == SignalUnreachable || s.Signal == SignalSSHRefused) && awaitsSSH(st, g) {
		waits = waitingForSSH
	}

	switch why, until := bootGrace(st, g); {
	case why == "":
	case failedAfterBoot(st, g):
		c.DueAt = until // a host that starts all its guests may be too busy to answer, so the repair still waits
		return c
	default:
		return Condition{Health: Booting, Reason: waits + "; " + why, Until: until}
	}

	switch s.Signal {
	case SignalStopped, SignalPaused, SignalIOError, SignalInternalError, SignalPanicked:
		c.Due = true
	case SignalUnreachable:
		if until := bootDeadline(st, g, c.Since); !until.IsZero() {
			return Condition{Health: Booting, Reason: waits, Until: until}
		}

		heard, lag := clusterContact(st, g)
		if st.CordonedByOthers(g) {
			lag = max(lag, g.bootTimeout()) // kured cordons a Node and then reboots it, which Proxmox does not show
		}
		c.DueAt = c.Since.Add(max(g.Want.Timeouts.UnwellAfter, lag))
		c.Due = !st.Now.Before(c.DueAt)
		if c.Due && heard != "" {
			c.Due = false
			c.DueAt = time.Time{}
			c.Reason = s.Text + ", but " + heard
			c.parts.evidence = human.Join(", ", s.parts.evidence, "but "+heard)
		}
	case SignalSSHRefused, SignalWrongMachine: // normal until sshd runs and has its host key
		if until := bootDeadline(st, g, c.Since); !until.IsZero() && g.VM.GetProcessStarted() != nil {
			return Condition{Health: Booting, Reason: waits, Until: until}
		}
	default: // only shown
	}
	return c
}

// clusterContact says which part of the cluster still hears from a guest that its host cannot reach, or
// returns "". Then only the network between host and guest is broken. lag is how old that evidence may be.
func clusterContact(st *State, g *Guest) (who string, lag time.Duration) {
	if !g.Want.IsK3sNode() || st.Spec.K3s == nil || st.Cluster.Split != "" {
		return "", 0
	}
	if g.Want.IsServer() && fact.IsYes(st.Cluster.Etcd) && fact.IsYes(st.EtcdMember(g).GetHealthy()) {
		return "its etcd member responds to the other servers", 0
	}
	if node := st.Cluster.Node(g.Want.NodeName()); fact.IsYes(st.Cluster.API) && fact.IsYes(node.GetReady()) {
		return "the node is Ready", nodeLag
	}
	return "", 0
}

// nodeLag is longer than Kubernetes takes to notice an unreachable kubelet: 40 s, or 50 s in newer releases.
const nodeLag = time.Minute

// judgeBooting judges a running guest that has not booted yet and shows no signal. If final is false, the
// guest's membership decides.
func judgeBooting(st *State, g *Guest) (c Condition, final bool) {
	waits := st.WhyNotBooted(g)
	why, until := bootGrace(st, g)

	switch {
	case g.VM.GetPower() != homelabv1.Power_POWER_RUNNING:
		return Condition{Health: Unknown, Reason: PowerUnknownText(g)}, true
	case g.NeverBooted(), why != "":
		if waits == "" {
			waits = "still booting"
		}
		if until.IsZero() && g.VM.GetProcessStarted() != nil {
			until = g.Host.Time(g.VM.GetProcessStarted()).Add(g.Want.Timeouts.Boot + g.Want.Timeouts.CloudInit)
		}
		return Condition{Health: Booting, Reason: waits, Until: until}, true
	case g.Probe == nil:
		return Condition{Health: Unknown, Reason: "not checked"}, true
	case fact.IsNo(g.Probe.GetBooted()):
		if waits == "" {
			waits = "not booted"
		}
		if until := bootDeadline(st, g, st.Now); !until.IsZero() {
			return Condition{Health: Booting, Reason: waits, Until: until}, true
		}
		return Condition{Health: Unhealthy, Reason: waits}, true
	case WarnIfPartlyUnreachable(st, g).Blocks():
		return Condition{}, false
	}
	return Condition{Health: Unknown, Reason: "cannot determine whether the guest has booted" + blocker.ReasonSuffix(g.Probe.GetBooted())}, true
}

// PowerUnknownText describes a VM whose process runs while QEMU does not answer.
func PowerUnknownText(g *Guest) string {
	text := fmt.Sprintf("the power state of VM %d is unknown", g.VMID)
	if r := g.VM.GetPowerReason(); r != "" {
		text += ": " + r
	}
	return text
}

// WarnIfPartlyUnreachable warns of a guest in which either the guest agent or SSH answers, but not both.
func WarnIfPartlyUnreachable(st *State, g *Guest) blocker.Reason {
	switch {
	case lacksGuestAgent(st, g):
		return blocker.Warning(strings.TrimSpace("qemu-guest-agent is not installed yet, and the guest keeps trying\n" + g.Probe.GetGuestAgentFailure())).With(
			remediation.InGuest(g.Name, "to see why", "journalctl -u hl-guest-agent"))
	case g.Probe == nil || g.NeverBooted() || hasJustStarted(st, g): // the observation may be a few seconds old
	case fact.IsYes(g.Probe.GetBooted()) && fact.IsNo(g.Probe.GetGuestAgent()) && g.VM.GetPower() == homelabv1.Power_POWER_RUNNING:
		return blocker.Warning("the QEMU guest agent does not respond, but SSH does" + blocker.ReasonSuffix(g.Probe.GetGuestAgent()))
	case fact.IsNo(g.Probe.GetSsh()) && isSSHUnreachable(g.Probe.GetSshWhy()) && fact.IsYes(g.VM.GetGuestAgent()):
		return blocker.Warning("SSH does not respond, but the QEMU guest agent does" + blocker.ReasonSuffix(g.Probe.GetSsh()))
	}
	return blocker.Reason{}
}

// lacksGuestAgent reports whether the installation of a booted guest's guest agent has failed, or takes long.
func lacksGuestAgent(st *State, g *Guest) bool {
	pending := g.Probe.GetInstallsGuestAgent() && fact.IsYes(g.Probe.GetBooted()) && !fact.IsYes(g.Probe.GetGuestAgent())
	return pending && (g.Probe.GetGuestAgentFailure() != "" || !hasJustStarted(st, g))
}

// hasJustStarted reports whether the guest's process is too young for a missing response to count.
func hasJustStarted(st *State, g *Guest) bool {
	at := g.Host.Time(g.VM.GetProcessStarted())
	return !at.IsZero() && st.Now.Sub(at) < g.Want.Timeouts.UnwellAfter
}

// judgeNode judges a booted guest by its membership in the cluster.
func judgeNode(st *State, g *Guest, seen []Symptom) Condition {
	doubt := WarnIfPartlyUnreachable(st, g)
	if doubt.Blocks() && st.IsLateOnlyOnce(g) {
		doubt = doubt.As(blocker.Info)
	}
	if !g.Want.IsK3sNode() {
		return Condition{Health: Healthy, Warning: doubt}
	}

	state, why := st.Membership(g)
	ofK3s := slices.IndexFunc(seen, func(s Symptom) bool { return s.Signal == SignalK3sDown || s.Signal == SignalNotReady })
	c := Condition{Health: Unhealthy, Signal: SignalMembership, Reason: why}
	switch {
	case state == cluster.Healthy:
		return Condition{Health: Healthy, Warning: cmp.Or(doubt, k3sWarning(st, g))}
	case state == cluster.Unknown && ofK3s < 0:
		return Condition{Health: Unknown, Reason: why}
	case state == cluster.None && why == "":
		c.Reason = "not a member of the cluster"
		c.parts.name = c.Reason
		return c
	case state == cluster.Stray && st.UnusableData(g).Proven:
		c.Signal = SignalOldData
		return c
	case state == cluster.Stray:
		c.Signal = SignalOtherData
		return c
	case state == cluster.None, state == cluster.Stale:
		return c
	}

	if grace, until := bootGrace(st, g); grace != "" {
		return Condition{Health: Booting, Reason: why, Until: until}
	}
	if ofK3s < 0 {
		return c
	}

	s := seen[ofK3s]
	c.Signal = s.Signal
	c.Since = signalSince(st, g, s)
	c.Reason = s.Text
	c.parts = s.parts

	from := c.Since
	if up := g.lastStart(time.Time{}).Add(g.bootTimeout()); up.After(from) {
		from = up // k3s can start only when the guest has booted
	}
	c.DueAt = from.Add(g.Want.Timeouts.Join)
	if g.K3sDeadAndUntried() { // k3s is not starting, so a restart disturbs nothing
		c.DueAt = g.Host.Time(g.VM.GetProcessStarted()).Add(g.Want.Timeouts.UnwellAfter)
	}
	c.Due = !st.Now.Before(c.DueAt)
	return c
}
