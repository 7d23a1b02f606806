package storagerule

import (
	"maps"
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

func storage(name, kind, content string, free int64) *homelabv1.Storage {
	return &homelabv1.Storage{
		Name: name, Type: kind, Content: strings.Split(content, ","), FreeBytes: free, Shared: kind == "nfs",
		Active: fact.Yes(""), Assignment: homelabv1.Assignment_ASSIGNMENT_ALL_NODES,
	}
}

func TestStorageSelection(t *testing.T) {
	const gib = 1 << 30
	off := storage("tank", "zfspool", "images", 0)
	off.Active = fact.No("")

	for name, c := range map[string]struct {
		beside *homelabv1.Storage
		disks  string
	}{
		"a pool comes before a larger directory":     {storage("tank", "zfspool", "images", gib), "tank"},
		"a directory is no substitute for a pool":    {off, ""},
		"an iSCSI target takes no disks":             {storage("lun", "iscsi", "images", 900*gib), "local"},
		"one file system is chosen by name":          {storage("other", "dir", "images", 100*gib+4096), "local"},
		"a NAS gets disks, but no image, no snippet": {storage("nas", "nfs", "images,iso,import,snippets", 900*gib), "nas"},
	} {
		host := &homelabv1.Observation{AllowsContent: true, Storages: []*homelabv1.Storage{storage("local", "dir", "images,iso", 100*gib), c.beside}}
		want := map[string]string{"images": "local", "snippets": "local"}
		if c.disks != "" {
			want["disks"] = c.disks
		}
		if got := Choose(host); !maps.Equal(got, want) {
			t.Errorf("%s: Choose = %v, want %v", name, got, want)
		}
	}
}
