package setting

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestParseName(t *testing.T) {
	for name, want := range map[string]Setting{
		"memory":                   {Key: Memory},
		"scsi0":                    {SystemDisk, "scsi0", ""},
		"scsi10.backup":            {DataDisk, "scsi10", "backup"},
		"net1.ip":                  {NIC, "net1", "ip"},
		"options.scsihw":           {Options, "", "scsihw"},
		"options.pool":             {Pool, "", "pool"},
		"cloudInit.packages":       {Key: Packages},
		"k3s.version":              {Key: K3sVersion},
		"k3s.config.node-label":    {K3sConfig, "", "node-label"},
		"k3s.images.cilium.tar.gz": {K3sImage, "", "cilium.tar.gz"},
	} {
		expect.Equal(t, name, ParseName(name), want)
	}
}

func TestManifestNamedLikeAnOptionIsOnlyAFile(t *testing.T) {
	for _, name := range []string{"k3s.manifests.ip", "k3s.manifests.mount"} {
		s := ParseName(name)
		expect.Equal(t, name+" is a file", s.IsLiveK3sFile(), true)
		expect.Equal(t, name+" is an address or a mount", s.IsAddress() || s.IsMount(), false)
	}
}

func TestChangeResizesOrRemovesOnlyWholeDisks(t *testing.T) {
	for _, tc := range []struct {
		name, from, to   string
		resizes, removes bool
	}{
		{"scsi0", "8 GiB", "9 GiB", true, false},
		{"scsi1", "8 GiB", "9 GiB", true, false},
		{"scsi1", "", "9 GiB on local", false, false},
		{"scsi1", "8 GiB on local", "", false, true},
		{"scsi1.storage", "local", "nas", false, false},
		{"scsi1.mount", "/srv", "", false, false},
	} {
		c := Parse(&homelabv1.Change{Setting: tc.name, From: tc.from, To: tc.to})
		if c.ResizesDisk() != tc.resizes || c.RemovesDataDisk() != tc.removes {
			t.Errorf("%+v: resizes: %t, removes: %t", tc, c.ResizesDisk(), c.RemovesDataDisk())
		}
	}
}

func TestChangeReportsItsValues(t *testing.T) {
	for _, tc := range []struct {
		from, to                string
		hasOld, hasNew, repeats bool
	}{
		{to: "/srv", hasNew: true},
		{from: "/srv", hasOld: true},
		{from: "/srv", to: "/data", hasOld: true, hasNew: true},
		{from: "/srv", to: "/srv", hasOld: true, hasNew: true, repeats: true},
	} {
		c := Parse(&homelabv1.Change{Setting: "scsi1.mount", From: tc.from, To: tc.to})
		if c.HasOldValue() != tc.hasOld || c.HasNewValue() != tc.hasNew || c.Repeats != tc.repeats {
			t.Errorf("got %+v, want %+v", c, tc)
		}
	}
}
