package records

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/change"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// Result holds what is known about a step that succeeded.
type Result struct {
	Now     time.Time
	Learned *agentv1.Learned
	// Started is true if this run has started the guest.
	Started bool
	// Withheld are the paths of the manifests that a joining server did not get.
	Withheld []string
}

// RecordStepSuccess returns what must be stored after a step has succeeded. For the cordon of a drain, see MarkCordoned.
func (r *Run) RecordStepSuccess(s *homelabv1.Step, known Lookup, res Result) []Write {
	guest := s.GetGuest()
	old, recorded := known(guest)
	switch subject := action.Of(s.GetAction()).Subject; {
	case subject == action.OldDisk:
		return r.recordFreedDisk(s, old)
	case subject != action.VM && subject != action.Cluster:
		return nil
	case RenamesPlaceholder(s):
		return renameDeletedGuest(s, known)
	}

	managed := func(change func(*Guest)) []Write {
		if !recorded || r.sp.Guests[guest] == nil {
			return nil
		}
		return []Write{Update(guest, change)}
	}

	switch s.GetAction() {
	case homelabv1.Action_ACTION_ROLLBACK, homelabv1.Action_ACTION_CHECK, homelabv1.Action_ACTION_DRAIN, homelabv1.Action_ACTION_DEFRAG, homelabv1.Action_ACTION_DISARM,
		homelabv1.Action_ACTION_SNIPPET, homelabv1.Action_ACTION_DOWNLOAD, homelabv1.Action_ACTION_AWAIT, homelabv1.Action_ACTION_REMOVE_KERNELS:
		return nil
	case homelabv1.Action_ACTION_VERIFY_CLUSTER:
		return managed(func(rec *Guest) {
			rec.ClusterUnverified = false
			rec.ClusterVerifyFailure = ""
		})
	case homelabv1.Action_ACTION_RETIRE:
		return []Write{recordRetirement(s)}
	case homelabv1.Action_ACTION_SOAK:
		return managed(func(rec *Guest) { rec.BackAt = time.Time{} })
	case homelabv1.Action_ACTION_UNCORDON:
		return managed(func(rec *Guest) {
			rec.Cordoned = false
			rec.CordonManaged = false
			rec.Outage.Drains = false
			rec.BackAt = res.Now
		})
	case homelabv1.Action_ACTION_LABEL:
		return managed(func(rec *Guest) {
			m := r.sp.Guests[guest].K3s
			node := cmp.Or(r.hosts[rec.Host].GetNodeName(), rec.Host)
			rec.NodeLabels = m.LabelsOn(node)
			rec.NodeTaints = m.Taints
		})
	case homelabv1.Action_ACTION_TAKEOVER:
		return managed(func(rec *Guest) {
			g := r.sp.Guests[guest]
			rec.setAppliedK3sConfig(r.sp, g)
			rec.K3sFiles = k3s.EffectiveSums(rec.Installation, r.sp.K3s.FilesOf(g.K3s))
			rec.BackAt = res.Now
		})
	case homelabv1.Action_ACTION_UPDATE:
		return managed(func(rec *Guest) {
			had := rec.K3sFiles
			rec.setAppliedK3sConfig(r.sp, r.sp.Guests[guest])
			if r.sp.K3s.Charts().KeepManifests(s.GetChanges()) {
				rec.keepManifests(had)
			}
			if s.GetRestarts() {
				rec.BackAt = res.Now
			}
		})
	case homelabv1.Action_ACTION_DESTROY:
		switch purged := r.Purges(guest); {
		case purged && old.RollbackDiskVM.UUID == "": // a retained system disk needs the recorded MACs for its network
			return []Write{Delete(guest)}
		case purged:
			return []Write{Update(guest, func(rec *Guest) {
				rec.Deleted = true
				rec.Joined = false
			})}
		case len(r.purpose.Deleted) > 0 || r.purpose.Destroys:
			return managed(func(rec *Guest) { rec.Deleted = true })
		}
		return nil
	case homelabv1.Action_ACTION_LEAVE:
		if !recorded {
			return nil // the Node or etcd member belonged to a guest without a record
		}
	case homelabv1.Action_ACTION_ATTACH:
		// An undo updates the record when the step begins. If the guest is gone, the step only removed the empty placeholder VM.
		if gone := old.UUID == "" && r.sp.Guests[guest] == nil; action.VariantOf(s).OnRetainedDisk() || !recorded || gone {
			return nil
		}
	default:
	}

	writes := []Write{r.recordStepResult(s, old, res)}
	if action.VariantOf(s).Renames() {
		writes = append(writes, Delete(s.GetWas()))
	}
	return writes
}

// renameDeletedGuest gives the record of a deleted guest the new name that the VM with its disks has got.
func renameDeletedGuest(s *homelabv1.Step, known Lookup) []Write {
	old, recorded := known(s.GetWas())
	if !recorded {
		return nil
	}
	if present, _ := known(s.GetGuest()); old.UUID != "" && present.UUID == "" {
		return []Write{Put(old.WithName(s.GetGuest())), Delete(s.GetWas())}
	}
	return []Write{Delete(s.GetWas())}
}

// recordFreedDisk records that a guest's retained disk or placeholder VM is gone. The placeholder VM of a deleted guest is
// destroyed together with all data disks of that guest.
func (r *Run) recordFreedDisk(s *homelabv1.Step, old Guest) []Write {
	if old.UUID == "" {
		return nil
	}

	return []Write{Update(s.GetGuest(), func(rec *Guest) {
		if action.VariantOf(s).OnRetainedDisk() {
			rec.forgetSystem(s.GetGeneration())
			return
		}
		if rec.Placeholder.VMID == s.GetHolderVmid() {
			rec.Placeholder = PlaceholderVM{}
		}
		if rec.Lifecycle().VM == VMDeleted || r.purpose.Destroys {
			rec.DataDisks = nil
		}
	})}
}

// recordStepResult records what a step has done to its guest, and found out about it. old is the record until now.
func (r *Run) recordStepResult(s *homelabv1.Step, old Guest, res Result) Write {
	g := old.AsCreated(r.sp.Guests[s.GetGuest()])
	return Update(s.GetGuest(), func(rec *Guest) {
		if s.GetAction() == homelabv1.Action_ACTION_ADOPT && !action.VariantOf(s).Renames() {
			*rec = r.AdoptionRecord(s, old)
		}
		if action.Of(s.GetAction()).Joins && !rec.Lifecycle().InCluster() && g != nil {
			rec.recordFirstJoin(r.sp, g, res.Withheld)
		}
		rec.recordLearned(s.GetAction(), res.Learned, g != nil && g.IsK3sNode(), res.Now)
		r.recordVMChange(rec, s, res.Started)
	})
}

// recordVMChange writes into rec what a step has changed in the VM.
func (r *Run) recordVMChange(rec *Guest, s *homelabv1.Step, started bool) {
	guest := s.GetGuest()
	if action.Of(s.GetAction()).Subject == action.VM && rec.UUID == s.GetUuid() {
		rec.Host = s.GetHost() // Proxmox may have moved the VM
	}

	switch s.GetAction() {
	case homelabv1.Action_ACTION_MIGRATE:
		rec.MovedFrom = rec.Host
		rec.Host = s.GetTarget()
	case homelabv1.Action_ACTION_CREATE, homelabv1.Action_ACTION_CHANGE:
		r.recordAppliedSettings(rec, s)
		if r.purpose.Returns { // the old settings count as the Spec's again, so that a later apply still removes them
			rec.Applied = change.Union(rec.LastApplied(), cmp.Or(rec.Outage.LastApplied, rec.LastApplied()))
			rec.Move.OnbootOff = false
		}
	case homelabv1.Action_ACTION_MOVE:
		rec.RecordMounts(s.GetMoves())
	case homelabv1.Action_ACTION_MOUNT:
		rec.RecordMounts(s.GetChanges())
	case homelabv1.Action_ACTION_DETACH:
		if s.GetRestarts() {
			rec.ReleaseDisks(s.GetSlots())
		}
	case homelabv1.Action_ACTION_ATTACH:
		if g := r.sp.Guests[guest]; g != nil {
			rec.AttachDisks(s.GetSlots(), DataDisks(r.sp, g))
		}
	case homelabv1.Action_ACTION_BOOT:
		if inside := change.ResolveAddresses(rec.GuestSettings, rec.Addresses, started); inside != nil {
			rec.GuestSettings = inside
		}
	case homelabv1.Action_ACTION_ADOPT:
		if rec.Applied == nil && action.VariantOf(s) != action.ReclaimVM {
			r.recordAppliedSettings(rec, s)
		}
		if action.IsOfMove(s) {
			rec.endMove(r.VM(s))
		}
	case homelabv1.Action_ACTION_START:
		rec.forgetMissingCopy(r.hosts)
	case homelabv1.Action_ACTION_STOP:
		if !r.Recreates(guest) && !r.Purges(guest) {
			rec.StoppedByHomelab = true
		}
	case homelabv1.Action_ACTION_LEAVE:
		rec.Removed = r.purpose.Removes
	case homelabv1.Action_ACTION_CLEAN:
		rec.Joined = rec.Lifecycle().InCluster() && r.StepOf(guest, homelabv1.Action_ACTION_JOIN) == nil // it joins as a new node
	default:
	}
}

// recordFirstJoin records the settings that a guest gets with its first join. withheld are the manifests that it did not get.
func (r *Guest) recordFirstJoin(sp *spec.Spec, g *spec.Guest, withheld []string) {
	r.Role = RoleOf(g)
	r.Removed = false
	r.setAppliedK3sConfig(sp, g)
	for _, f := range sp.K3s.Files(k3s.Server) {
		if slices.Contains(withheld, f.Path) {
			delete(r.K3sFiles, f.Setting)
		}
	}
	r.NodeLabels = g.K3s.LabelList()
	r.NodeTaints = g.K3s.Taints

	if r.GuestSettings == nil {
		return
	}
	inside := change.GuestSettings(sp, g)
	for _, setting := range []string{"k3s.role", "k3s.labels"} {
		r.GuestSettings[setting] = inside[setting]
	}
}

// setAppliedK3sConfig records that the node has the k3s settings and files of the Spec.
func (r *Guest) setAppliedK3sConfig(sp *spec.Spec, g *spec.Guest) {
	r.K3s = k3s.Comparable(k3s.SettingsForRole(g.K3s.Role, sp.K3s.ConfigOf(g.K3s)))
	r.Updating = false
	r.K3sFiles = k3s.Sums(sp.K3s.FilesOf(g.K3s))
}

// keepManifests records that a server still has the manifests with the digests in had.
func (r *Guest) keepManifests(had map[string]string) {
	isManifest := func(name, _ string) bool { return strings.HasPrefix(name, k3s.ManifestSettings) }
	maps.DeleteFunc(r.K3sFiles, isManifest)
	for name, sum := range had {
		if isManifest(name, sum) {
			r.K3sFiles[name] = sum
		}
	}
}

// recordLearned records what the agent found out during a step.
func (r *Guest) recordLearned(a homelabv1.Action, l *agentv1.Learned, isNode bool, now time.Time) {
	if len(l.GetMacs()) > 0 {
		r.MACs = l.GetMacs()
	}
	r.recordSystemFacts(l)
	if found := PlainAddresses(l.GetAddresses()); len(found) > 0 {
		r.Addresses = found
	}
	if l.GetImageSha256() != "" {
		r.ImageSHA256 = l.GetImageSha256()
	}
	if l.GetCdromSha256() != "" {
		r.CDROMSHA256 = l.GetCdromSha256()
	}

	ready := action.Of(a).Joins
	if ready {
		r.Joined = true
		r.ClusterDiscarded = false
		r.OlderCopy = false
		r.EarlierNode = ""
	}
	r.SetEtcdMember(l.GetEtcdMember())

	switch a {
	case homelabv1.Action_ACTION_CLEAN:
		r.CleanedAt = now
		r.Installation = nil
		r.ClusterDiscarded = false
		r.OlderCopy = false
	case homelabv1.Action_ACTION_BOOT:
		ready = !isNode
	case homelabv1.Action_ACTION_START:
		r.StoppedByHomelab = false
		r.Outage = Outage{Owner: r.Outage.Owner, Drains: r.Outage.Drains}
		r.StartFailure = ""
	case homelabv1.Action_ACTION_VERIFY:
		r.Unverified = false
		r.VerifyFailure = ""
	case homelabv1.Action_ACTION_SAVE:
		r.SavedConfig = string(l.GetConfig())
		r.SavedAt = now
		r.Volumes = nil
		for _, v := range l.GetVolumes() {
			r.Volumes = append(r.Volumes, v.GetVolid())
		}
	case homelabv1.Action_ACTION_LEAVE:
		r.Joined = false
		r.Cordoned = false
		r.CordonManaged = false
	case homelabv1.Action_ACTION_ATTACH:
		r.Placeholder = PlaceholderVM{}
	default:
	}

	if !ready {
		return
	}
	r.Recreating = false
	if r.ReadyAt.IsZero() {
		r.ReadyAt = now
	}
}

// recordSystemFacts records what the agent has read from the guest's system disk.
func (r *Guest) recordSystemFacts(l *agentv1.Learned) {
	r.MachineID = cmp.Or(l.GetMachineId(), r.MachineID)
	r.NodeName = cmp.Or(l.GetNodeName(), r.NodeName)
	r.User = cmp.Or(l.GetUser(), r.User)
	if len(l.GetHostKeys()) > 0 {
		r.HostKeys = l.GetHostKeys()
	}
	disk := DiskOrigin{UUID: l.GetDiskUuid(), Generation: l.GetDiskGeneration()}
	if disk.UUID != "" && !r.HasAdoptedDisk() && disk != r.SystemDiskOf(r.UUID, r.Generation) {
		r.Disk = disk
		r.Image = ""
		r.ImageSHA256 = ""
	}
}
