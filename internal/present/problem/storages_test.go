package problem_test

import (
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

var storageStates = []state{
	{
		name: "a full storage has paused its guest",
		cause: func(f *fleet) {
			f.Storage(4).FreeBytes = 0
			f.MakeUnhealthy(4, "io-error", "paused by an I/O error of its disk")
		},
		headline: "Storage local on pve4 is full",
		want:     []string{"storage-full:pve4/local critical: pvesm list local", "  guest-paused:k3s-4 critical"},
	},
	{
		name: "a NAS for backups is off",
		cause: func(f *fleet) {
			for n := 1; n <= 5; n++ {
				o := f.Host(n).GetObservation()
				o.Storages = append(o.Storages, &homelabv1.Storage{Name: "nas", Path: "/mnt/pve/nas", Hangs: true, Active: fact.Nof("")})
			}
		},
		headline: "Storage nas does not respond on 5 hosts",
		want:     []string{"storage-hangs:nas warning: grep /mnt/pve/nas /proc/mounts"},
	},
	{
		name: "a guest hangs with its storage",
		cause: func(f *fleet) {
			f.Storage(4).Hangs = true
			f.Storage(4).Path = "/mnt/disks"
			f.MakeUnhealthy(4, "silent", "silent")
		},
		headline: "",
		want:     []string{"storage-hangs:local critical: grep /mnt/disks /proc/mounts", "  guest-hangs:k3s-4 critical"},
	},
	{
		name: "a thin pool's metadata is filling",
		cause: func(f *fleet) {
			f.Storage(4).ThinPool = &homelabv1.ThinPool{Name: "pve/data", MetadataPercent: 81, MetadataBytes: 1 << 30, ThresholdPercent: 100}
		},
		headline: "Storage local on pve4 is running out of metadata space",
		want:     []string{"storage-filling:pve4/local warning: lvextend --poolmetadatasize +1024M pve/data"},
	},
	{
		name: "a thin pool's metadata is full",
		cause: func(f *fleet) {
			f.Storage(4).ThinPool = &homelabv1.ThinPool{Name: "pve/data", MetadataPercent: 100, MetadataBytes: 4 << 20, ThresholdPercent: 100, ReadOnly: true}
		},
		headline: "Storage local on pve4 cannot create volumes",
		want:     []string{"storage-full:pve4/local critical: lvextend --poolmetadatasize +4M pve/data"},
	},
	{
		name: "a thin pool is above its threshold",
		cause: func(f *fleet) {
			f.Storage(4).ThinPool = &homelabv1.ThinPool{Name: "pve/data", DataPercent: 84, ThresholdPercent: 80}
		},
		headline: "", want: []string{"storage-full:pve4/local warning: lvextend --use-policies pve/data"},
	},
	{
		name: "other datasets have filled a ZFS pool",
		cause: func(f *fleet) {
			f.Storage(4).Type = "zfspool"
			f.Storage(4).TotalBytes = 15 << 20
			f.Storage(4).FreeBytes = 3 << 20
		},
		headline: "Storage local on pve4 is full",
		want:     []string{"storage-full:pve4/local critical: pvesm list local"},
	},
	{
		name: "a full storage without guests",
		cause: func(f *fleet) {
			f.Storage(4).FreeBytes = 0
			f.Storage(4).Name = "backups"
		},
		headline: "",
		want: []string{
			"storage-full:pve4/backups warning: pvesm list backups",
		},
	},
	{
		name: "a shared storage is listed once",
		cause: func(f *fleet) {
			for n := 1; n <= 5; n++ {
				f.Storage(n).FreeBytes = 0
				f.Storage(n).Shared = true
			}
		},
		headline: "Storage local is full", want: []string{"storage-full:local critical: pvesm list local"},
	},
	{
		name: "1 % of a large pool is not full",
		cause: func(f *fleet) {
			f.Storage(1).TotalBytes = 100 << 40
			f.Storage(1).FreeBytes = 1 << 40
		},
		headline: "Storage local on pve1 is nearly full",
		want: []string{
			"storage-filling:pve1/local warning: pvesm list local",
		},
	},
	{
		name:     "a storage grows",
		cause:    func(f *fleet) { f.Host(1).StorageGrowth = map[string]int64{"local": 10 << 30} },
		headline: "Storage local on pve1 will be full in about 6 days",
		want: []string{
			"storage-filling:pve1/local warning: pvesm list local",
		},
	},
	{
		name:     "a storage grows slowly",
		cause:    func(f *fleet) { f.Host(1).StorageGrowth = map[string]int64{"local": 1 << 30} },
		headline: "Everything is healthy", want: nil,
	},
}
