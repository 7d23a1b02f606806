package memorytest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	"github.com/homeiac/homelab/agent/driver/memorytest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestContract(t *testing.T) {
	drivertest.Run(t, func(t *testing.T) drivertest.World {
		return newHost(t, memorytest.NewSite(t.TempDir()), "pve1", "").world()
	})
}

// host is a host under test, which is on.
type host struct {
	*memorytest.Host
	t    *testing.T
	site *memorytest.Site
}

func newHost(t *testing.T, site *memorytest.Site, name, cluster string) *host {
	t.Helper()
	h := &host{t: t, site: site}
	h.change(func() {
		h.Host = site.AddHost(memorytest.HostConfig{Name: name, Address: fmt.Sprint("127.77.0.", len(site.Hosts)+1), Cluster: cluster})
		h.PowerOn()
	})
	t.Cleanup(func() { h.change(h.PowerOff) })

	for _, file := range []string{"snippets/u.yaml", "template/iso/tools.iso", "template/homelab/noble.raw"} {
		path := filepath.Join(h.Root, "var/lib/vz", file)
		h.check(os.MkdirAll(filepath.Dir(path), 0o755))
		h.check(os.WriteFile(path, make([]byte, 4096), 0o644))
	}
	return h
}

// change runs f with the site's mutex.
func (h *host) change(f func()) {
	h.site.Lock()
	defer h.site.Unlock()
	f()
}

func (h *host) check(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) set(vmid int32, key, value string) {
	h.change(func() { h.check(h.SetVM(h.VMs[vmid], map[string]string{key: value})) })
}

func (h *host) addVolume(vmid int32) (id string) {
	h.change(func() { id = h.AllocateVolume(vmid, 64<<20).ID })
	return id
}

// expectChange returns a function that waits for the next change of a kind.
func (h *host) expectChange(kind memorytest.ChangeKind) (await func()) {
	happened := make(chan struct{})
	h.change(func() {
		h.site.OnChange = func(c memorytest.Change) {
			if c.Kind == kind {
				h.site.OnChange = nil
				close(happened)
			}
		}
	})
	return func() { <-happened }
}

// stallNAS makes a transfer wait, which begins with a change of that kind.
func (h *host) stallNAS(begins memorytest.ChangeKind) (await, release func()) {
	h.change(func() { h.site.SetNAS(memorytest.NASStalls) })
	return h.expectChange(begins), func() { h.change(func() { h.site.SetNAS(memorytest.NASOnline) }) }
}

// world adapts the host to the contract tests.
func (h *host) world() drivertest.World {
	w := drivertest.World{
		Storage: memorytest.LocalStorage, BackupStorage: memorytest.NASStorage, Bridge: memorytest.Bridge, UserData: "local:snippets/u.yaml",
		Image: "/var/lib/vz/template/homelab/noble.raw", ISO: "local:iso/tools.iso",
		MakeForeign: func(vmid int32, name string) {
			h.change(func() {
				_, err := h.CreateVM(vmid, fmt.Sprintf("11111111-2222-4333-8444-%012d", vmid), &homelabv1.Hardware{Name: name})
				h.check(err)
			})
		},
		MakeElsewhere: func(vmid int32) {
			h.change(func() {
				h.OtherGuests = append(h.OtherGuests, &homelabv1.ClusterVmid{Vmid: vmid, Node: "other", Type: "qemu"})
			})
		},
		BreakOff: func(vmid int32) string {
			h.change(func() { h.WriteConfig(vmid, "lock: create\n") })
			return h.addVolume(vmid)
		},
		AddVolume: h.addVolume,
		Lock: func(vmid int32) func() {
			h.set(vmid, "lock", "backup")
			return func() { h.set(vmid, "lock", "") }
		},
		RemoveGenerationID: func(vmid int32) { h.set(vmid, "vmgenid", "") },
		Protect:            func(vmid int32) { h.set(vmid, "protection", "1") },
		Pause:              func(vmid int32) { h.change(func() { h.check(h.PauseVM(h.VMs[vmid])) }) },
		Snapshot: func(vmid int32, name string) {
			h.change(func() { h.WriteConfig(vmid, h.VMs[vmid].Config()+"\n["+name+"]\nmemory: 256\n") })
		},
		Fill: func() { h.change(func() { h.SetUsedBytes(memorytest.LocalBytes) }) },
		Blind: func() func() {
			h.change(func() { h.Unreadable = true })
			return func() { h.change(func() { h.Unreadable = false }) }
		},
		Digest: func(vmid int32) (text string) {
			h.change(func() {
				if v := h.VMs[vmid]; v != nil {
					text = v.Config()
				}
			})
			return text
		},
		Crash: func(vmid int32) { h.change(func() { h.CrashVM(h.VMs[vmid]) }) },
		Jobs: func() (jobs []*homelabv1.BackupJob) {
			h.change(func() { jobs = h.Jobs() })
			return jobs
		},
		RunJobs: func() {
			await := h.expectChange(memorytest.ArchiveWritten)
			h.change(h.site.RunJobs)
			await()
		},
		StallBackup:  func(int32) (await, release func()) { return h.stallNAS(memorytest.BackupBegins) },
		StallRestore: func(int32) (await, release func()) { return h.stallNAS(memorytest.RestoreBegins) },
	}
	h.change(func() { w.Driver = h.NewDriver() })
	return w
}
