package proxmox_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/lab/disk"
)

// buildTemplate makes template 9000 as a person would, and returns the request for its copy.
func (h *host) buildTemplate(storage string, options ...string) *driverv1.CopyTemplateRequest {
	h.qm(append([]string{"create", "9000", "--scsi1", storage + ":0,import-from=/var/lib/vz/template/homelab/noble.raw"}, options...)...)
	h.qm("template", "9000")
	h.write("copy", "")
	return &driverv1.CopyTemplateRequest{Disk: h.mustObserve(h.driver()).GetVms()[0].GetTemplateDisk(), Path: "/copy", MaxBytes: 1 << 30}
}

func TestTemplateBootDiskIsCopiedFromEveryStorage(t *testing.T) {
	for _, storage := range []string{"local", "local-zfs", "local-lvm"} {
		h := newHost(t)
		req := h.buildTemplate(storage, "--scsi0", storage+":1", "--efidisk0", storage+":1", "--ide2", storage+":cloudinit", "--boot", "order=ide2;scsi1")
		h.check(nil, h.pve.Storages().Deactivate())
		before := h.read(h.configPath(9000))
		h.check(h.driver().CopyTemplate(t.Context(), req, ignoreEvents))
		boots, _ := disk.HasGuest(h.path("copy"))
		if !boots {
			t.Errorf("%s: boots = false, want true", storage)
		}
		if got, want := req.GetDisk().GetOtherSlots(), []string{"scsi0"}; !slices.Equal(got, want) {
			t.Errorf("%s: disk other slots = %q, want %q", storage, got, want)
		}
		active, _ := filepath.Glob(h.path("dev/pve/base-*"))
		if len(active) > 0 {
			t.Errorf("%s: active = %v, want none", storage, active)
		}
		if got := h.read(h.configPath(9000)); got != before {
			t.Errorf("%s: configuration of VM 9000 = %q, want %q", storage, got, before)
		}
	}
}

func TestTemplateCopyRequiresObservedBuild(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	req := h.buildTemplate("local")
	refused := func(words string) {
		t.Helper()
		_, err := d.CopyTemplate(t.Context(), req, ignoreEvents)
		wantRefused(t, err, words)
	}
	h.qm("set", "9000", "--name", "renamed", "--description", "notes")
	h.check(d.CopyTemplate(t.Context(), req, ignoreEvents))

	h.write(h.configPath(9000), strings.Replace(h.read(h.configPath(9000)), "template: 1\n", "", 1))
	refused("was replaced")
	h.qm("destroy", "9000")
	refused("was deleted")
	rebuilt := h.buildTemplate("local")
	refused("was replaced")

	req = rebuilt
	h.replaceQemuImg(fmt.Sprintf("echo 'vmgenid: 1' >>%s", h.path(h.configPath(9000))))
	refused("was replaced")
}

func TestTemplateCopyStopsAtItsLimit(t *testing.T) {
	h := newHost(t)
	req := h.buildTemplate("local")
	req.MaxBytes = 1 << 20
	// The limit is set just after the start, so this writes again and again.
	h.replaceQemuImg(fmt.Sprintf("for i in $(seq 500); do head -c 2M /dev/zero >%s || kill -XFSZ $$; done", h.path("copy")))
	_, err := h.driver().CopyTemplate(t.Context(), req, ignoreEvents)
	wantRefused(t, err, "has more data than the 1 MiB")
}

func (h *host) replaceQemuImg(script string) {
	path := h.path("usr/bin/qemu-img")
	h.check(nil, os.Remove(path))
	h.check(nil, os.WriteFile(path, []byte("#!/bin/sh\n"+script+"\n"), 0o755))
}
