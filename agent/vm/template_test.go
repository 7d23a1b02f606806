package vm

import (
	"testing"

	"github.com/homeiac/homelab/agent/image"
)

func TestTemplateNameIsDNSName(t *testing.T) {
	for image, want := range map[string]string{
		"noble": "hl-template-noble", "debian_12.img": "hl-template-debian-12-img", "x.": "hl-template-x",
		"a0123456789012345678901234567890123456789012345678901234567890123456789": "hl-template-a01234567890123456789012345678901234567890123456789",
	} {
		got := templateVMName(image)
		if got != want {
			t.Errorf("%s: templateVMName = %v, want %v", image, got, want)
		}
		if len(got) > 63 {
			t.Errorf("%s: its name has %v characters, want at most 63", image, len(got))
		}
	}
}

func TestISOVolumeIsNamedAsInProxmox(t *testing.T) {
	got := isoVolume("tank", image.Image{Path: "/mnt/tank/template/iso/tools-001122334455.iso"})
	if want := "tank:iso/tools-001122334455.iso"; got != want {
		t.Errorf("isoVolume = %q, want %q", got, want)
	}
}
