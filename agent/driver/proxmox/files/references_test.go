package files

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

func TestReferencesIncludeVMThatMovesDuringRead(t *testing.T) {
	h := New(t.TempDir(), "")
	write := func(name, text string) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(h.PVEPath(name)), 0o700), os.WriteFile(h.PVEPath(name), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	listOn := func(node string) { write(".vmlist", `{"version":1,"ids":{"200":{"node":"`+node+`","type":"qemu"}}}`) }
	write("storage.cfg", "")
	write("nodes/pve2/qemu-server/200.conf", "scsi0: nas:200/vm-200-disk-0.raw\n")
	listOn("pve1")
	if _, err := h.References(0); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("a VM that is listed and has no configuration: %v", err)
	}
	all, err := h.references(0, func(path string) (*parse.Config, error) {
		listOn("pve2")
		return readVMUncached(path)
	}, nil)
	if err != nil {
		t.Fatalf("references: %v", err)
	}
	if !all.Has("nas:200/vm-200-disk-0.raw") {
		t.Errorf("references = %v, want the disk of the moved VM among them", all)
	}

	write("nodes/pve2/qemu-server/200.conf", "name: web\nscsi0: nas:9000/base-9000-disk-0.raw/200/vm-200-disk-0.qcow2\n")
	listOn("pve1")
	clones, err := h.clonesOf(9000, map[string]bool{parse.VolumeName("nas:9000/base-9000-disk-0.raw"): true}, func(path string) (*parse.Config, error) {
		listOn("pve2")
		return readVMUncached(path)
	})
	if err != nil {
		t.Fatalf("linked clones: %v", err)
	}
	if len(clones) != 1 {
		t.Errorf("linked clones: clones = %v, want 1", clones)
	}
}
