package plantest

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// Observed returns the world as agents and gossip would report it now.
func (w *World) Observed() assess.Observed {
	seen := assess.Observed{Hosts: map[string]inventory.Observed{}}
	_, _, quorum := w.Quorum()
	for _, name := range w.Spec.HostNames() {
		h := w.Hosts[name]
		switch {
		case !w.Spec.Hosts[name].Enabled:
			seen.Hosts[name] = inventory.Observed{State: homelabv1.HostState_HOST_STATE_DISABLED, Observation: h.LastSeen}
			continue
		case h.Off:
			seen.Hosts[name] = inventory.Observed{State: homelabv1.HostState_HOST_STATE_SILENT, Since: w.Now.Add(-4 * minute), Observation: h.LastSeen}
			continue
		case h.AgentGone:
			seen.Hosts[name] = inventory.Observed{State: homelabv1.HostState_HOST_STATE_AGENT_GONE, Since: w.Now.Add(-4 * minute), Observation: h.LastSeen}
			continue
		}

		o := w.observe(h)
		h.LastSeen = o
		s := inventory.Observed{State: homelabv1.HostState_HOST_STATE_ONLINE, Observation: o, ClockOffset: h.Clock, Probes: map[string]*homelabv1.GuestLook{}}
		if h.PVEGone {
			s.State = homelabv1.HostState_HOST_STATE_DEGRADED
		}
		for _, vm := range h.VMs {
			if w.Spec.Guests[vm.Guest] != nil && vm.Power == homelabv1.Power_POWER_RUNNING {
				s.Probes[vm.Guest] = w.probeGuest(vm, quorum)
			}
		}
		seen.Hosts[name] = s

		w.LastVMIDs[name] = nil
		for _, v := range o.GetVms() {
			w.LastVMIDs[name] = append(w.LastVMIDs[name], v.GetVmid())
		}
		w.LastVMIDs[name] = append(append(w.LastVMIDs[name], h.Containers...), h.Leftovers...)
	}
	return seen
}

func (w *World) observe(h *Host) *homelabv1.Observation {
	o := &homelabv1.Observation{
		Host: h.Name, NodeName: h.Node, PveCluster: Yes(), Quorate: Yes(), PveClusterName: h.PVE,
		UptimeSeconds: int64(h.uptime(w.Now).Seconds()), ShuttingDown: No(""), MemoryBytes: h.MemoryBytes, Cpus: h.CPUs,
		RootUsedPercent: h.RootPercent, Bridges: h.Bridges, BridgesKnown: Yes(), Storages: h.Storages, StoragesKnown: Yes(),
		VmsKnown: Yes(), ClusterVmidsKnown: Yes(), LeftoverVmids: slices.Clone(h.Leftovers), Intents: h.Intents,
		Pools: []string{"nightly"}, PoolsKnown: Yes(), BackupJobs: h.BackupJobs,
		Images: h.Images, Driver: Yes(), Paused: h.Paused, Steps: h.Steps,
		Processor: &homelabv1.Processor{Model: h.Processor, Features: h.Processor}, AllowsContent: true, BootId: h.bootID(),
		Uptimes: &homelabv1.Uptimes{}, K3SCache: &homelabv1.K3SCache{Arch: "amd64"}, FileRoots: []string{"/"},
	}
	if h.NoQuorum {
		o.Quorate = No("1 of 2 votes")
	}
	if h.PVEGone {
		o.PveCluster = No("pmxcfs is not mounted")
		o.Quorate = Unknown("/etc/pve is gone")
		o.VmsKnown = Unknown("/etc/pve is gone")
		o.ClusterVmidsKnown = Unknown("/etc/pve is gone")
		return o
	}

	for _, vmid := range slices.Sorted(maps.Keys(h.VMs)) {
		vm := h.VMs[vmid]
		o.Vms = append(o.Vms, observeVM(vm))
		for _, id := range slices.Sorted(maps.Keys(h.VMs)) {
			if h.VMs[id].Base == vmid {
				o.Vms[len(o.Vms)-1].LinkedClones = append(o.Vms[len(o.Vms)-1].LinkedClones, fmt.Sprintf("%d (%s)", id, h.VMs[id].Name))
			}
		}
		if vm.Power == homelabv1.Power_POWER_RUNNING || vm.OnBoot {
			o.GuestsMemoryBytes += vm.Memory
		}
	}

	o.MemoryUse = &homelabv1.MemoryUse{
		AvailableBytes: max(h.MemoryBytes-o.GetGuestsMemoryBytes()-h.ContainerUse-h.Programs, 1), IdleBytes: h.ContainerLimits - h.ContainerUse, ZfsMaxBytes: h.ZFSCache,
	}
	o.GuestsMemoryBytes += h.ContainerLimits

	if h.PVE == "" {
		o.ClusterVmids = clusterVMIDs(h)
		return o
	}
	for _, name := range slices.Sorted(maps.Keys(w.Hosts)) {
		if other := w.Hosts[name]; other.PVE == h.PVE {
			o.PveNodes = append(o.PveNodes, &homelabv1.PveNode{Name: other.Node, Online: !other.Off})
			o.ClusterVmids = append(o.ClusterVmids, clusterVMIDs(other)...)
		}
	}

	if h.NoCorosync {
		o.PveClusterName = ""
		o.PveNodes = nil
		o.Quorate = No("corosync does not run")
		o.ClusterVmidsKnown = Unknown("corosync does not run")
	}
	return o
}

func clusterVMIDs(h *Host) []*homelabv1.ClusterVmid {
	var all []*homelabv1.ClusterVmid
	for _, vmid := range slices.Sorted(maps.Keys(h.VMs)) {
		vm := h.VMs[vmid]
		all = append(all, &homelabv1.ClusterVmid{Vmid: vmid, Node: h.Node, Type: "qemu", Name: vm.Name, Mark: vm.Mark, Uuid: vm.UUID})
	}
	for _, vmid := range h.Containers {
		all = append(all, &homelabv1.ClusterVmid{Vmid: vmid, Node: h.Node, Type: "lxc"})
	}
	return all
}

func observeVM(vm *VM) *homelabv1.VirtualMachine {
	v := &homelabv1.VirtualMachine{
		Vmgenid: vm.Vmgenid,
		Vmid:    vm.VMID, Name: vm.Name, Uuid: vm.UUID, Mark: vm.Mark, Power: vm.Power, Lock: vm.Lock, Protection: vm.Protection,
		HaManaged: vm.HA, MemoryBytes: vm.Memory, Cpus: vm.Hardware.GetCpus(), HalfBuilt: vm.HalfBuilt, Onboot: vm.OnBoot, Readable: Yes(),
		Template: vm.Template, LinkedClone: vm.Base != 0,
		GuestAgent: factOf(vm.Booted && !vm.Unreachable, "mute"), Snapshots: slices.Clone(vm.Snapshots), Tags: slices.Clone(vm.Hardware.GetTags()),
		Hardware: WithBackups(vm.Hardware), Pending: slices.Clone(vm.Pending), PendingChanges: len(vm.Pending) > 0,
	}

	for _, n := range vm.Hardware.GetNics() {
		v.Bridges = append(v.Bridges, n.GetBridge())
		v.Macs = append(v.Macs, n.GetMac())
	}
	if vm.Power != homelabv1.Power_POWER_STOPPED {
		v.Process = Yes()
		v.QemuStatus = vm.QEMU
		if !vm.Started.IsZero() {
			v.ProcessStarted = timestamppb.New(vm.Started)
		}
	}

	if d := vm.Hardware.GetSystemDisk(); d != nil {
		v.Disks = append(v.Disks, d)
	}
	v.Disks = append(v.Disks, vm.Hardware.GetDataDisks()...)
	for _, d := range v.GetDisks() {
		v.Volumes = append(v.Volumes, &homelabv1.Volume{Volid: volumeOf(vm, d), Slot: d.GetSlot(), SizeBytes: d.GetSizeBytes()})
	}
	for _, slot := range slices.Sorted(maps.Keys(vm.Unused)) {
		v.Volumes = append(v.Volumes, &homelabv1.Volume{Volid: fmt.Sprintf("local:%d/vm-%d-%s.raw", vm.VMID, vm.VMID, vm.Unused[slot]), Slot: slot})
	}
	for _, slot := range vm.Plugged {
		v.Volumes = append(v.Volumes, &homelabv1.Volume{Volid: "local:9999/vm-9999-pvc-" + slot + ".raw", Slot: slot})
	}
	v.Drives = DrivesOf(v)
	return v
}

// DrivesOf returns a drive for each volume of a VM.
func DrivesOf(vm *homelabv1.VirtualMachine) (all []*homelabv1.Drive) {
	for _, v := range vm.GetVolumes() {
		all = append(all, &homelabv1.Drive{Slot: v.GetSlot(), Volid: v.GetVolid(), SizeBytes: v.GetSizeBytes(), InSnapshot: len(vm.GetSnapshots()) > 0})
	}
	return all
}

// volumeOf names a disk as a directory storage does. Only qcow2 files can be linked clones, or have snapshots.
func volumeOf(vm *VM, d *homelabv1.Disk) string {
	file := fmt.Sprintf("%d/vm-%[1]d-%s", vm.VMID, d.GetSlot())
	switch {
	case vm.Base != 0 && d.GetSlot() == diskslot.System:
		return fmt.Sprintf("%s:%d/base-%[2]d-disk-0.raw/%s.qcow2", d.GetStorage(), vm.Base, file)
	case len(vm.Snapshots) > 0:
		return d.GetStorage() + ":" + file + ".qcow2"
	}
	return d.GetStorage() + ":" + file + ".raw"
}

// probeGuest returns the observation from inside a running guest.
func (w *World) probeGuest(vm *VM, quorum bool) *homelabv1.GuestLook {
	l := &homelabv1.GuestLook{Identity: &homelabv1.Identity{Fleet: Fleet, Guest: vm.Guest, Vmid: vm.VMID, Uuid: vm.UUID}}
	if vm.Unreachable || !vm.Booted {
		l.Ssh = No("no answer within 3s")
		l.SshWhy = "filtered"
		l.Booted = Unknown("SSH does not answer")
		l.GuestAgent = No("no answer in 300 ms")
		l.K3S = &homelabv1.K3SLook{Looked: Unknown("timeout")}
		return l
	}

	l.Ssh = Yes()
	l.Booted = Yes()
	l.MachineId = vm.MachineID
	l.GuestAgent = Yes()
	l.Addresses = []string{vm.Address()}
	l.Mounts = vm.seenMounts()
	l.MountsKnown = true
	l.VolumeFolders = w.seenFolders(vm)
	if vm.Updates > 0 || vm.NeedsReboot {
		l.Packages = vm.packages()
	}

	active := vm.Active && !vm.K3sRuined && quorum // the systemd unit becomes active only with a quorum
	k := &homelabv1.K3SLook{
		KeepsContainers: true, System: &homelabv1.GuestSystem{Disks: []string{"scsi1", "scsi2"}},
		Looked: Yes(), ServerActive: factOf(active && !vm.Agent, "activating"), AgentActive: factOf(active && vm.Agent, "activating"),
		Installation: vm.Installation, ServerData: factOf(vm.Data && !vm.Agent, ""), AgentData: factOf(vm.Data && vm.Agent, ""),
	}
	if vm.Data && !vm.Active && !vm.K3sRuined {
		unit := map[bool]*homelabv1.Fact{false: k.GetServerActive(), true: k.GetAgentActive()}[vm.Agent]
		unit.Reason = "inactive"
		unit.Cause = homelabv1.Cause_CAUSE_K3S_DEAD
	}
	l.K3S = k
	if m := w.Nodes[w.nodeName(vm.Guest)]; m != nil && m.VM == vm {
		k.ConfigYaml = yamlOf(m)
	}

	if vm.Agent {
		return l
	}
	m := w.Nodes[w.nodeName(vm.Guest)]
	if isNode := m != nil && m.VM == vm && !m.NoNode; !quorum || !w.isK3sUp(vm) || !isNode {
		k.Nodes = &homelabv1.NodesView{Known: Unknown("connection refused")}
		k.Etcd = &homelabv1.EtcdView{Known: Unknown("connection refused")}
		return l
	}

	k.Nodes = &homelabv1.NodesView{Known: Yes(), VolumesKnown: Yes()}
	k.Etcd = &homelabv1.EtcdView{Known: Yes(), ClusterId: "c1"}
	k.Etcd.Space = &homelabv1.EtcdSpace{Bytes: 1 << 20, UsedBytes: 1 << 20, QuotaBytes: 2 << 30}
	for _, node := range slices.Sorted(maps.Keys(w.Nodes)) {
		m := w.Nodes[node]
		if !m.NoNode {
			k.Nodes.Nodes = append(k.Nodes.Nodes, &homelabv1.Node{Name: node, Ready: factOf(w.isK3sUp(m.VM), "kubelet silent"), Version: m.Version, Server: m.Server,
				Cordoned: m.Cordoned, Labels: m.Labels, Taints: m.Taints})
		}
		if m.Server {
			k.Etcd.Members = append(k.Etcd.Members, &homelabv1.EtcdMember{Id: m.ID, Name: fmt.Sprintf("%s-%08s", node, m.ID), Learner: m.Learner, Healthy: factOf(w.isK3sUp(m.VM), "connection refused")})
		}
	}
	w.listVolumes(k.Nodes)
	return l
}

// listVolumes adds the local volumes with their folders.
func (w *World) listVolumes(view *homelabv1.NodesView) {
	for _, node := range view.GetNodes() {
		for _, claim := range w.Nodes[node.GetName()].VM.Claims {
			view.LocalVolumes = append(view.LocalVolumes, &homelabv1.LocalVolume{Name: "pv-" + claim, Node: node.GetName(), Claim: claim, Path: "/srv/" + claim})
		}
	}
	for _, guest := range slices.Sorted(maps.Keys(w.DataClaims)) {
		name := "pvc-" + guest
		view.LocalVolumes = append(view.LocalVolumes, &homelabv1.LocalVolume{Name: name, Node: guest, Claim: w.DataClaims[guest], Path: k3s.StorageDir + "/" + name})
	}
}
