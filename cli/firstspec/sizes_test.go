package firstspec

import (
	"testing"

	"github.com/homeiac/homelab/cli/discover"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

func TestFirstClusterFitsTheHosts(t *testing.T) {
	host := func(cpus int32, memoryMiB, usedMiB, freeGiB int64, pool string) *Host {
		return &Host{Host: &discover.Host{Observation: &homelabv1.Observation{Cpus: cpus, MemoryBytes: memoryMiB << 20, MemoryUsedBytes: usedMiB << 20, Storages: []*homelabv1.Storage{
			{Name: "pool", Type: pool, Active: fact.Yes(""), Content: []string{"images"}, FreeBytes: freeGiB << 30},
		}}}}
	}
	usual := host(4, 15700, 1300, 140, "lvmthin")
	small := host(2, 3800, 1200, 20, "lvmthin")
	const gib = spec.GiB

	for name, c := range map[string]struct {
		hosts []*Host
		want  newCluster
	}{
		"one host":           {[]*Host{usual}, newCluster{1, 1, 2, 4 * gib, 32 * gib, false}},
		"8 GiB with ZFS":     {[]*Host{host(4, 7700, 1900, 100, "zfspool")}, newCluster{1, 0, 2, 4 * gib, 64 * gib, false}},
		"a thin client":      {[]*Host{small}, newCluster{1, 0, 2, 2 * gib, 16 * gib, false}},
		"full of containers": {[]*Host{host(1, 15700, 11500, 140, "lvmthin")}, newCluster{1, 0, 1, 3 * gib, 64 * gib, false}},
		"full":               {[]*Host{host(4, 15700, 15000, 140, "lvmthin")}, newCluster{1, 0, 2, 2 * gib, 32 * gib, true}},
		"three hosts":        {[]*Host{usual, usual, usual}, newCluster{3, 3, 2, 4 * gib, 32 * gib, false}},
		"two and a tiny one": {[]*Host{usual, small, usual}, newCluster{1, 2, 2, 4 * gib, 32 * gib, false}},
	} {
		if got := clusterFor(c.hosts); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}

	for free := int64(8); free < 200; free++ {
		for _, pool := range []string{"lvm", "zfs"} { // ZFS over iSCSI cannot reassign disks
			text := Make("home", &Dotenv{}, &Found{Hosts: []*Host{host(4, 7700, 1900, free, pool)}})
			got, faults := spec.Parse("homelab.yaml", text)
			expect.None(t, "faults", faults)

			server := got.Guests["server-1"]
			total := server.Disk
			for _, d := range server.DataDisks {
				total += d.Size
			}
			if total > free*gib || server.Disk < spec.SmallDisk {
				t.Errorf("want disks that fit k3s and %d GiB, got:\n%s", free, text)
			}
			expect.Equal(t, "has a data disk", total > server.Disk, free >= 16 && pool == "lvm")
		}
	}
}
