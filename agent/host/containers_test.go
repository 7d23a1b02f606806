package host_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/homeiac/homelab/test/expect"
)

func TestOnbootContainersHaveTheirStateAndLastStop(t *testing.T) {
	h := newTestHost(t, `
-- etc/pve/.members --
{"nodename": "a"}
-- proc/stat --
btime 100
-- etc/pve/.rrd --
pve-node-9.0/a:900::1000:0:4:0.1:0:8:1
pve-vm-9.0/101:5:runs:running:0:1000
pve-vm-9.0/102:0:crashed:stopped:0:1000
-- etc/pve/ha/resources.cfg --
ct: 106
-- var/log/pve/tasks/index --
UPID:a:00000001:00000001:00000200:vzstop:102:root@pam: 00000200 OK
UPID:a:00000001:00000001:00000201:vzstart:102:root@pam: 00000201 OK
UPID:a:00000001:00000001:00000300:vzshutdown:103:root@pam: 00000300 OK
-- etc/pve/lxc/101.conf --
onboot: 1
-- etc/pve/lxc/102.conf --
onboot: 1
-- etc/pve/lxc/103.conf --
onboot: 1
-- etc/pve/lxc/104.conf --
hostname: by-hand
-- etc/pve/lxc/105.conf --
onboot: 1
template: 1
-- etc/pve/lxc/106.conf --
onboot: 1
`)
	describe := func(now int64) (all []string) {
		for _, ct := range h.Observe(time.Unix(now, 0)).GetOnbootContainers() {
			all = append(all, fmt.Sprint(ct.GetVmid(), " ", ct.GetRunning().GetTruth(), " ", ct.GetStopped().GetSeconds()))
		}
		return all
	}
	expect.DeepEqual(t, "containers", describe(1000), []string{"101 TRUTH_YES 0", "102 TRUTH_NO 0", "103 TRUTH_NO 768"})
	expect.DeepEqual(t, "containers while pvestatd is silent", describe(2000), []string{"101 TRUTH_UNKNOWN 0", "102 TRUTH_UNKNOWN 0", "103 TRUTH_UNKNOWN 768"})
}
