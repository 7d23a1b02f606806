package host

import (
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// onbootContainers lists the containers of this node that start with it, except those under HA.
func (h *Host) onbootContainers(node string, st stat, now time.Time) (all []*homelabv1.OnbootContainer) {
	files, _ := os.ReadDir(h.Path("etc/pve/lxc")) // without pve-cluster, none is known
	if len(files) == 0 {
		return nil
	}
	resources, _ := readFile(h.Path("etc/pve/ha/resources.cfg")) // missing without HA
	ha := parse.HAManaged(resources)
	stops := sync.OnceValue(h.readContainerStops)

	for _, file := range files {
		id, isConfig := parseInt(strings.TrimSuffix(file.Name(), ".conf"))
		vmid := int32(id)
		text, _ := readFile(h.Path("etc/pve/lxc", file.Name())) // it may have been destroyed meanwhile
		c := parse.VM(text)
		if !isConfig || !c.OnBoot() || c.IsTemplate() || ha[vmid] == parse.ManagedByHA {
			continue
		}

		ct := &homelabv1.OnbootContainer{
			Vmid: vmid, Name: c.Main.Keys["hostname"], Running: h.containerRunsFact(vmid, node, st, now), Locked: c.Lock() != "", UpSeconds: c.UpSeconds(),
		}
		if !fact.IsYes(ct.Running) && !stops()[vmid].IsZero() {
			ct.Stopped = timestamppb.New(stops()[vmid])
		}
		all = append(all, ct)
	}
	return all
}

func (h *Host) containerRunsFact(vmid int32, node string, st stat, now time.Time) *homelabv1.Fact {
	// Figures from before the boot stay in the file for minutes.
	maxAge := min(statStale, time.Duration(h.Uptime(now)+1)*time.Second)
	switch seen := st.guests[vmid]; {
	case h.hasCgroup(vmid), seen.running && now.Sub(seen.at) <= maxAge:
		return fact.Yes("")
	case now.Sub(st.nodes[node].at) > maxAge:
		return fact.Unknown("pvestatd does not report")
	}
	return fact.No("")
}

func (h *Host) readContainerStops() map[int32]time.Time {
	old, _ := readFile(h.Path("var/log/pve/tasks/index.1")) // Proxmox renames the index when it gets long
	recent, _ := readFile(h.Path("var/log/pve/tasks/index"))
	return parse.ContainerStops(slices.Concat(old, recent))
}

func (h *Host) onbootDelaySeconds(node string) int32 {
	settings, _ := readFile(h.Path("etc/pve/nodes", node, "config")) // most nodes have none
	return parse.OnbootDelay(settings)
}
