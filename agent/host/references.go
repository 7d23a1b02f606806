package host

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// VMsReferencing returns the VMs, such as "VM 310", whose configuration mentions the base name of file,
// including in pending changes and snapshots. It searches one node, or the whole PVE cluster if
// node is empty. An unreadable configuration is an error, because it might mention the file.
func (h *Host) VMsReferencing(file, node string) ([]string, error) {
	nodes := []string{node}
	if node == "" {
		entries, err := os.ReadDir(h.Path("etc/pve/nodes"))
		if err != nil {
			return nil, errors.New(h.errorText(err))
		}
		nodes = nil
		for _, e := range entries {
			nodes = append(nodes, e.Name())
		}
	}

	var vms []string
	for _, n := range nodes {
		dir := h.Path("etc/pve/nodes", n, "qemu-server")
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, errors.New(h.errorText(err))
		}
		for _, e := range entries {
			vmid, isVM := strings.CutSuffix(e.Name(), ".conf")
			if !isVM {
				continue
			}
			text, err := readFile(filepath.Join(dir, e.Name()))
			switch {
			case errors.Is(err, fs.ErrNotExist):
				continue // the VM was removed meanwhile
			case err != nil:
				return nil, fmt.Errorf("VM %s: %s", vmid, h.errorText(err))
			case bytes.Contains(text, []byte("/"+path.Base(file))):
				vms = append(vms, "VM "+vmid)
			}
		}
	}

	slices.Sort(vms)
	return vms, nil
}
