package health

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

const recoveringArray = `Personalities : [raid1]
md1 : active raid1 sdb1[2] sda1[0] sdc1[1](F)
      1000 blocks super 1.2 [2/1] [U_]
      [=>...................]  recovery =  5.0% (50/1000) finish=9.0min speed=100K/sec

unused devices: <none>
`

func (m *machine) setPool(name, state string) {
	m.write("proc/spl/kstat/zfs/"+name+"/state", state+"\n")
}

func poolStatus(state, scan, rows, errors string) string {
	const text = "  pool: tank\n state: %[1]s\nstatus: Some words.\n  scan: %s\nconfig:\n\n" +
		"\tNAME STATE READ WRITE CKSUM\n\ttank %[1]s 0 0 0\n%[3]s\n\nerrors: %s\n"
	return fmt.Sprintf(text, state, scan, rows, errors)
}

func healthyPool(scan string) string {
	return poolStatus("ONLINE", scan, "\t  sda ONLINE 0 0 0", "No known data errors")
}

func describePool(p *homelabv1.DiskPool) string {
	words := []string{p.GetState()}
	for _, flag := range []struct {
		word  string
		isSet bool
	}{{"suspended", p.GetSuspended()}, {"degraded", p.GetDegraded()}, {"rebuilding", p.GetRebuilding()}, {"unchecked", p.GetUnchecked()}} {
		if flag.isSet {
			words = append(words, flag.word)
		}
	}
	return strings.Join(append(words, p.GetFaultyDevices()...), " ")
}

func (m *machine) describePools() string {
	var all []string
	for _, p := range m.Report().GetPools() {
		all = append(all, p.GetName()+" "+describePool(p))
	}
	return strings.Join(all, "; ")
}

func TestZpoolStatusGivesItsVerdict(t *testing.T) {
	withRows := func(state string, rows ...string) string {
		return poolStatus(state, "none requested", "\t  "+strings.Join(rows, "\n\t  "), "No known data errors")
	}
	for name, c := range map[string]struct{ text, want string }{
		"a scrub":                {healthyPool("scrub in progress since today"), "ONLINE"},
		"a finished resilver":    {healthyPool("resilvered 1M in 00:00:01 with 0 errors"), "ONLINE"},
		"a resilver":             {healthyPool("resilver in progress since today"), "ONLINE rebuilding"},
		"a sequential resilver":  {healthyPool("resilver (mirror-0) in progress since today"), "ONLINE rebuilding"},
		"headings and spares":    {withRows("ONLINE", "logs", "sdb ONLINE 0 0 0  block size", "spares", "sdc AVAIL", "sdd INUSE in use"), "ONLINE"},
		"a lost spare":           {withRows("ONLINE", "spares", "sdc UNAVAIL"), "ONLINE degraded sdc"},
		"a missing disk":         {withRows("DEGRADED", "mirror-0 DEGRADED 0 0 0", "sda ONLINE 0 0 0", "sdb REMOVED 0 0 0"), "DEGRADED degraded sdb"},
		"checksum errors":        {withRows("ONLINE", "sda ONLINE 0 0 100"), "ONLINE degraded sda"},
		"errors only of a group": {withRows("ONLINE", "raidz1-0 ONLINE 0 0 2", "sda ONLINE 0 0 0"), "ONLINE degraded raidz1-0"},
		"a damaged file":         {poolStatus("ONLINE", "none requested", "", "3 data errors, use '-v' for a list"), "ONLINE degraded"},
		"no answer":              {"cannot open 'tank': no such pool", ""},
	} {
		expect.Equal(t, name, describePool(parseZpoolStatus(c.text)), c.want)
	}
}

func TestSuspendedPoolIsNeverAsked(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.setAnswer("tank", healthyPool("none requested"))
		m.setPool("tank", "SUSPENDED")
		m.setPool("$import", "UNAVAIL")
		m.watchFor(10 * time.Minute)
		expect.Contains(t, m.WhyNoReboot(t.Context(), "pve1"), "zpool clear tank", "hlctl hosts drain pve1", "reset the host by hand")
		expect.Equal(t, "pools", m.describePools(), "tank SUSPENDED suspended unchecked")
		expect.Equal(t, "calls", m.takeCalls(), "")

		m.setPool("tank", "ONLINE")
		m.watchFor(poolInterval)
		expect.Equal(t, "pools after zpool clear", m.describePools(), "tank ONLINE")
		expect.Equal(t, "calls", m.takeCalls(), "zpool status -p tank")
	})
}

func TestRebootSeesARebuildThatHasJustBegun(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.setPool("tank", "ONLINE")
		m.setAnswer("tank", healthyPool("scrub in progress since today"))
		m.watchFor(roundInterval)
		expect.Equal(t, "obstacle during a scrub", m.WhyNoReboot(t.Context(), "pve1"), "")

		m.setAnswer("tank", healthyPool("resilver in progress since today"))
		expect.Contains(t, m.WhyNoReboot(t.Context(), "pve1"), "the rebuild of tank")
	})
}

func TestArrayIsARebuildOnlyWhileItRecovers(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.write("proc/mdstat", recoveringArray)
		expect.Contains(t, m.WhyNoReboot(t.Context(), "pve1"), "the rebuild of md1")
		expect.Equal(t, "arrays", m.describePools(), "md1 DEGRADED degraded rebuilding sdc1")

		m.write("proc/mdstat", strings.NewReplacer("recovery", "check", "[2/1] [U_]", "[2/2] [UU]", " sdc1[1](F)", "").Replace(recoveringArray))
		expect.Equal(t, "obstacle during a check", m.WhyNoReboot(t.Context(), "pve1"), "")
		expect.Equal(t, "arrays", m.describePools(), "md1 ONLINE")
	})
}

func TestPoolWithoutZpoolHasOnlyItsState(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.setPool("tank", "DEGRADED")
		expect.Equal(t, "obstacle", m.WhyNoReboot(t.Context(), "pve1"), "")
		expect.Equal(t, "pools", m.describePools(), "tank DEGRADED degraded unchecked")
	})
}

func TestHungZpoolIsStartedOnceAndBlocksOnlyAReboot(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.setPool("tank", "ONLINE")
		m.setAnswer("tank", poolStatus("ONLINE", "none requested", "\t  sda ONLINE 0 0 7", "No known data errors"))
		m.watchFor(roundInterval)
		m.takeCalls()

		release := make(chan struct{})
		m.answers["tank"] = func() string {
			<-release
			return ""
		}
		m.watchFor(20 * time.Minute)
		m.write("proc/mdstat", recoveringArray)
		expect.Contains(t, m.WhyNoReboot(t.Context(), "pve1"), "a rebuild may be in progress")
		expect.Equal(t, "calls", m.takeCalls(), "zpool status -p tank")
		expect.Equal(t, "pools", m.describePools(), "tank ONLINE degraded sda; md1 DEGRADED degraded rebuilding sdc1")

		close(release)
		synctest.Wait()
		m.setAnswer("tank", healthyPool("none requested"))
		m.watchFor(2 * faultyPoolInterval)
		expect.Contains(t, m.describePools(), "tank ONLINE;")
	})
}
