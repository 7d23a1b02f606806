package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/pve/node"
)

// WriteConfig puts the host's storages into storage.cfg. One that is there
// stays; its list of nodes grows. Only local is on every node.
func WriteConfig(h *node.Node) error {
	unlock, err := node.LockFile(filepath.Join(h.Pmxcfs(), ".lab.lock"))
	if err != nil {
		return err
	}
	defer unlock()

	path := filepath.Join(h.Pmxcfs(), "storage.cfg")
	list, err := readStorageCfg(path)
	if err != nil {
		return err
	}

	for _, s := range h.Config().Storages {
		i := slices.IndexFunc(list, func(st *Storage) bool { return st.ID == s.Name })
		if i < 0 {
			st := newStorage(s)
			if h.Config().Cluster != "" && s.Name != "local" {
				st.set("nodes", h.Config().NodeName)
			}
			list = append(list, st)
		} else if nodes := list[i].get("nodes"); nodes != "" && !slices.Contains(strings.Split(nodes, ","), h.Config().NodeName) {
			list[i].set("nodes", nodes+","+h.Config().NodeName)
		}

		if s.Path != "" {
			for _, d := range []string{"images", "snippets", "import", "template/iso"} {
				if err := os.MkdirAll(h.Path(s.Path, d), 0o755); err != nil {
					return err
				}
			}
		}
	}

	return node.ReplaceFile(path, []byte(formatStorageCfg(list)), 0o640)
}

// newStorage returns the section of storage.cfg for a storage that the lab gives to a host.
func newStorage(s node.StorageConfig) *Storage {
	st := &Storage{ID: s.Name, Type: s.Type}
	switch s.Type {
	case "nfs":
		st.set("path", s.Path)
		st.set("server", s.Server)
		st.set("export", "/export/"+s.Name)
	case "dir", "btrfs":
		st.set("path", s.Path)
	case "zfspool":
		st.set("pool", s.Pool)
		st.set("sparse", "1") // as the installer makes it
	case "lvmthin":
		st.set("thinpool", s.ThinPool)
		st.set("vgname", s.VG)
	case "lvm":
		st.set("vgname", s.VG)
	}
	if s.Disabled {
		st.set("disable", "")
	}

	content := s.Content
	if len(content) == 0 {
		content = strings.Fields(storageTypes[s.Type].content)
	}
	st.set("content", strings.Join(content, ","))
	return st
}

func (r *Storages) changeStorages(change func([]*Storage) ([]*Storage, error)) error {
	list, err := r.StorageList()
	if err != nil {
		return err
	}
	if list, err = change(list); err != nil {
		return err
	}
	return r.WritePVE("storage.cfg", []byte(formatStorageCfg(list)))
}

var storageHead = regexp.MustCompile(`^([a-z]+):\s*(\S+)\s*$`)

func readStorageCfg(path string) ([]*Storage, error) {
	data, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	var list []*Storage
	for line := range strings.Lines(string(data)) {
		if m := storageHead.FindStringSubmatch(line); m != nil {
			list = append(list, &Storage{ID: m[2], Type: m[1]})
			continue
		}
		if key, value, _ := strings.Cut(strings.TrimSpace(line), " "); key != "" && key[0] != '#' && len(list) > 0 {
			list[len(list)-1].set(key, strings.TrimSpace(value))
		}
	}
	return list, nil
}

// keyOrder is how Proxmox orders the keys it knows: what a type needs first.
var keyOrder = []string{"disable", "path", "pool", "thinpool", "vgname", "content"}

func formatStorageCfg(list []*Storage) string {
	var b strings.Builder
	for _, s := range list {
		fmt.Fprintf(&b, "%s: %s\n", s.Type, s.ID)
		keys := slices.Clone(s.keys)
		slices.SortStableFunc(keys, func(x, y string) int { return keyRank(x) - keyRank(y) })
		for _, k := range keys {
			if v := s.get(k); k == "disable" || v == "" {
				fmt.Fprintf(&b, "\t%s\n", k)
			} else {
				fmt.Fprintf(&b, "\t%s %s\n", k, v)
			}
		}
		b.WriteString("\n")
	}
	return b.String()
}

func keyRank(key string) int {
	if i := slices.Index(keyOrder, key); i >= 0 {
		return i
	}
	return len(keyOrder)
}

// WriteMounts writes /proc/mounts, with the shares whose folders are there and the host's other mounts.
func (r *Storages) WriteMounts() error {
	list, err := r.StorageList()
	if err != nil || r.Config().Own {
		return err
	}

	unlock, err := node.LockFile(r.Path("proc/.mounts.lock")) // pvestatd must not write back a mount that a fault has just removed
	if err != nil {
		return err
	}
	defer unlock()

	text := "/dev/root / ext4 rw 0 0\n"
	for _, s := range list {
		if _, err := os.Lstat(r.Path(s.baseDir())); err == nil && (s.Type == "nfs" || s.Type == "cifs") {
			text += s.get("server") + ":" + s.get("export") + " " + s.baseDir() + " " + s.Type + " rw 0 0\n"
		}
	}
	for _, point := range r.Config().Mounts {
		text += "/dev/disk " + point + " ext4 rw 0 0\n"
	}
	return node.ReplaceFile(r.Path("proc/mounts"), []byte(text), 0o444)
}
