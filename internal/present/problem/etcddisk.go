package problem

import (
	"fmt"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// judgeEtcdDiskSpeed adds the problem of a server whose disk is too slow for etcd, or returns nil.
func (j *judge) judgeEtcdDiskSpeed(g *controllerv1.GuestStatus) *Problem {
	measured := g.GetLook().GetK3S().GetEtcdDisk()
	if !measured.GetSlow() {
		return nil
	}

	disk := diskOfEtcd(g)
	storage := "The storage"
	if disk.GetStorage() != "" {
		storage = "Storage " + disk.GetStorage()
	}

	p := j.add(EtcdSlow, guestSubject(g), fasterStorageFix(g, disk), "%s on %s is too slow for etcd in %s", storage, g.GetHost(), g.GetName())
	took := measured.GetFsyncP99().AsDuration()
	p.Detail = fmt.Sprintf("the slowest 1 %% of etcd's writes take %s (recommended: under 10 ms)", human.Latency(took))
	if took <= k3s.SlowFsync {
		p.Detail += ", which is an improvement"
	}
	return p
}

// fasterStorageFix returns the fix for a slow disk. disk is nil if the VM's disks are unknown.
func fasterStorageFix(g *controllerv1.GuestStatus, disk *homelabv1.Disk) remediation.Fix {
	if disk.GetSlot() == "" {
		return remediation.OnHost(g.GetHost(), "move the VM's disk to an SSD. To find the disk", "qm config %d", g.GetVmid())
	}
	purpose := "reduce the load on storage " + disk.GetStorage() + ", or move the disk to an SSD"
	move := remediation.OnHost(g.GetHost(), purpose, "qm disk move %d %s STORAGE --delete 1", g.GetVmid(), disk.GetSlot())
	if disk != g.GetHardware().GetSystemDisk() {
		return move.FollowedBy(remediation.Edit("guests", "", "then update the storage of that data disk in the Spec"))
	}
	return move
}

// blameSlowEtcd lists a k3s that is down below the slow disk of its etcd, which may be nil.
func (j *judge) blameSlowEtcd(down, slow *Problem) {
	if slow == nil || down.Kind != K3sDown || down.Cause != "" {
		return
	}
	slow.Severity = down.Severity
	slow.Else = down.Fix
	slow.Detail += ". k3s exits when etcd is too slow, and recreating the VM on the same storage would not help"
	j.blame(down, slow)
}

// diskOfEtcd returns the data disk that is mounted nearest above etcd's folder, or else the system disk.
func diskOfEtcd(g *controllerv1.GuestStatus) *homelabv1.Disk {
	var nearest *homelabv1.Mount
	for _, m := range g.GetLook().GetMounts() {
		above := strings.HasPrefix(k3s.EtcdMember+"/", m.GetPath()+"/")
		if m.GetMounted() && above && len(m.GetPath()) > len(nearest.GetPath()) {
			nearest = m
		}
	}
	for _, d := range g.GetHardware().GetDataDisks() {
		if d.GetSlot() == nearest.GetSlot() {
			return d
		}
	}
	return g.GetHardware().GetSystemDisk()
}
