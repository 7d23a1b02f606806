package years

import (
	"fmt"
	"time"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// setUp boots the hosts, and builds the guests. It waits.
func (w *world) setUp() {
	w.withLock(func() {
		for _, h := range w.hosts {
			w.powerOn(h)
		}
		w.createOwnVMs()
	})
	time.Sleep(15 * time.Minute)

	mustSucceed := func(ended outcome) {
		if ended.code != 0 {
			panic("the setup has failed:\n" + ended.output)
		}
	}
	if media := w.findEntry("media"); media != nil {
		var file string
		w.withLock(func() { file = w.writeSpec(mainSpec) })
		mustSucceed(w.hlctl(fmt.Sprint("guests adopt media --yes --vmid ", media.ownVMID, " -f ", file)))
	}
	for _, spec := range w.start.specNames() {
		mustSucceed(w.apply(spec))
	}

	w.withLock(func() {
		w.addUnnamedDisks()
		if w.cluster != nil {
			w.cluster.claimCreated = time.Now()
		}
	})
}

// addUnnamedDisks adds the disks that no Spec names, and fills them.
func (w *world) addUnnamedDisks() {
	for _, v := range w.fleetVMs() {
		if e := w.entryOf(v.VM); e != nil && e.hasUnnamedDisk {
			check(v.host.SetVM(v.VM, map[string]string{dataSlot: "local:32"}))
			w.addFile(v.VM)
		}
	}
}

// createOwnVMs creates and starts the VMs that homelab will adopt.
func (w *world) createOwnVMs() {
	const gib = 1 << 30
	for _, e := range w.entries {
		if !e.isAdopted() {
			continue
		}

		hardware := &homelabv1.Hardware{
			Name: e.name, Cpus: 2, MemoryBytes: 2 * gib, Onboot: true,
			SystemDisk: &homelabv1.Disk{Slot: systemSlot, Storage: "local", SizeBytes: 10 * gib},
			Nics:       []*homelabv1.Nic{{Bridge: "vmbr0", Mac: e.ownMAC(), Address: e.address + "/24", Gateway: subnet + "254"}},
		}
		if e.mount != "" {
			hardware.DataDisks = []*homelabv1.Disk{{Slot: dataSlot, Storage: "local", SizeBytes: 32 * gib}}
		}

		h := w.findHost(e.host)
		v := must(h.CreateVM(e.ownVMID, fmt.Sprintf("0c5a1c9e-5b0a-4a51-9d8e-%012d", e.ownVMID), hardware))
		check(h.StartVM(v))
		if e.role != plain {
			w.installForeignK3s(v)
		}
	}
}

// installForeignK3s does the work of another tool, such as Ansible.
func (w *world) installForeignK3s(v *memorytest.VM) {
	if w.cluster == nil {
		w.cluster = newCluster(v)
	}

	want := &homelabv1.K3SWant{Role: homelabv1.Role_ROLE_AGENT, Version: w.offerK3s()}
	if w.entryOf(v).role == server {
		want.Role = homelabv1.Role_ROLE_SERVER
	}
	check(w.installK3s(v, w.entryOf(v).name, want))
	w.changeK3s(v, func(in *installation) { in.isForeign = true })
}
