package host_test

import (
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestStoragesOfASuspendedPoolAreNotActive(t *testing.T) {
	h := newTestHost(t, `
-- etc/pve/.members --
{"nodename": "a"}
-- etc/pve/storage.cfg --
zfspool: vms
	pool tank/vms
zfspool: other
	pool tank2
dir: dumps
	path /tank/dumps/pve
dir: stick
	path /tank/stick
-- etc/pve/.rrd --
pve-storage-9.0/a/vms:1000:9:1
pve-storage-9.0/a/other:1000:9:1
pve-storage-9.0/a/dumps:1000:9:1
pve-storage-9.0/a/stick:1000:9:1
pve-storage-9.0/a/local:1000:9:1
-- proc/mounts --
tank2/ROOT / zfs rw 0 0
tank /tank zfs rw 0 0
/dev/sdx1 /tank/stick ext4 rw 0 0
-- proc/spl/kstat/zfs/tank/state --
SUSPENDED
-- proc/spl/kstat/zfs/tank2/state --
DEGRADED
-- tank/dumps/pve/file --
-- tank/stick/file --
-- var/lib/vz/file --
`)
	inactive := map[string]string{}
	for _, s := range h.Observe(time.Unix(1000, 0)).GetStorages() {
		if s.GetActive().GetTruth() != homelabv1.Truth_TRUTH_YES {
			inactive[s.GetName()] = s.GetSuspendedPool()
		}
	}
	expect.DeepEqual(t, "inactive storages with their pools", inactive, map[string]string{"vms": "tank", "dumps": "tank"})
}
