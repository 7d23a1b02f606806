package health

import (
	"fmt"
	"testing"
	"time"

	"github.com/homeiac/homelab/test/expect"
)

const (
	passes = `{"smart_status": {"passed": true}}`
	fails  = `{"smart_status": {"passed": false}}`
	asleep = `{"smartctl": {"exit_status": 2}}`
)

func TestSmartctlGivesItsVerdict(t *testing.T) {
	ata := func(name string, raw int) string {
		return fmt.Sprintf(`{"smart_status": {"passed": true}, "ata_smart_attributes": {"table": [{"id": 197, "name": %q, "raw": {"value": %d}}]}}`, name, raw)
	}
	nvme := func(warnings, used int) string {
		const text = `{"smart_status": {"passed": false}, "nvme_smart_health_information_log": {"critical_warning": %d, "percentage_used": %d}}`
		return fmt.Sprintf(text, warnings, used)
	}
	const healthy, failed = "failed false, pending 0, worn false", "failed true, pending 0, worn false"

	for text, want := range map[string]string{
		passes: healthy, fails: failed, asleep: "unknown", "no JSON": "unknown",

		ata("Current_Pending_Sector", 1):  healthy,
		ata("Current_Pending_Sector", 2):  "failed false, pending 2, worn false",
		ata("Current_Pending_ECC_Cnt", 9): healthy,
		nvme(4, 100):                      "failed false, pending 0, worn true",
		nvme(4, 40):                       failed,
		nvme(5, 120):                      failed,
	} {
		got := "unknown"
		if d := parseSmartctl("sda", []byte(text)); d != nil {
			got = fmt.Sprintf("failed %t, pending %d, worn %t", d.GetFailed(), d.GetPendingSectors(), d.GetWorn())
		}
		expect.Equal(t, text, got, want)
	}
}

// useDisks returns a function that writes to some disks. The host also has the idle disk sdz.
func (m *machine) useDisks(names ...string) func() {
	sectors := 0
	return func() {
		sectors++
		text := "8 0 sdz 1 0 8 0 1 0 8 0 0 0 0\n"
		for _, name := range names {
			text += fmt.Sprintf("8 0 %s 1 0 8 0 1 0 %d 0 0 0 0\n", name, sectors)
		}
		m.write("proc/diskstats", text)
	}
}

func TestDiskIsAskedHourlyAndOnlyWhileInUse(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.write("sys/block/nvme0n1/queue/rotational", "0\n")
		use := m.useDisks("sda", "sda1", "nvme0n1", "zd0")
		const both = "smartctl -j -i -H -A -n standby /dev/sda; smartctl -j -i -H -A /dev/nvme0n1"
		m.watchFor(59*time.Minute, use)
		expect.Equal(t, "calls in the first hour", m.takeCalls(), both)

		m.watchFor(2 * time.Hour)
		expect.Equal(t, "calls while the disks are idle", m.takeCalls(), "")

		use()
		time.Sleep(10 * time.Minute)
		m.watchFor(time.Minute)
		expect.Equal(t, "calls long after a write", m.takeCalls(), "")

		m.watchFor(time.Minute, use)
		expect.Equal(t, "calls in use again", m.takeCalls(), both)
	})
}

func TestDiskKeepsItsVerdictUntilItIsGone(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		use := m.useDisks("sda")
		m.setAnswer("/dev/sda", fails)
		m.watchFor(time.Minute, use)
		m.setAnswer("/dev/sda", asleep)
		m.watchFor(diskInterval, use)
		if disks := m.Report().GetDisks(); len(disks) != 1 || !disks[0].GetFailed() {
			t.Errorf("disks after an unknown answer = %v, want the failing one", disks)
		}

		m.watchFor(roundInterval, m.useDisks("sda"))
		expect.Equal(t, "verdicts after another disk took the name", len(m.Report().GetDisks()), 0)
	})
}

func TestVerdictOfAnIdleDiskOutlivesTheAgentAndFollowsItsDisk(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		failedAfterRestart := func() (names []string) {
			m.startAgent()
			m.watchFor(time.Minute)
			for _, d := range m.Report().GetDisks() {
				if d.GetFailed() {
					names = append(names, d.GetDevice())
				}
			}
			return names
		}

		m.write("sys/block/sda/device/wwid", "naa.1\n")
		m.setAnswer("/dev/sda", fails)
		m.watchFor(time.Minute, m.useDisks("sda"))
		expect.DeepEqual(t, "after a restart", failedAfterRestart(), []string{"sda"})

		m.write("sys/block/sda/device/wwid", "naa.2\n")
		m.write("sys/block/sdz/device/wwid", "naa.1\n")
		expect.DeepEqual(t, "after a reboot that has swapped the names", failedAfterRestart(), []string{"sdz"})
	})
}
