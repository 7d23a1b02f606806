package host

import (
	"os"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pveparse"
	"github.com/homeiac/homelab/internal/space"
)

// onNode reports whether the storage is enabled for the node, and the reason if it is not.
func onNode(s pveparse.StorageConfig, node string) (bool, string) {
	switch {
	case s.Disabled:
		return false, "disabled in storage.cfg"
	case !s.For(node):
		return false, "storage.cfg restricts it to " + strings.Join(s.Nodes, ", ")
	}
	return true, ""
}

// storages lists the storages in storage.cfg, with pvestatd's latest figures for each.
func (h *Host) storages(o *homelabv1.Observation, st stat, now time.Time) ([]*homelabv1.Storage, *homelabv1.Fact) {
	if o.GetPveCluster().GetTruth() != homelabv1.Truth_TRUTH_YES {
		return nil, fact.Unknownf("%s", o.GetPveCluster().GetReason())
	}
	data, err := os.ReadFile(h.Path("etc/pve/storage.cfg"))
	if err != nil && !os.IsNotExist(err) {
		return nil, fact.Unknownf("%s", h.cause(err))
	}
	var out []*homelabv1.Storage
	for _, s := range pveparse.Storages(data) {
		one := &homelabv1.Storage{
			Name: s.Name, Type: s.Type, Content: slices.Sorted(slices.Values(s.Content)), Shared: s.Shared, Path: s.Path, Provisioning: space.Provisioning(s.Thin),
			VolumeChain: s.VolumeChain,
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
			one.SpaceKnown = fact.Unknownf("%s", h.cause(st.err))
		case !ok:
			one.SpaceKnown = fact.Unknownf("pvestatd has not reported its size")
		case age > statStale:
			one.SpaceKnown = fact.Unknownf("pvestatd reported its size %s ago (systemctl status pvestatd)", age)
		default:
			one.TotalBytes, one.FreeBytes = seen.total, seen.total-seen.used-h.reserved(s, seen.total)
			one.SpaceKnown = fact.Yes(age.String() + " old")
		}
		one.Active = h.active(s, o.GetNodeName(), st, now)
		h.listSnippets(s, one)
		out = append(out, one)
	}
	return out, fact.Yes("")
}

// listSnippets adds a storage's snippets to it: the executable ones as hook scripts, and the others. It skips
// network file systems, which may hang.
func (h *Host) listSnippets(s pveparse.StorageConfig, to *homelabv1.Storage) {
	if !s.Holds("snippets") || s.Type != "dir" && s.Type != "btrfs" {
		return
	}
	files, err := os.ReadDir(h.Path(s.Folder("snippets")))
	if err != nil && !os.IsNotExist(err) {
		to.HookScriptsKnown = fact.Unknownf("%s", h.cause(err))
		return
	}
	to.HookScriptsKnown = fact.Yes("")
	for _, f := range files {
		// Follow symlinks, as Proxmox does.
		switch info, err := os.Stat(h.Path(s.Folder("snippets"), f.Name())); {
		case err != nil || !info.Mode().IsRegular() || !utf8.ValidString(f.Name()):
		case info.Mode()&0o111 != 0:
			to.HookScripts = append(to.HookScripts, f.Name())
		default:
			to.Snippets = append(to.Snippets, f.Name())
		}
	}
}

// reserved returns the bytes of a directory storage that are reserved for root. pvestatd does not
// report them, and pvesm status does not count them as available. It returns 0 if the file system's
// size differs from pvestatd's figure, and for a network file system, which may hang.
func (h *Host) reserved(s pveparse.StorageConfig, total int64) int64 {
	var st unix.Statfs_t
	if s.Type != "dir" && s.Type != "btrfs" || unix.Statfs(h.Path(s.Path), &st) != nil || int64(st.Blocks)*st.Bsize != total { //nolint:gosec // sizes of disks
		return 0
	}
	return int64(st.Bfree-st.Bavail) * st.Bsize //nolint:gosec // the same
}

// active reports whether the storage can be used on this node. pvestatd reports sizes only for
// active storages, so a fresh figure means yes. A missing figure means no only if pvestatd reports
// other storages.
func (h *Host) active(s pveparse.StorageConfig, node string, st stat, now time.Time) *homelabv1.Fact {
	if ok, why := onNode(s, node); !ok {
		return fact.Nof("%s", why)
	}
	if s.Path != "" {
		if fi, err := os.Stat(h.Path(s.Path)); err != nil || !fi.IsDir() {
			return fact.Nof("its folder %s is not there", s.Path)
		}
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
		return fact.Yes("its folder is there")
	case st.err != nil:
		return fact.Unknownf("%s", h.cause(st.err))
	}
	return fact.Unknownf("pvestatd has reported nothing for %s (systemctl status pvestatd)", statStale)
}
