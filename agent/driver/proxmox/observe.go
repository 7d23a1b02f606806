package proxmox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/homeiac/homelab/agent/driver/proxmox/qemu"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// hungAfter is how long an observation may take before the file system counts as hung.
const hungAfter = 5 * time.Second

// Observe implements driver.Driver. It reads files, sockets and a recent answer of lvs. If a file system hangs,
// Observe returns when ctx ends. While an observation has hung for longer than hungAfter, Observe
// starts no new one.
func (d *Driver) Observe(ctx context.Context, now bool) (*driverv1.ObserveResponse, error) {
	began := time.Now()
	d.mu.Lock()
	if since := d.observingSince; !since.IsZero() && began.Sub(since) > hungAfter {
		d.mu.Unlock()
		why := fact.Unknownf("reading this host's files has been blocked since %s", since.UTC().Format(time.TimeOnly))
		return &driverv1.ObserveResponse{VmsKnown: why, ClusterVmidsKnown: why}, nil
	}
	d.observingSince = began
	d.mu.Unlock()

	seen := make(chan *driverv1.ObserveResponse, 1)
	go func() {
		s := d.observe(ctx, now)
		d.mu.Lock()
		if d.observingSince.Equal(began) {
			d.observingSince = time.Time{}
		}
		d.mu.Unlock()
		seen <- s
	}()

	select {
	case s := <-seen:
		if err := ctx.Err(); err != nil {
			return nil, fmt.Errorf("observe: %w", err) // socket reads were cut short, so s is unreliable
		}
		return s, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("observe: %w", ctx.Err())
	}
}

func (d *Driver) observe(ctx context.Context, now bool) *driverv1.ObserveResponse {
	members, err := d.host.Members()
	if err != nil {
		return &driverv1.ObserveResponse{VmsKnown: fact.Unknownf("%v", err), ClusterVmidsKnown: fact.Unknownf("%v", err)}
	}

	s := &driverv1.ObserveResponse{AllowsContent: true}
	configs := map[int32]*parse.Config{}
	s.Vms, s.VmsKnown = d.observeVMs(ctx, now, configs)
	guests, known := d.observeCluster(s, members)
	s.ClusterVmidsKnown = known
	s.GuestsMemoryBytes, s.IdleMemoryBytes = d.guestMemory(s.Vms, members.NodeName, guests)
	if s.VmsKnown.GetTruth() == homelabv1.Truth_TRUTH_YES {
		d.observeStorages(s, members.NodeName, configs, guests)
		d.addVMsWithoutConfig(s)
	}

	// pmxcfs may have stopped during the observation.
	if _, err := d.host.Members(); err != nil {
		return &driverv1.ObserveResponse{VmsKnown: fact.Unknownf("%v", err), ClusterVmidsKnown: fact.Unknownf("%v", err)}
	}
	d.host.SweepCache()
	d.qemu.PruneCache(configs)
	return s
}

// observeVMs lists this host's VMs, and stores their configurations in configs.
func (d *Driver) observeVMs(ctx context.Context, now bool, configs map[int32]*parse.Config) ([]*homelabv1.VirtualMachine, *homelabv1.Fact) {
	ids, err := d.host.VMIDs()
	if err != nil {
		return nil, fact.Unknownf("list /etc/pve/qemu-server: %v", err)
	}
	ha, err := d.host.HAManaged()
	if err != nil {
		return nil, fact.Unknownf("%v", err)
	}
	atWork, err := d.programs.Running()
	if err != nil {
		return nil, fact.Unknownf("%v", err)
	}
	replicated, err := d.host.ReplicationJobs()
	if err != nil {
		return nil, fact.Unknownf("%v", err)
	}
	shown, err := d.interruptedMoves(ctx)
	if err != nil {
		return nil, fact.Unknownf("%v", err)
	}

	vms := make([]*homelabv1.VirtualMachine, len(ids))
	var asking sync.WaitGroup
	atOnce := make(chan struct{}, 32)
	for i, id := range ids {
		c, err := d.host.CachedVM("", id)
		switch {
		case errors.Is(err, os.ErrNotExist):
			continue // destroyed since the folder was listed
		case err != nil:
			vms[i] = &homelabv1.VirtualMachine{Vmid: id, Readable: fact.Unknownf("%v", err)}
			continue
		}

		configs[id] = c
		if w := atWork[id]; c.Lock() == "clone" && len(w.Names) == 0 && d.host.IsLocked(id) {
			// Proxmox lists a clone task under the template's VMID.
			w.Names = []string{"another program holds its lock file"}
			atWork[id] = w
		}

		asking.Go(func() {
			atOnce <- struct{}{}
			defer func() { <-atOnce }()
			probe := d.qemu.Probe(ctx, id, c, now)
			vms[i] = describeVM(id, configAsObserved(shown, id, c), probe, ha[id], atWork[id].Names)
			d.classifyLock(vms[i])
			clones, err := d.host.LinkedClones(id, c, true)
			if err != nil {
				clones = []string{fmt.Sprintf("not known: %v", err)} // an empty list would mean that there are no clones
			}
			vms[i].LinkedClones = clones
			addReplication(vms[i], replicated[id])
		})
	}
	asking.Wait()

	there := slices.DeleteFunc(vms, func(vm *homelabv1.VirtualMachine) bool { return vm == nil })

	for id, w := range atWork {
		// A create has started but not yet written the configuration. Report the VMID as taken and
		// busy.
		listed := slices.ContainsFunc(there, func(vm *homelabv1.VirtualMachine) bool { return vm.GetVmid() == id })
		if w.Creating && configs[id] == nil && !listed {
			state := qemu.State{Power: homelabv1.Power_POWER_STOPPED, Process: fact.Nof("it is being created")}
			there = append(there, describeVM(id, parse.VM(nil), qemu.Probe{State: state}, ha[id], w.Names))
		}
	}

	d.addPools(there...)
	d.host.FillLastStops(there)
	d.host.FillBackupResults(there)
	sort.Slice(there, func(i, j int) bool { return there[i].Vmid < there[j].Vmid })
	return there, fact.Yes("")
}

// addVMsWithoutConfig lists the VMs that keep running after their configurations were moved out of /etc/pve. Their volumes are
// no leftovers.
func (d *Driver) addVMsWithoutConfig(s *driverv1.ObserveResponse) {
	var leftovers []int32
	for _, id := range s.GetLeftoverVmids() {
		onHost := slices.ContainsFunc(s.GetVms(), func(vm *homelabv1.VirtualMachine) bool { return vm.GetVmid() == id })
		inCluster := slices.ContainsFunc(s.GetClusterVmids(), func(e *homelabv1.ClusterVmid) bool { return e.GetVmid() == id })
		if pid, _ := d.qemu.PID(id); pid == 0 || onHost || inCluster {
			leftovers = append(leftovers, id)
			continue
		}
		s.Vms = append(s.Vms, &homelabv1.VirtualMachine{Vmid: id, Readable: fact.No("it is running without a configuration in /etc/pve"), Process: fact.Yes("")})
	}
	s.LeftoverVmids = leftovers
}

// observeCluster lists the VMIDs of the PVE cluster, with the names and marks that /etc/pve shows.
// Without a quorum the list may be stale, so it is reported as unknown.
func (d *Driver) observeCluster(s *driverv1.ObserveResponse, m parse.Members) ([]parse.ClusterGuest, *homelabv1.Fact) {
	guests, err := d.host.VMList()
	if err != nil {
		return nil, fact.Unknownf("%v", err)
	}

	for _, g := range guests {
		v := &homelabv1.ClusterVmid{Vmid: g.VMID, Node: g.Node, Type: g.Type}
		if g.Type == "lxc" {
			if ct, err := d.host.CachedContainer(g.Node, g.VMID); err == nil {
				v.Name = ct.Name
				v.Addresses = ct.Addresses
				v.Container = &homelabv1.ContainerConfig{Volumes: ct.Volumes}
			}
		} else if c, err := d.host.CachedVM(g.Node, g.VMID); err == nil {
			v.Name = c.Name()
			v.Mark = c.Mark()
			v.Uuid = c.UUID()
			v.Addresses = c.FixedAddresses()
		}
		s.ClusterVmids = append(s.ClusterVmids, v)
	}

	if err := d.host.CheckQuorum(m); err != nil {
		return guests, fact.Unknownf("%v", err)
	}
	return guests, fact.Yes("")
}
