package status

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/text/redact"
)

// Guests returns the status of each guest of the Spec, sorted by name.
func Guests(st *assess.State) []*controllerv1.GuestStatus {
	var list []*controllerv1.GuestStatus
	for _, g := range st.Guests {
		s := guestStatus(g, st.Desired.Guests[g.Name])
		c := g.Condition
		s.Health = healths[c.Health]
		s.Reason = c.Reason
		s.Evidence = new(human.FirstLine(c.Evidence()))
		s.Since = Timestamp(c.Since)
		s.Signal = string(c.Signal)
		s.Until = Timestamp(c.Until)
		s.StoppedBy = stoppedBy(g)

		s.Look = withoutSecrets(g.Probe)
		s.Parked = g.WhyRepairSuspended()
		s.PartlySilent = assess.WarnIfPartlyUnreachable(st, g).Text
		s.LateOnce = st.IsLateOnlyOnce(g)
		s.StoppedOnPurpose = s.GetStoppedOnPurpose() || st.OffOnPurpose(g)
		s.Outdated = st.Outdated(g).Any()
		s.ImageUnknown = g.VM != nil && g.Record.ImageSHA256 == ""
		s.NeedsSnippets = st.AwaitsCloudInitCopy(g)
		s.Voter = g.HasClusterData()
		s.OwnCordon = st.HasOwnCordon(g)
		s.LeftWithData = st.IsRemovedServerWithData(g)
		s.VerifyFailure = g.Record.HealthCheckFailure(st.Spec, g.Want)
		if v := st.CheckDeclared(g); v.Blocks() {
			s.UndeclaredNode = v.Note(g.Name, g.Want.Host)
		}

		if g.VM.GetStaleLock() {
			s.StaleLock = g.CheckLockAndTasks(nil).Note(g.Name, g.Want.Host)
		}
		if v := st.CheckStartable(g); v.Blocks() {
			s.CannotStart = v.Note(g.Name, g.Want.Host)
		}
		if fix := st.RestoreArchiveFix(g); fix.Exists() {
			s.ToRestore = remediation.ToProtos([]remediation.Fix{fix})
		}

		if st.IsInOpenMove(g) {
			s.MovingTo = g.SpecEntry.Host
		}

		s.Volumes = st.CoverageOf(g.Name)
		s.SetAside = g.Probe.GetSetAside()
		s.DataDisks = st.ExplainArchives(st.DataDisksOf(g))
		s.FileLosses = st.FileLossesOf(g)
		if a := st.FindRecentStaleArchive(g); a != nil {
			s.StaleArchive = &homelabv1.ArchiveTime{Volid: a.GetVolid(), At: a.GetAt()}
		}
		s.Tests = st.TestsOf(g)
		s.FailedBackup = st.FailedBackupOf(g)
		s.MissingMounts = missingMounts(g)
		for _, v := range st.UnclaimedFolders(g) {
			s.Unclaimed = append(s.Unclaimed, volumeMessage(v, s.GetNodeName()))
		}
		if inside := records.PlainAddresses(g.Probe.GetAddresses()); len(inside) > 0 {
			s.Addresses = inside
		}
		for _, at := range st.OldVMs(g.Name) {
			s.OldVms = append(s.OldVms, &controllerv1.OldVm{Host: at.Host, Vmid: at.VM.GetVmid()})
		}
		for _, at := range st.ConnectedCopies(g) {
			s.Copies = append(s.Copies, &controllerv1.GuestCopy{Host: at.Host, Vmid: at.VM.GetVmid(), Running: fact.IsYes(at.VM.GetProcess())})
		}
		list = append(list, s)
	}
	return list
}

// stoppedBy returns the Proxmox user whose qm stop has made a guest unhealthy, or "". An older task explains nothing.
func stoppedBy(g *assess.Guest) string {
	task := g.VM.GetLastStop()
	stoppedByOthers := g.Condition.Signal == assess.SignalStopped && !g.Record.Lifecycle().Stop.IsRecorded()
	coincides := g.Host != nil && g.Host.Time(task.GetEnded()).Sub(g.Condition.Since).Abs() < time.Minute
	if stoppedByOthers && coincides && task.GetType() == "qmstop" {
		return task.GetUser()
	}
	return ""
}

// withUnplaced adds the guests of a short Spec that its complete Spec leaves out, and names the pool of each guest.
func withUnplaced(list []*controllerv1.GuestStatus, written, complete *spec.Spec) []*controllerv1.GuestStatus {
	if written == nil || written.Open == nil {
		return list
	}

	for name, g := range written.Guests {
		if complete.Guests[name] == nil {
			list = append(list, &controllerv1.GuestStatus{
				Name: name, Role: assess.ProtoRole(g), Power: homelabv1.Power_POWER_ABSENT, Health: controllerv1.Health_HEALTH_UNKNOWN, Reason: assess.ReasonAbsent,
			})
		}
	}

	for _, g := range list {
		g.Pool = written.PoolOf(g.GetName())
	}
	slices.SortFunc(list, func(a, b *controllerv1.GuestStatus) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return list
}

// unmanagedGuestStatuses returns the status of recorded guests that are not in the Spec, sorted. reasons has the text for each. No agent
// probes them, so their health is unknown.
func unmanagedGuestStatuses(st *assess.State, reasons map[string]string) (list []*controllerv1.GuestStatus) {
	for _, name := range slices.Sorted(maps.Keys(reasons)) {
		s := guestStatus(st.Guest(name), st.Desired.Guests[name])
		s.Dropped = true
		s.Health = controllerv1.Health_HEALTH_UNKNOWN
		s.Reason = reasons[name]
		s.Voter = slices.ContainsFunc(st.Quorum.Voters, func(v *assess.Guest) bool { return v.Name == name })
		list = append(list, s)
	}
	return list
}

// guestStatus combines a guest's VM with its record.
func guestStatus(g *assess.Guest, rec records.Guest) *controllerv1.GuestStatus {
	s := &controllerv1.GuestStatus{
		Name: g.Name, Host: g.Want.Host, Vmid: rec.VMID, Uuid: rec.UUID, Generation: g.Record.Generation,
		Role: assess.ProtoRole(g.Want), Addresses: g.VM.GetAddresses(), Policy: string(g.Policy()), Adopted: g.Adopted(),
		Hardware: g.VM.GetHardware(), User: cmp.Or(rec.User, g.Want.User), HostKeys: rec.HostKeys,
		StoppedOnPurpose: rec.IsStoppedOnRequest(), Deleted: rec.Lifecycle().VM == records.VMDeleted,
		Removed: rec.Lifecycle().Membership == records.RemovedFromCluster, Recreating: rec.Recreating,
		Conflict: g.Situation == assess.Foreign || g.Situation == assess.Elsewhere || g.Situation == assess.Duplicated,
	}

	if s.GetVmid() == 0 {
		s.Vmid = int32(g.Want.VMID)
	}
	if g.VM != nil {
		s.Vmid = g.VM.GetVmid()
		s.Uuid = g.VM.GetUuid()
		s.Power = g.VM.GetPower()
		s.Hibernated = g.VM.GetHibernated()
		s.Generation = g.Owner.Generation
	}
	if g.Situation == assess.Absent {
		s.Power = homelabv1.Power_POWER_ABSENT
	}

	if g.Want.K3s != nil {
		s.NodeName = g.Want.NodeName()
	}
	if len(s.GetAddresses()) == 0 {
		s.Addresses = rec.Addresses
	}
	return s
}

var healths = map[assess.Health]controllerv1.Health{
	assess.Healthy:   controllerv1.Health_HEALTH_HEALTHY,
	assess.Booting:   controllerv1.Health_HEALTH_BOOTING,
	assess.Unhealthy: controllerv1.Health_HEALTH_UNWELL,
	assess.Standby:   controllerv1.Health_HEALTH_STANDBY,
	assess.Unknown:   controllerv1.Health_HEALTH_UNKNOWN,
}

// withoutSecrets returns a probe result that viewers may see. An agent removes only the usual secrets from k3s's settings,
// because the planner compares the others.
func withoutSecrets(probe *homelabv1.GuestLook) *homelabv1.GuestLook {
	config := probe.GetK3S().GetConfigYaml()
	if hidden := redact.Settings(config); hidden != config {
		probe = proto.CloneOf(probe)
		probe.K3S.ConfigYaml = hidden
	}
	return probe
}
