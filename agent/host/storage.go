package host

import (
	"os"
	"slices"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/pve/space"
)

func storageAssignment(s parse.StorageConfig, node string) homelabv1.Assignment {
	switch enabled, _ := isEnabledOnNode(s, node); {
	case !enabled:
		return homelabv1.Assignment_ASSIGNMENT_NONE
	case len(s.Nodes) == 0:
		return homelabv1.Assignment_ASSIGNMENT_ALL_NODES
	}
	return homelabv1.Assignment_ASSIGNMENT_THIS_NODE
}

// isEnabledOnNode reports whether the storage is enabled for the node, and the reason if it is not.
func isEnabledOnNode(s parse.StorageConfig, node string) (bool, string) {
	switch {
	case s.Disabled:
		return false, "disabled in storage.cfg"
	case !s.IsEnabledOn(node):
		return false, "storage.cfg restricts it to " + strings.Join(s.Nodes, ", ")
	}
	return true, ""
}

// storages lists the storages in storage.cfg, with pvestatd's latest figures for each.
func (h *Host) storages(o *homelabv1.Observation, st stat, now time.Time) ([]*homelabv1.Storage, *homelabv1.Fact) {
	if o.GetPveCluster().GetTruth() != homelabv1.Truth_TRUTH_YES {
		return nil, fact.Unknownf("%s", o.GetPveCluster().GetReason())
	}
	data, err := readFile(h.Path("etc/pve/storage.cfg"))
	if err != nil && !os.IsNotExist(err) {
		return nil, fact.Unknownf("%s", h.errorText(err))
	}

	var out []*homelabv1.Storage
	configs := parse.Storages(data)
	suspended := h.findSuspendedPools(configs)
	folders := h.readFolders(configs, o.GetNodeName(), suspended)
	mounts := h.readMountPoints()
	for i, s := range configs {
		folder := folders[i]
		one := &homelabv1.Storage{
			Name: s.Name, Type: s.Type, Content: slices.Sorted(slices.Values(s.Content)), Shared: s.Shared, Path: s.Path, Provisioning: space.Provisioning(s.Thin),
			VolumeChain: s.VolumeChain, Assignment: storageAssignment(s, o.GetNodeName()), Servers: s.Servers, Disabled: s.Disabled, Retention: s.Retention,
			Source: s.Source(),
		}
		for content := range s.Folders {
			if one.Folders == nil {
				one.Folders = make(map[string]string)
			}
			one.Folders[content] = s.Folder(content)
		}

		seen, ok := st.storages[o.GetNodeName()+"/"+s.Name]
		age := now.Sub(seen.at).Round(time.Second)
		switch {
		case st.err != nil:
			one.SpaceKnown = fact.Unknownf("%s", h.errorText(st.err))
		case !ok:
			one.SpaceKnown = fact.Unknownf("pvestatd has not reported its size")
		case age > statStale:
			one.SpaceKnown = fact.Unknownf("pvestatd reported its size %s ago (systemctl status pvestatd)", age)
		default:
			one.TotalBytes = seen.total
			one.FreeBytes = seen.total - seen.used - folder.reservedBytes(seen.total)
			one.SpaceKnown = fact.Yes(age.String() + " old")
		}

		one.Active = h.storageActiveFact(s, folder, o.GetNodeName(), st, now)
		one.Hangs = folder.hangs
		one.SuspendedPool = folder.suspendedPool
		one.OnRoot = mounts.isOnRoot(s)
		one.UnexpectedMount = mounts.findUnexpected(s)
		one.HookScripts = folder.hookScripts
		one.Snippets = folder.snippets
		one.HookScriptsKnown = folder.snippetsKnown
		out = append(out, one)
	}
	return out, fact.Yes("")
}

// storageActiveFact reports whether the storage can be used on this node. pvestatd reports sizes only for
// active storages, so a fresh figure means yes. A missing figure means no only if pvestatd reports
// other storages.
func (h *Host) storageActiveFact(s parse.StorageConfig, folder storageFolder, node string, st stat, now time.Time) *homelabv1.Fact {
	if ok, why := isEnabledOnNode(s, node); !ok {
		return fact.Nof("%s", why)
	}
	switch {
	case folder.suspendedPool != "":
		return fact.Nof("its ZFS pool %s is suspended", folder.suspendedPool)
	case folder.hangs:
		return fact.Nof("its folder %s does not respond", s.Path)
	case folder.missing:
		return fact.Nof("its folder %s does not exist", s.Path)
	}

	seen, ok := st.storages[node+"/"+s.Name]
	if ok && now.Sub(seen.at) <= statStale {
		return fact.Yes("")
	}

	alive := false
	for key, other := range st.storages {
		if strings.HasPrefix(key, node+"/") && now.Sub(other.at) <= statStale {
			alive = true
		}
	}
	switch {
	case alive:
		return fact.Nof("pvestatd reports other storages, but not this one (pvesm status)")
	case s.Type == "dir" && s.MountPoint == "" && s.Path != "":
		return fact.Yes("its folder exists")
	case st.err != nil:
		return fact.Unknownf("%s", h.errorText(st.err))
	}
	return fact.Unknownf("pvestatd has reported nothing for %s (systemctl status pvestatd)", statStale)
}
