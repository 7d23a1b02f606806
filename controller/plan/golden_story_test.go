package plan_test

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/tools/txtar"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
)

type story struct {
	want assess.Desired
	seen assess.Observed
	now  time.Time
	key  mark.Key
	// stages is nil unless the story is an update or a reboot. Then want asks for its first stage.
	stages []plan.Stage
}

// plans returns the plan, or the preview of each stage. Of the stages that follow a reboot, it has only the titles.
func (s *story) plans() (all []*homelabv1.Plan) {
	if s.stages == nil {
		return []*homelabv1.Plan{s.plan()}
	}
	for _, part := range s.stages {
		want := s.want
		p := &homelabv1.Plan{Title: part.Op.Maintenance.Title}
		want.Operation = part.Op
		if !part.Op.Is(assess.OpUndrain, assess.OpHealthCheck) {
			p = plan.Make(want, s.seen, s.now)
		}
		all = append(all, p)
	}
	return all
}

func (s *story) addresses() []string {
	var all []string
	for _, g := range s.want.Spec.Guests {
		for _, nic := range g.NICs {
			if nic.Address.IsValid() {
				all = append(all, nic.Address.Addr().String())
			}
		}
	}
	return all
}

func parseStory(t *testing.T, archive *txtar.Archive) *story {
	t.Helper()
	key, err := mark.NewKey(bytes.Repeat([]byte{9}, mark.KeySize))
	if err != nil {
		t.Fatal(err)
	}

	s := &story{now: time.Date(2026, 11, 22, 14, 2, 0, 0, time.UTC), key: key}
	files := sections(t, archive)
	parsed, faults := spec.Parse("homelab.yaml", files["homelab.yaml"])
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}

	useHarshestPolicy(parsed)
	s.want = assess.Desired{Spec: parsed, Fleet: parsed.Name, Guests: map[string]records.Guest{}}
	s.seen = assess.Observed{Hosts: map[string]inventory.Observed{}}
	s.readRecords(t, files["remembered.yaml"])
	s.readRequests(t, files["asked.yaml"], files["history.yaml"])

	var cluster any
	unmarshalYAML(t, files["cluster.yaml"], &cluster)
	if external, ok := files["existing.yaml"]; ok {
		var node any
		unmarshalYAML(t, external, &node)
		s.seen.External = &homelabv1.K3SLook{}
		fillMessage(t, s.seen.External.ProtoReflect(), node)
	}
	for _, name := range parsed.HostNames() {
		text, ok := files["seen/"+name+".yaml"]
		if !ok {
			text = []byte("{}")
		}
		s.readObservation(t, name, text, cluster)
	}

	s.readInspection(t, files["inspection.yaml"])
	var asked struct{ Upkeep *plan.MaintenanceRequest }
	unmarshalYAML(t, files["asked.yaml"], &asked)
	if asked.Upkeep != nil {
		asked.Upkeep.NoRestart = s.want.NoRestart
		s.stages = plan.Stages(*asked.Upkeep, []*assess.State{assess.Of(s.want, s.seen, s.now)})
		s.want.Operation = s.stages[0].Op
	}
	return s
}

// useHarshestPolicy treats a story without a policy as if its defaults said recreate. With the default policy, a start would come
// first, and hide whether the guards against a recreation work.
func useHarshestPolicy(sp *spec.Spec) {
	for _, g := range sp.Guests {
		switch {
		case !g.OmitsPolicy:
		case g.K3s == nil:
			g.OnUnhealthy = spec.PolicyRestart
		default:
			g.OnUnhealthy = spec.PolicyRecreate
		}
	}
}

// readInspection reads inspection.yaml: the packages of guests, and what depends on hosts.
func (s *story) readInspection(t *testing.T, text []byte) {
	t.Helper()
	var r struct{ Guests, Hosts, K3s map[string]any }
	unmarshalYAML(t, text, &r)
	found := assess.Inspection{Guests: map[string]*homelabv1.Packages{}, Hosts: map[string]*homelabv1.HostInspection{}}
	for name, given := range r.Guests {
		found.Guests[name] = &homelabv1.Packages{}
		fillMessage(t, found.Guests[name].ProtoReflect(), given)
	}
	for name, given := range r.Hosts {
		found.Hosts[name] = &homelabv1.HostInspection{}
		fillMessage(t, found.Hosts[name].ProtoReflect(), given)
	}
	found.K3s = map[string]*homelabv1.K3SLook{}
	for name, given := range r.K3s {
		found.K3s[name] = &homelabv1.K3SLook{}
		fillMessage(t, found.K3s[name].ProtoReflect(), given)
	}
	s.want.Inspection = found
}

// readRecords reads remembered.yaml.
func (s *story) readRecords(t *testing.T, text []byte) {
	t.Helper()
	var r struct {
		Paused    string
		Removed   map[string]bool
		Replaced  map[string]int32   // the VMID of each guest's replaced VM
		Unmanaged map[string]int32   // the VMID of each server outside the Spec
		LastVMIDs map[string][]int32 `yaml:"lastVMIDs"`
		Cluster   *struct {
			First     string
			CA        string `yaml:"ca"`
			Snapshot  string // the snapshot that the cluster is restored from
			Restoring string
		}
		Guests map[string]struct {
			Host       string
			VMID       int32
			Generation int32
			Machine    string
			Joined     bool
			GivenUp    bool `yaml:"givenUp"`
			Removed    bool
			Etcd       []string // the names of its etcd members, the latest last
			Made       bool
			Adopted    bool
			Unverified bool
			Failed     string // why its verify commands have failed
			K3sVerify  struct {
				Unverified bool
				Failed     string
			} `yaml:"k3sVerify"`
			Restarting     bool
			Mounts         map[string]string
			Memory         int64
			Ready          string
			Began          string
			Failures       int
			Tried          []string // ACTION or ACTION 13:58
			Resting        bool
			SQLite         bool
			Recreating     bool
			Cordoned       bool
			OldNode        *records.NodeSettings `yaml:"oldNode"`
			Deleted        bool
			Last           *records.LastSettings
			Back           string
			Holder         int32
			RollbackDiskVM int32 `yaml:"keeper"` // the VM with the most recently retained system disk
			Disk           int32 // the generation of the old system disk that it got back
			Data           []string
			SeenMounts     map[string]string `yaml:"seenMounts"` // by slot
			KeptMounts     map[string]string `yaml:"keptMounts"` // of the system disk of generation 1, in VM 200
			Node           string
			Role           string
			Image          string            // NAME or NAME DIGEST
			AtAdoption     map[string]string `yaml:"atAdoption"` // the digests that were not those of the Spec
			Inside         map[string]string // where it has other settings than the Spec says; unset is unknown
		}
		Images  map[string]string // the digest that a name stands for
		Drained map[string]struct {
			At     string
			Boot   string
			Guests []string
		}
	}
	unmarshalYAML(t, text, &r)

	s.want.Paused = r.Paused
	s.want.LastVMIDs = r.LastVMIDs
	s.want.Images = map[string]records.Image{}
	s.want.Removed = r.Removed
	s.want.Replaced = map[string]records.ReplacedVM{}
	for name, vmid := range r.Replaced {
		s.want.Replaced[uuidOf(vmid)] = records.ReplacedVM{Guest: name, VMID: vmid, UUID: uuidOf(vmid), Generation: 1}
	}
	s.want.VerifyMark = assess.VerifyWith(s.key, s.want.Fleet, s.want.Replaced)

	for _, name := range slices.Sorted(maps.Keys(r.Unmanaged)) {
		s.want.Unmanaged = append(s.want.Unmanaged, records.UnmanagedNode{Name: name, EtcdMember: name + "-0a1b2c3d", VMUUID: uuidOf(r.Unmanaged[name])})
	}

	s.want.Drained = map[string]records.Drain{}
	for host, d := range r.Drained {
		s.want.Drained[host] = records.Drain{At: s.parseTime(t, d.At), BootID: d.Boot, Guests: d.Guests}
	}
	for name, digest := range r.Images {
		s.want.Images[name] = records.Image{Source: records.SourceOf(s.want.Spec.Images[name]), SHA256: digest, Bytes: 600 << 20, VirtualBytes: 3584 << 20}
	}
	if r.Cluster != nil {
		s.want.Cluster = &homelabv1.ClusterRecord{FirstGuest: r.Cluster.First, CaHash: r.Cluster.CA, Restoring: r.Cluster.Restoring}
		if name := r.Cluster.Snapshot; name != "" {
			s.want.Cluster.Restoration = &homelabv1.Restoration{Snapshot: &homelabv1.Snapshot{Name: name, At: timestamppb.New(s.now.Add(-5 * time.Minute))}}
		}
	}

	for name, g := range r.Guests {
		s.want.Guests[name] = records.Guest{
			Name: name, Host: g.Host, VMID: g.VMID, UUID: uuidOf(g.VMID), Generation: max(g.Generation, 1), MachineID: g.Machine,
			Joined: g.Joined, TrackedSinceCreation: g.Made, Unverified: g.Unverified, Mounts: g.Mounts, MemoryBytes: g.Memory,
			ReadyAt: s.parseTime(t, g.Ready), Began: s.parseTime(t, g.Began), Failures: g.Failures, StoppedByHomelab: g.Resting, SQLite: g.SQLite, Recreating: g.Recreating, Cordoned: g.Cordoned,
			BackAt: s.parseTime(t, g.Back), NodeName: g.Node, Role: spec.Role(g.Role), ClusterDiscarded: g.GivenUp, Removed: g.Removed,
			EtcdMembers: g.Etcd, OldNode: g.OldNode,
			Deleted: g.Deleted, LastSettings: g.Last, Restarting: g.Restarting,
			VerifyFailure: g.Failed, ClusterUnverified: g.K3sVerify.Unverified, ClusterVerifyFailure: g.K3sVerify.Failed,
		}

		r := s.want.Guests[name]
		if g.Inside != nil {
			r.GuestSettings = change.GuestSettings(s.want.Spec, s.want.Spec.Guests[name])
			maps.Copy(r.GuestSettings, g.Inside)
		}
		if g.AtAdoption != nil {
			r.AtAdoption = change.Digests(s.want.Spec, s.want.Spec.Guests[name])
			maps.Copy(r.AtAdoption, g.AtAdoption)
		}
		r.Image, r.ImageSHA256, _ = strings.Cut(g.Image, " ")
		if g.Generation == 0 && g.VMID != 0 && g.Adopted {
			r.Generation = 0
		}

		if g.Holder != 0 {
			r.Placeholder = records.PlaceholderVM{VMID: g.Holder, UUID: uuidOf(g.Holder)}
		}
		if g.Disk != 0 {
			r.Disk = records.DiskOrigin{UUID: r.UUID, Generation: g.Disk}
		}
		if g.SeenMounts != nil {
			r.SeenMounts = &homelabv1.GuestSystem{}
		}
		for slot, folder := range g.SeenMounts {
			r.SeenMounts.Mounts = append(r.SeenMounts.Mounts, &homelabv1.DiskMount{Slot: slot, Path: folder, Supported: true})
		}
		if g.KeptMounts != nil {
			r.RetainedSystems = map[int32]records.System{1: {Mounts: g.KeptMounts, RollbackDiskVM: uuidOf(200)}}
		}
		if g.RollbackDiskVM != 0 {
			r.RollbackDiskVM = records.RollbackDiskVM{VMID: g.RollbackDiskVM, UUID: uuidOf(g.RollbackDiskVM)}
		}

		for _, slot := range g.Data {
			r.DataDisks = append(r.DataDisks, records.Disk{Slot: slot, Storage: "local", Size: 1 << 30})
		}
		for _, action := range g.Tried {
			action, at, _ := strings.Cut(action, " ")
			r.Attempts = append(r.Attempts, records.Attempt{Action: homelabv1.Action(homelabv1.Action_value["ACTION_"+strings.ToUpper(action)]), At: s.parseTime(t, at)})
		}
		s.want.Guests[name] = r
	}
}

// parseTime parses a time on the story's day, such as 13:58. It returns zero for an empty text.
func (s *story) parseTime(t *testing.T, text string) time.Time {
	t.Helper()
	if text == "" {
		return time.Time{}
	}
	clock, err := time.Parse("15:04:05", text+":00"[max(0, len(text)-5):])
	if err != nil {
		t.Fatal(err)
	}
	return time.Date(2026, 11, 22, clock.Hour(), clock.Minute(), clock.Second(), 0, time.UTC)
}

// readRequests reads asked.yaml, which has the user's request and confirmations, and history.yaml, which has the start time of
// each signal.
func (s *story) readRequests(t *testing.T, asked, history []byte) {
	t.Helper()
	var a struct {
		Destroy       []string
		Operation     *assess.Operation
		Snapshot      struct{ Name, At, Version, Settings string } // for restore
		Heal          bool
		Escalate      bool
		Delete        map[string]string
		Prune         bool
		TakeOver      []string        `yaml:"takeOver"`
		OfOthers      map[string]bool `yaml:"ofOthers"`
		NoRestart     bool            `yaml:"noRestart"`
		IgnoreBudgets map[string]bool `yaml:"ignoreBudgets"`
		// VolumesUnknown is true if the cluster never listed its volumes.
		VolumesUnknown bool `yaml:"volumesUnknown"`
	}
	unmarshalYAML(t, asked, &a)

	s.want.Operation = a.Operation
	s.want.HealOnly = a.Heal
	s.want.NoRestart = a.NoRestart
	s.want.Destroy = map[string]bool{}
	s.want.IgnoreBudgets = a.IgnoreBudgets
	s.want.Escalate = a.Escalate
	s.want.Delete = a.Delete
	s.want.Prune = a.Prune
	s.want.TakeOver = a.TakeOver
	s.want.GuestsOfOtherSpecs = a.OfOthers
	if a.Snapshot.Name != "" {
		s.want.Operation.Snapshot = &homelabv1.Snapshot{Name: a.Snapshot.Name, At: timestamppb.New(s.parseTime(t, a.Snapshot.At)), K3SVersion: a.Snapshot.Version}
	}
	if a.Snapshot.Settings != "" {
		s.want.Operation.Snapshot.ServerSettings = []string{a.Snapshot.Settings}
	}
	for _, name := range a.Destroy {
		s.want.Destroy[name] = true
	}

	var h map[string][]struct{ Signal, Since, Last, Text string }
	unmarshalYAML(t, history, &h)
	s.want.History = map[string]assess.History{}
	for name, list := range h {
		for _, x := range list {
			last := s.now
			if x.Last != "" {
				last = s.parseTime(t, x.Last)
			}
			s.want.History[name] = append(s.want.History[name], assess.Symptom{
				Signal: assess.Signal(x.Signal), Since: s.parseTime(t, x.Since), Last: last, UUID: uuidOf(int32(s.want.Spec.Guests[name].VMID)), Text: x.Text,
			})
		}
	}

	for name, g := range s.want.Guests {
		if told := func(x assess.Symptom) bool { return x.Signal == assess.SignalVolumes }; !a.VolumesUnknown && !slices.ContainsFunc(s.want.History[name], told) {
			s.want.History[name] = append(s.want.History[name], assess.Symptom{Signal: assess.SignalVolumes, UUID: g.UUID})
		}
	}
}

func uuidOf(vmid int32) string { return fmt.Sprintf("11111111-0000-4000-8000-%012d", vmid) }

// readObservation reads seen/HOST.yaml.
func (s *story) readObservation(t *testing.T, name string, text []byte, cluster any) {
	t.Helper()
	var r struct {
		State       string
		Since       string
		Reason      string
		Clock       time.Duration
		Observation any
		VMs         []map[string]any          `yaml:"vms"`
		Looks       map[string]map[string]any `yaml:"looks"`
	}
	unmarshalYAML(t, text, &r)

	state := homelabv1.HostState_HOST_STATE_ONLINE
	if !s.want.Spec.Hosts[name].Enabled {
		state = homelabv1.HostState_HOST_STATE_DISABLED
	}
	if r.State != "" {
		state = homelabv1.HostState(homelabv1.HostState_value["HOST_STATE_"+strings.ToUpper(strings.ReplaceAll(r.State, "-", "_"))])
	}

	h := inventory.Observed{State: state, Reason: r.Reason, ClockOffset: r.Clock, Probes: map[string]*homelabv1.GuestLook{}}
	if r.Since != "" {
		since, err := time.Parse("15:04", r.Since)
		if err != nil {
			t.Fatal(err)
		}
		h.Since = time.Date(2026, 11, 22, since.Hour(), since.Minute(), 0, 0, time.UTC)
	}

	if state == homelabv1.HostState_HOST_STATE_ONLINE || state == homelabv1.HostState_HOST_STATE_DEGRADED {
		h.Observation = s.healthyObservation(t, name)
		if r.Observation != nil {
			fillMessage(t, h.Observation.ProtoReflect(), r.Observation)
		}
		for _, vm := range r.VMs {
			h.Observation.Vms = append(h.Observation.Vms, s.vm(t, name, vm))
		}
		for _, e := range h.Observation.GetClusterVmids() {
			if e.GetMark() == "ours" {
				e.Uuid = uuidOf(e.GetVmid())
				e.Mark = mark.Make(s.key, s.want.Fleet, e.GetName(), e.GetVmid(), e.GetUuid(), 1)
			}
		}
		for _, intent := range h.Observation.GetIntents() {
			intent.Identity.Fleet, intent.Identity.Uuid = s.want.Fleet, uuidOf(intent.GetIdentity().GetVmid())
		}
	}

	for guest, probe := range r.Looks {
		h.Probes[guest] = s.guestProbe(t, guest, probe, cluster)
	}
	s.seen.Hosts[name] = h
}

const healthyHost = `
pve_cluster: "yes"
quorate: "yes"
pve_cluster_name: lab
driver: "yes"
uptime_seconds: 86400
memory_bytes: 32GiB
cpus: 8
root_used_percent: 30
boot_id: first
uptimes: {}
memory_use: {}
k3s_cache: {arch: amd64}
file_roots: [/srv, /var/lib/homelab]
pools_known: "yes"
bridges_known: "yes"
bridges:
- {name: vmbr0, kind: linux, ports: [eno1], up: "yes", carrier: "yes", vlan_aware: "yes", mtu: 1500}
- {name: vmbr1, kind: linux, ports: [eno2], up: "no: administratively down", carrier: "no", vlan_aware: "no", mtu: 1500}
storages_known: "yes"
storages:
- {name: local, type: dir, content: [images, snippets, iso], active: "yes", total_bytes: 500GiB, free_bytes: 200GiB, space_known: "yes", path: /var/lib/vz}
vms_known: "yes"
cluster_vmids_known: "yes"
`

func (s *story) healthyObservation(t *testing.T, name string) *homelabv1.Observation {
	t.Helper()
	o := &homelabv1.Observation{Host: name, NodeName: name}
	var node any
	unmarshalYAML(t, []byte(healthyHost), &node)
	fillMessage(t, o.ProtoReflect(), node)
	for _, other := range s.want.Spec.HostNames() {
		o.PveNodes = append(o.PveNodes, &homelabv1.PveNode{Name: other, Online: true})
	}
	return o
}

// vm builds a VM of the story. With the key `guest`, the VM is ours and matches the Spec. With `hardware: null`, its
// driver reports no hardware.
func (s *story) vm(t *testing.T, host string, given map[string]any) *homelabv1.VirtualMachine {
	t.Helper()
	vm := &homelabv1.VirtualMachine{
		Readable: &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_YES}, Power: homelabv1.Power_POWER_RUNNING,
	}
	guest, _ := given["guest"].(string)
	generation := int32(1)
	if n, ok := given["generation"].(int); ok {
		generation = int32(n)
	}
	delete(given, "guest")
	delete(given, "generation")
	hardware, setsHardware := given["hardware"]
	if hardware == nil {
		delete(given, "hardware")
	}

	storage, _ := s.want.Spec.Hosts[host].Storage(assess.KindDisks)
	_, recorded := s.want.Guests[guest]
	isGuest := recorded || s.want.Spec.Guests[guest] != nil
	if isGuest {
		vm.Disks = []*homelabv1.Disk{{Slot: "scsi0", Storage: storage, SizeBytes: 20 << 30}}
	}
	if g := s.want.Spec.Guests[guest]; g != nil {
		vm.Cpus = int32(g.CPUs)
		vm.MemoryBytes = g.Memory.Bytes
		vm.Onboot = g.OnBoot
		vm.Tags = g.Tags
		vm.Disks[0].SizeBytes = g.Disk
		for _, nic := range g.NICs {
			bridge, _ := s.want.Spec.Hosts[host].Bridge(nic.Network)
			vm.Bridges = append(vm.Bridges, bridge)
		}
	}

	vm.Name = guest
	fillMessage(t, vm.ProtoReflect(), given)
	if digits, ok := mark.TemplateOf(guest); ok {
		vm.Name = "hl-template-noble"
		vm.Template = vm.GetLock() == ""
		vm.Power = homelabv1.Power_POWER_STOPPED
		vm.Disks = []*homelabv1.Disk{{Slot: "scsi0", Storage: "local", SizeBytes: 3584 << 20}}
		guest = "template@" + digits
	}
	if guest != "" && vm.GetMark() == "" {
		vm.Uuid = uuidOf(vm.GetVmid())
		vm.Mark = mark.Make(s.key, s.want.Fleet, guest, vm.GetVmid(), vm.GetUuid(), generation)
	}
	if _, has := given["volumes"]; !has && isGuest {
		vm.Volumes = volumesOfDisks(vm)
	}
	if !setsHardware && s.want.Spec.Guests[guest] != nil {
		vm.Hardware = s.hardwareOf(host, guest)
	}
	if _, has := given["drives"]; !has {
		vm.Drives = plantest.DrivesOf(vm)
	}
	return vm
}

// hardwareOf returns the hardware that the Spec gives a guest. It returns nil if the host
// lacks a storage or a bridge for the guest.
func (s *story) hardwareOf(host, guest string) *homelabv1.Hardware {
	rec := s.want.Guests[guest]
	hw, err := change.Hardware(s.want.Spec, s.want.Spec.Hosts[host], s.want.Spec.Guests[guest], rec.MACs, rec.MemoryBytes)
	if err != nil {
		return nil
	}
	return plantest.WithBackups(hw)
}

// volumesOfDisks returns a volume for each disk of a VM, named as on a directory storage.
func volumesOfDisks(vm *homelabv1.VirtualMachine) (all []*homelabv1.Volume) {
	for i, d := range vm.GetDisks() {
		volid := fmt.Sprintf("%s:%d/vm-%[2]d-disk-%d.raw", d.GetStorage(), vm.GetVmid(), i)
		all = append(all, &homelabv1.Volume{Volid: volid, Slot: d.GetSlot(), SizeBytes: d.GetSizeBytes()})
	}
	return all
}

// guestProbe returns the probe result of a booted guest without k3s. With the key `member`, the guest is a node of the cluster
// in cluster.yaml.
func (s *story) guestProbe(t *testing.T, guest string, given map[string]any, cluster any) *homelabv1.GuestLook {
	t.Helper()
	yes := &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_YES}
	no := &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_NO}
	l := &homelabv1.GuestLook{
		Ssh: yes, GuestAgent: yes, CloudInit: yes, Booted: yes,
		K3S: &homelabv1.K3SLook{Looked: yes, ServerActive: no, AgentActive: no, ServerData: no, AgentData: no},
	}
	if isNode, _ := given["member"].(bool); isNode {
		if s.want.Spec.Guests[guest].IsServer() {
			l.K3S.ServerActive = yes
			l.K3S.ServerData = yes
			fillMessage(t, l.GetK3S().ProtoReflect(), cluster)
		} else {
			l.K3S.AgentActive = yes
			l.K3S.AgentData = yes
		}
	}
	delete(given, "member")
	fillMessage(t, l.ProtoReflect(), given)
	return l
}
