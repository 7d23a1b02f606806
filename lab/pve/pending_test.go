package pve

import (
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/lab/pve/node"
)

// pendingOf splits a VM's configuration into what is in force and what is pending.
func (w *world) pendingOf(vmid string) (main, pending string) {
	main, rest, _ := strings.Cut(w.conf(vmid), "\n[PENDING]\n")
	pending, _, _ = strings.Cut(rest, "\n[")
	return "\n" + main + "\n", "\n" + pending + "\n"
}

// TestSetOnARunningVMHotplugsOrStaysPending follows vmconfig_hotplug_pending of qemu-server 9.2.6. The
// records 372 to 392 show memory, cores, agent, name, NICs and disks.
func TestSetOnARunningVMHotplugsOrStaysPending(t *testing.T) {
	w := newWorld(t, func(c *node.Config) { c.Bridges = append(c.Bridges, node.BridgeConfig{Name: "vmbr1"}) })
	w.mustRun("qm", "create", "201", "--memory", "1024", "--net0", "virtio=BC:24:11:00:00:01,bridge=vmbr0", "--scsi0", "local:1", "--agent", "1", "--ostype", "l26", "--boot", "order=scsi0")
	w.mustRun("qm", "start", "201")

	for _, c := range []struct{ options, main, pending string }{
		{"--tags a;b --onboot 1 --startup order=2 --description x", "onboot: 1", ""},
		{"--cpuunits 200 --cpulimit 1.5", "cpulimit: 1.5", ""},
		{"--balloon 512", "balloon: 512", ""},
		{"--balloon 0", "balloon: 512", "balloon: 0"},
		{"--cores 2", "", "cores: 2"},
		{"--sockets 2", "", "sockets: 2"},
		{"--cpu host", "", "cpu: host"},
		{"--memory 2048", "memory: 1024", "memory: 2048"},
		{"--agent 1,fstrim_cloned_disks=1", "agent: 1,fstrim_cloned_disks=1", ""},
		{"--agent 0", "agent: 1,fstrim_cloned_disks=1", "agent: 0"},
		{"--net0 virtio=BC:24:11:00:00:01,bridge=vmbr1", "net0: virtio=BC:24:11:00:00:01,bridge=vmbr1", ""},
		{"--scsi1 local:1", "scsi1: local:201/vm-201-disk-1.raw,size=1G", ""},
		{"--scsi1 local:201/vm-201-disk-1.raw,backup=0", "scsi1: local:201/vm-201-disk-1.raw,backup=0,size=1G", ""},
		{"--scsi1 local:201/vm-201-disk-1.raw,backup=0,discard=on", "scsi1: local:201/vm-201-disk-1.raw,backup=0,size=1G", "scsi1: local:201/vm-201-disk-1.raw,backup=0,discard=on,size=1G"},
		{"--usb0 host=1234:5678", "usb0: host=1234:5678", ""},
		{"--hotplug disk", "hotplug: disk", ""},
		{"--net1 virtio=BC:24:11:00:00:02,bridge=vmbr0", "", "net1: virtio=BC:24:11:00:00:02,bridge=vmbr0"},
		{"--sata0 local:1", "", "sata0: local:201/vm-201-disk-2.raw,size=1G"},
	} {
		w.mustRun(append([]string{"qm", "set", "201"}, strings.Fields(c.options)...)...)
		main, pending := w.pendingOf("201")
		key, _, _ := strings.Cut(strings.TrimPrefix(c.options, "--"), " ")
		w.wantContains(main, "\n"+c.main)
		w.wantContains(pending, "\n"+c.pending)
		if c.pending == "" {
			w.wantLacks(pending, "\n"+key+": ")
		}
	}

	w.wantExists("/sys/class/net/vmbr1/brif/tap201i0", true)
	w.wantExists("/sys/class/net/vmbr0/brif/tap201i0", false)
	w.wantContains(w.mustRun("qm", "pending", "201"), "cur memory: 1024\nnew memory: 2048\n", "new cores: 2\n")

	// A value that is in force already is no change.
	w.mustRun("qm", "set", "201", "--memory", "1024")
	if _, pending := w.pendingOf("201"); strings.Contains(pending, "memory") {
		t.Errorf("memory is still pending:\n%s", pending)
	}

	w.mustRun("qm", "set", "201", "--memory", "4096")
	w.mustRun("qm", "reboot", "201")
	main, _ := w.pendingOf("201")
	w.wantContains(main, "\nmemory: 4096\n", "\nnet1: ")
	w.wantLacks(w.conf("201"), "[PENDING]")
	w.wantRunning("201", true)
}

func TestRevertAndDetachOnARunningVM(t *testing.T) {
	w := newWorld(t)
	w.mustRun("qm", "create", "201", "--memory", "1024", "--scsi0", "local:1", "--scsi1", "local:1", "--sata0", "local:1", "--boot", "order=scsi0")
	w.mustRun("qm", "start", "201")

	w.mustRun("qm", "set", "201", "--memory", "2048", "--delete", "sata0")
	_, pending := w.pendingOf("201")
	w.wantText("pending", pending, "\ndelete: sata0\nmemory: 2048\n\n")
	w.mustRun("qm", "set", "201", "--revert", "memory,sata0")
	w.wantLacks(w.conf("201"), "[PENDING]")

	// The new disk of a change that is reverted stays, and belongs to no slot.
	w.mustRun("qm", "set", "201", "--sata1", "local:1")
	w.mustRun("qm", "set", "201", "--revert", "sata1")
	w.wantContains(w.conf("201"), "\nunused0: local:201/vm-201-disk-3.raw\n")

	w.mustRun("qm", "disk", "resize", "201", "scsi1", "+1G")
	st, err := os.Stat(w.Path("/var/lib/vz/images/201/vm-201-disk-1.raw"))
	w.check(err)
	if st.Size() != 2<<30 {
		t.Errorf("size after the resize = %d, want 2 GiB", st.Size())
	}
	w.wantContains(w.conf("201"), "vm-201-disk-1.raw,size=2G\n")

	w.mustRun("qm", "disk", "unlink", "201", "--idlist", "scsi1")
	main, _ := w.pendingOf("201")
	w.wantLacks(main, "\nscsi1: ")
	w.wantContains(main, "\nunused1: local:201/vm-201-disk-1.raw\n")

	w.mustRun("qm", "set", "201", "--delete", "sata0", "--force", "1")
	_, pending = w.pendingOf("201")
	w.wantContains(pending, "\ndelete: !sata0\n")
	w.mustRun("qm", "stop", "201")
	w.mustRun("qm", "start", "201")
	w.wantLacks(w.conf("201"), "disk-2")
	w.wantExists("/var/lib/vz/images/201/vm-201-disk-2.raw", false)
}

func TestVLANTagNeedsASuitableBridge(t *testing.T) {
	w := newWorld(t, func(c *node.Config) {
		c.Bridges = append(c.Bridges, node.BridgeConfig{Name: "ovs", OVS: true}, node.BridgeConfig{Name: "vnet1", VNet: true}, node.BridgeConfig{Name: "vmbr1"})
	})
	w.mustRun("qm", "create", "201", "--memory", "64")

	for _, c := range []struct{ nic, refusal string }{
		{"bridge=vmbr1,tag=30", "no physical interface on bridge 'vmbr1'"},
		{"bridge=vnet1,tag=30", "vm vlans are not allowed on vnet vnet1"},
		{"bridge=vmbr1,trunks=10", "vlan aware feature"},
		{"bridge=ovs,tag=30", ""},
	} {
		w.mustRun("qm", "set", "201", "--net0", "virtio,"+c.nic)
		got := w.try("qm", "start", "201")
		if starts := c.refusal == ""; (got.code == 0) != starts {
			t.Errorf("qm start with %s = %+v, want success: %t", c.nic, got, starts)
		}
		w.wantContains(got.out, c.refusal)
	}
}
