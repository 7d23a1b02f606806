package assess

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/link/healthtext"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// Signal is one observation about a guest's health.
type Signal string

// The signals, grouped by what they may lead to.
const (
	// One current observation is enough for a repair.
	SignalStopped       Signal = "stopped"
	SignalPaused        Signal = "paused"
	SignalIOError       Signal = "io-error"
	SignalInternalError Signal = "internal-error"
	SignalPanicked      Signal = "guest-panicked"
	// This must last for timeouts.unwellAfter.
	SignalUnreachable Signal = "silent" // neither guest agent nor SSH answers, but the host does
	// These must last for timeouts.join, while the k3s API answers.
	SignalK3sDown  Signal = "k3s-not-running"
	SignalNotReady Signal = "node-not-ready"
	// SignalLockedOut is repaired through the guest agent, and never leads to a restart.
	SignalLockedOut Signal = "locked-out"
	// These are shown, and never lead to a destruction.
	SignalSSHRefused   Signal = "ssh-refused"
	SignalWrongMachine Signal = "wrong-machine"
	SignalCloudInit    Signal = "cloud-init-failed"
	SignalWrongAddress Signal = "wrong-address"
	SignalMembership   Signal = "membership"         // not a node of the cluster, or its etcd member is unhealthy
	SignalOldData      Signal = "old-cluster-data"   // see UnusableData
	SignalOtherData    Signal = "other-cluster-data" // the same, without proof
	SignalHalfBuilt    Signal = "half-built"
	SignalDiskMissing  Signal = "disk-missing" // its VM lacks a data disk that it had
	// SignalLate is not about health. One channel to a guest has timed out, and another has answered.
	SignalLate Signal = "late"
	// SignalHealthy means that the guest was seen booted.
	SignalHealthy Signal = "well"
	// SignalVolumes is not about health. Its text lists the volumes that exist only on this guest, as
	// namespace/name:path, or without the path.
	SignalVolumes Signal = "volumes"
	// SignalFolders is not about health either. It lists the folders that have files of a volume, with or without a claim.
	SignalFolders Signal = "volume-folders"
)

// The values of GuestLook.ssh_why.
const (
	sshRefused     = "refused"
	sshFiltered    = "filtered"
	sshUnreachable = "unreachable"
	sshTimeout     = "timeout"
	SSHAuth        = "auth"
	sshHostKey     = "host key"
	sshMachine     = "machine"
)

// allSignals are the faults that detectSymptoms looks for. They keep their symptoms while the guest cannot be observed.
var allSignals = []Signal{
	SignalStopped, SignalPaused, SignalIOError, SignalInternalError, SignalPanicked, SignalUnreachable, SignalK3sDown, SignalNotReady,
	SignalLockedOut, SignalSSHRefused, SignalWrongMachine, SignalCloudInit, SignalWrongAddress,
}

// symptomText has the name of a symptom ("stopped") and what shows it ("qmstop by root@pam"). Either may be empty.
type symptomText struct{ name, evidence string }

func newSymptom(signal Signal, name, evidence string) Symptom {
	return Symptom{Signal: signal, Text: human.Join(": ", name, evidence), parts: symptomText{name, evidence}}
}

// detectSymptoms returns the signals of a guest that has a VM, the most important first. unchecked are the signals that could
// not be checked.
func detectSymptoms(st *State, g *Guest) (seen []Symptom, unchecked []Signal) {
	vm := g.VM
	if !fact.IsYes(vm.GetReadable()) || g.Want.IsStandby() {
		return nil, allSignals
	}

	add := func(s Signal, name, evidence string) { seen = append(seen, newSymptom(s, name, evidence)) }
	switch vm.GetPower() {
	case homelabv1.Power_POWER_STOPPED:
		stopped := g.stoppedSymptom()
		if why := g.Record.StartFailure; why != "" {
			stopped = newSymptom(SignalStopped, "stopped", "the start failed: "+why)
		}
		return []Symptom{stopped}, nil
	case homelabv1.Power_POWER_PAUSED:
		return []Symptom{pausedSymptom(vm)}, nil
	case homelabv1.Power_POWER_RUNNING:
	case homelabv1.Power_POWER_ABSENT, homelabv1.Power_POWER_UNSPECIFIED:
		if !fact.IsYes(vm.GetProcess()) {
			return nil, allSignals
		}
	}

	probe := g.Probe
	switch why := probe.GetSshWhy(); {
	case g.WhyLockedOut() != "":
		add(SignalLockedOut, "", g.WhyLockedOut())
	case fact.IsYes(probe.GetSsh()):
	case unexpectedAddress(g) != "":
		add(SignalWrongAddress, "", unexpectedAddress(g))
	case probe.GetSsh() == nil || !fact.IsNo(probe.GetSsh()):
		unchecked = append(unchecked, SignalUnreachable, SignalSSHRefused, SignalWrongMachine)
	case why == sshHostKey || why == sshMachine:
		add(SignalWrongMachine, "another machine answers at its address", probe.GetSsh().GetReason())
	case why == sshRefused || why == SSHAuth:
		add(SignalSSHRefused, "SSH refuses the connection", probe.GetSsh().GetReason())
	case !isSSHUnreachable(why):
	case fact.IsNo(vm.GetGuestAgent()):
		add(SignalUnreachable, "neither the QEMU guest agent nor SSH responds", probe.GetSsh().GetReason())
	case !fact.IsYes(vm.GetGuestAgent()):
		unchecked = append(unchecked, SignalUnreachable)
	}

	reason := probe.GetBooted().GetReason()
	cause := probe.GetBooted().GetCause()
	switch {
	case fact.IsYes(probe.GetBooted()):
		add(SignalHealthy, "", "booted")
	case fact.IsNo(probe.GetBooted()) && cause == homelabv1.Cause_CAUSE_CLOUD_INIT_FAILED:
		evidence := strings.TrimPrefix(reason, cloudInitFailed+": ")
		if tail := probe.GetCloudInit().GetReason(); len(tail) > len(reason) {
			evidence = tail
		}
		add(SignalCloudInit, cloudInitFailed, evidence)
	case fact.IsNo(probe.GetBooted()) && cause == homelabv1.Cause_CAUSE_WRONG_ADDRESS:
		add(SignalWrongAddress, "", reason)
	case !fact.IsNo(probe.GetBooted()):
		unchecked = append(unchecked, SignalCloudInit, SignalWrongAddress)
	}

	if u := g.Uses; u.Old != "" {
		add(SignalWrongAddress, "", u.Why)
	}
	more, less := detectK3sSymptoms(st, g)
	return append(seen, more...), append(unchecked, less...)
}

// unexpectedAddress describes a guest whose guest agent reports none of the Spec's addresses. It returns ""
// if the address is right or unknown.
func unexpectedAddress(g *Guest) string {
	want := g.SpecEntry
	at := g.VM.GetAddresses()
	if want == nil || !g.Want.NICs[0].Address.IsValid() || len(at) == 0 {
		return ""
	}
	for _, nic := range slices.Concat(g.Want.NICs, want.NICs) {
		if nic.Address.IsValid() && slices.Contains(at, nic.Address.Addr().String()) {
			return ""
		}
	}
	return fmt.Sprintf("its address is %s, but the Spec says %s", at[0], cmp.Or(want.NICs[0].Address, g.Want.NICs[0].Address).Addr())
}

// detectK3sSymptoms returns the signals of a node's k3s. While the API does not answer, only a dead k3s counts. While etcd
// is full, nothing counts: Nodes cannot report, and k3s ends whenever it cannot renew a lease. Nor does it while there are
// several clusters, or for a stray: no restart helps there.
func detectK3sSymptoms(st *State, g *Guest) (seen []Symptom, unchecked []Signal) {
	if !g.Want.IsK3sNode() || !g.Record.Lifecycle().InCluster() {
		return nil, nil
	}
	if st.UnusableData(g).Why != "" {
		return nil, nil
	}
	if st.Cluster.IsEtcdFull() || st.Cluster.Split != "" {
		return nil, []Signal{SignalK3sDown, SignalNotReady}
	}

	asked := fact.IsYes(st.Cluster.API)
	active := g.K3sActive()
	provided := g.Probe.GetK3S().GetProvided()
	evidence := human.FirstLine(active.GetReason())
	if fact.IsNo(provided) {
		evidence = human.Join("; ", evidence, provided.GetReason())
	}

	switch {
	case fact.IsNo(active) && (asked || g.K3sDead()):
		seen = append(seen, newSymptom(SignalK3sDown, "k3s does not run", evidence))
	case g.K3sDead():
		seen = append(seen, newSymptom(SignalK3sDown, "", provided.GetReason()))
	case !asked || !fact.IsYes(active):
		unchecked = append(unchecked, SignalK3sDown)
	}

	if !asked {
		return seen, append(unchecked, SignalNotReady)
	}
	node := st.Cluster.Node(g.Want.NodeName())
	switch {
	case node == nil, fact.IsYes(node.GetReady()):
	case fact.IsNo(node.GetReady()), node.GetReady().GetCause() == homelabv1.Cause_CAUSE_KUBELET_SILENT:
		seen = append(seen, newSymptom(SignalNotReady, "Node "+node.GetName()+" is not Ready", node.GetReady().GetReason()))
	default:
		unchecked = append(unchecked, SignalNotReady)
	}
	return seen, unchecked
}

// K3sActive returns whether the systemd unit of k3s is active in the guest.
func (g *Guest) K3sActive() *homelabv1.Fact {
	k := g.Probe.GetK3S()
	// If its record was lost after the Spec changed its role, only its data shows that it is still a server.
	stillServer := !g.Record.TrackedSinceCreation && fact.IsYes(k.GetServerData()) && !fact.IsYes(k.GetAgentActive())
	if g.Want.IsWorker() && !stillServer {
		return k.GetAgentActive()
	}
	return k.GetServerActive()
}

// K3sDead reports whether k3s will not come back without a restart.
func (g *Guest) K3sDead() bool {
	active := g.K3sActive()
	provided := g.Probe.GetK3S().GetProvided()
	ended := fact.IsNo(active) && active.GetCause() == homelabv1.Cause_CAUSE_K3S_DEAD
	expired := fact.IsNo(provided) && provided.GetCause() == homelabv1.Cause_CAUSE_CERTIFICATES_EXPIRED
	return ended || expired
}

// K3sDeadAndUntried reports whether k3s is dead, and no repair has been tried.
func (g *Guest) K3sDeadAndUntried() bool { return g.K3sDead() && len(g.Record.Attempts) == 0 }

// k3sWarning warns of a full disk, a wrong clock or expiring certificates in a guest that is still healthy.
func k3sWarning(st *State, g *Guest) blocker.Reason {
	f := g.Probe.GetK3S().GetProvided()
	known := fact.IsNo(f) || fact.IsYes(f)
	reason := blocker.Warning(f.GetReason())
	switch {
	case reason.Text == "" || !known:
		return blocker.Reason{}
	case f.GetCause() == homelabv1.Cause_CAUSE_DISK_FULL:
		return reason.With(remediation.InGuest(g.Name, "to remove images that no pod needs", "sudo k3s crictl rmi --prune"), st.EditKeyFix("guests."+g.Name, "or give the guest a larger disk"))
	case f.GetCause() == homelabv1.Cause_CAUSE_CLOCK_WRONG:
		return reason.With(remediation.InGuest(g.Name, "to see whether it reaches a time server", "timedatectl"))
	}
	return reason.With(remediation.Restart.To("to renew the certificates", g.Name))
}

// isSSHUnreachable reports whether SSH failed as it does when a machine hangs. A machine that refuses the
// connection is running.
func isSSHUnreachable(why string) bool {
	return why == sshFiltered || why == sshUnreachable || why == sshTimeout
}

// cloudInitFailed is the name of a symptom, with which the host agent also begins its reason.
const cloudInitFailed = "cloud-init failed"

// taskSlack allows for Proxmox's task times, which are whole seconds of the host's clock.
const taskSlack = 3 * time.Second

// stoppedSymptom says how and when a VM stopped, as far as that is known. It ignores a stop task from before the
// guest was last healthy.
func (g *Guest) stoppedSymptom() Symptom {
	switch rec := g.Record; {
	case g.VM.GetHibernated():
		return newSymptom(SignalStopped, "hibernated", "")
	case rec.IsStoppedOnRequest():
		return newSymptom(SignalStopped, healthtext.StoppedOnPurpose, "")
	case rec.Lifecycle().Stop.IsRecorded():
		return newSymptom(SignalStopped, "stopped", "a run stopped the VM, and has not started it again")
	}

	t := g.VM.GetLastStop()
	since := g.Host.Time(t.GetEnded())
	if since.IsZero() || since.Before(g.Record.Began) || g.wasHealthyAfter(since.Add(taskSlack)) {
		return newSymptom(SignalStopped, "stopped", "crashed, or shut down from inside the VM")
	}

	stopped := newSymptom(SignalStopped, "stopped", t.GetType()+" by "+t.GetUser())
	stopped.Since = since
	return stopped
}

// WasShutDown reports whether somebody shut the VM down cleanly through Proxmox.
func (g *Guest) WasShutDown() bool {
	since := g.stoppedSymptom().Since
	return g.Situation == Stopped && !since.IsZero() && g.VM.GetLastStop().GetType() == "qmshutdown"
}

// WasShutDownByUser reports whether somebody shut the VM down in Proxmox while its host kept running.
func (st *State) WasShutDownByUser(g *Guest) bool {
	return g.WasShutDown() && !g.Record.Recreating && !g.Host.BootedAfter(g.Host.Time(g.VM.GetLastStop().GetEnded()), st.Now)
}

// OffOnPurpose reports whether a person has asked that a guest stays off. Every other stop is a fault.
func (st *State) OffOnPurpose(g *Guest) bool {
	byUser := g.VM.GetHibernated() || st.WasShutDownByUser(g)
	return g.Record.IsStoppedOnRequest() || (byUser && g.Record.StartFailure == "")
}

// OffSinceBoot reports whether a VM went down with its host and has not been started since.
func (st *State) OffSinceBoot(g *Guest) bool {
	boot := st.Now.Add(-time.Duration(g.Host.Obs.GetUptimeSeconds()) * time.Second)
	return boot.Before(st.Now) && g.wasHealthyAfter(time.Time{}) && !g.wasHealthyAfter(boot) && !g.Host.Time(g.VM.GetLastStop().GetEnded()).After(boot)
}

func pausedSymptom(vm *homelabv1.VirtualMachine) Symptom {
	switch vm.GetQemuStatus() {
	case "io-error":
		return newSymptom(SignalIOError, "", "paused by an I/O error of its disk")
	case "internal-error":
		return newSymptom(SignalInternalError, "", "QEMU had an internal error")
	case "guest-panicked":
		return newSymptom(SignalPanicked, "", "its kernel panicked")
	}
	return newSymptom(SignalPaused, "paused", vm.GetPowerReason())
}
