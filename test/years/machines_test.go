package years

import (
	"slices"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// machine is what a command may change of a guest or a host.
type machine struct {
	Name, Host, Generation string
	Runs, IsInJob          bool
	MemoryBytes            int64
	Kernel                 int
	// Files and Archives count those of a guest.
	Files, Archives int

	K3sVersion                            string
	IsForeign, IsOutOfCluster, IsCordoned bool
}

func (w *world) describeMachines() (all []machine) {
	for _, e := range w.entries {
		all = append(all, w.describeGuest(e))
	}
	for _, h := range w.hosts {
		all = append(all, machine{Name: h.Name, Runs: h.On, Kernel: h.kernels.running})
	}
	return all
}

func (w *world) describeGuest(e *entry) machine {
	v, found := w.findCurrentVM(e.name)
	if !found {
		return machine{Name: e.name}
	}

	s := w.systemOf(v.VM)
	m := machine{
		Name: e.name, Host: v.host.Name, Generation: generationOf(v.VM), Runs: v.State == memorytest.Running, MemoryBytes: v.Hardware.GetMemoryBytes(),
		Kernel: s.kernels.running, Files: len(w.filesOf(v.VM)), K3sVersion: s.k3s.version, IsForeign: s.k3s.isForeign,
	}
	m.IsInJob = slices.ContainsFunc(v.host.Jobs(), func(j *homelabv1.BackupJob) bool { return slices.Contains(j.GetVmids(), v.VMID) })
	for _, a := range w.site.NAS.Archives {
		if w.entryOf(a.VM) == e {
			m.Archives++
		}
	}
	if e.role != plain {
		m.IsOutOfCluster = !w.responds(v.VM)
		m.IsCordoned = w.cluster.Nodes[e.name].GetCordoned()
	}
	return m
}

// allGuestsWork reports whether all guests run, and each node can take pods.
func (w *world) allGuestsWork() bool {
	return !slices.ContainsFunc(w.entries, func(e *entry) bool {
		m := w.describeGuest(e)
		return !m.Runs || m.IsOutOfCluster || m.IsCordoned
	})
}
