//go:build kubernetes && bench

package kubernetes

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/test/expect"
)

// addFiles creates the folders from one number up to another. A hundred of them have 100,000 files and 2 GiB.
const addFiles = `python3 -c '
import os
for folder in range(%d, %d):
    os.makedirs(f"many/{folder}", exist_ok=True)
    for name in range(1000):
        with open(f"many/{folder}/{name}", "wb") as file:
            file.write(os.urandom(21475))
'; sync -f .`

// freeCopies gives the memory of the copies back.
const freeCopies = "rm -rf ../.hl-restore ../by-hand; sync -f .; fstrim " + volumesFolder

// restoreByHand copies a ledger's claim from a spare VM, without a comparison and without using the copy.
func (c *cluster) restoreByHand(l ledger, archive string) time.Duration {
	const spare = "20000"
	vmid := c.vmidOf(l.Node)
	began := time.Now()

	c.must(onHost("qmrestore " + archive + " " + spare + " --unique 1")...)
	volume := c.findInOutput(`scsi1: ([^,]+)`, c.must(onHost("qm config "+spare)...))
	c.must(onHost("qm set " + vmid + " --scsi20 " + volume + ",backup=0")...)
	c.inClaim(l, `mount /dev/disk/by-id/*-scsi20 /mnt; cp -a "/mnt/${PWD##*/}" ../by-hand; sync -f .; umount /mnt`)
	c.must(onHost("qm set " + vmid + " --delete scsi20")...)
	c.must(onHost("qm destroy " + spare)...)
	return time.Since(began)
}

// agentMemory returns the sum of a field in the status of the agent's processes, in MB. It then resets their peaks.
func (c *cluster) agentMemory(field string) float64 {
	const script = `for pid in $(pidof hl-agent); do grep "^$0:" /proc/$pid/status; echo 5 >/proc/$pid/clear_refs; done | awk '{sum += $2} END {print sum}'`
	kib, err := strconv.ParseFloat(c.must("sh", "-c", script, field), 64)
	expect.NoError(c.t, "ParseFloat", err)
	return kib * 1024 / 1e6
}

// useLargeQuickStart builds the quick start's cluster with data disks of 6 GiB, for one test.
func useLargeQuickStart(t *testing.T) *cluster {
	c := &cluster{t}
	c.emptySite()
	t.Cleanup(c.emptySite)
	useQuickStart(t)

	c.must("mount", "-o", "remount,size=16G", "/run/site/lab")
	c.writeFile("homelab.yaml", strings.ReplaceAll(c.must("cat", "homelab.yaml"), "size: 1G", "size: 6G"))
	c.buildQuickStart()
	c.deployQuickStartApplications()
	return c
}

// The restore of a claim on the quick start's worker, while a client writes to its application.
func TestBenchRestoreOfAClaim(t *testing.T) {
	const bound, slack, growthBound, memoryBound, outageSlack = 1.3, 30 * time.Second, 15.0, 200.0, 5 * time.Second
	c := useLargeQuickStart(t)
	l := workerLedger
	url := l.url() + "write"
	restore := func(target string) (took, down time.Duration) {
		down = c.measureOutage(url, func() { took = c.hlctl(0, "volumes restore --yes "+target).took })
		return took, down
	}

	c.inClaim(l, fmt.Sprintf(addFiles, 0, 10))
	c.backUp(l.Node)
	tenth, _ := restore(l.claim())
	_, down := restore(l.claim() + "/many/0/0")
	plantest.Figure(t, down == 0, "in the restore of one file, its application is down for %v (bound 0)", down)

	c.inClaim(l, freeCopies+"; "+fmt.Sprintf(addFiles, 10, 100))
	byHand := c.restoreByHand(l, c.backUp(l.Node))
	c.inClaim(l, freeCopies)
	before := c.agentMemory("VmRSS")
	ours, down := restore(l.claim())
	grown := c.agentMemory("VmHWM") - before
	bare := c.measureOutage(url, func() { c.kubectl("delete pod -l name=" + l.Name()) })

	times := ours.Seconds() / byHand.Seconds()
	plantest.Figure(t, times <= bound || ours <= byHand+slack, "restore of 100,000 files and 2 GiB: %.1f s, which is %.2f times the %.1f s by hand (bound %.1f times, or %v more)",
		ours.Seconds(), times, byHand.Seconds(), bound, slack)
	growth := ours.Seconds() / tenth.Seconds()
	plantest.Figure(t, growth <= growthBound, "that is %.1f times the %.1f s for a tenth of the files (bound %.0f)", growth, tenth.Seconds(), growthBound)
	plantest.Figure(t, grown < memoryBound, "the agent's memory grows by %.1f MB, from %.1f MB (bound %.0f)", grown, before, memoryBound)
	plantest.Figure(t, down <= bare+outageSlack, "the application is down for %v, against %v after kubectl delete pod (bound %v more)", down, bare, outageSlack)
}
