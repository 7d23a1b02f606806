package k3s

import (
	_ "embed"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// needChecks checks the guest's disk space, clock and k3s certificates. If a k3s unit is installed
// but inactive, it also prints the unit's restart count and log.
//
//go:embed scripts/needs.sh
var needChecks string

// Needs holds the state of the guest resources that k3s depends on. Fields that could not be read
// are zero.
type Needs struct {
	// DiskPercent is the usage of the fullest disk that k3s writes to. Disk is its mount point.
	DiskPercent int
	Disk        string
	Time        time.Time // the guest's clock
	ValidUntil  time.Time // the earliest expiry of the k3s certificates
	// Stopped is true if a k3s unit is installed but not active. Restarts counts systemd's
	// automatic restarts since the last manual start. Log is the end of the unit's journal.
	Stopped  bool
	Restarts int
	Log      string
	KillMode string // of the unit that is active
}

func readNeeds(sections map[string]Section) Needs {
	var n Needs
	text, _ := readSection(sections, "space")
	for line := range strings.SplitSeq(text, "\n") {
		fields := strings.Fields(line)
		if len(fields) < 6 {
			continue
		}
		if used, err := strconv.Atoi(strings.TrimSuffix(fields[4], "%")); err == nil && used >= n.DiskPercent {
			n.DiskPercent = used
			n.Disk = fields[5]
		}
	}

	text, _ = readSection(sections, "time", 0)
	if seconds, err := strconv.ParseInt(text, 10, 64); err == nil {
		n.Time = time.Unix(seconds, 0)
	}

	text, _ = readSection(sections, "certificate") // not every version of k3s has all files, and the exit code of cat varies
	n.ValidUntil = EarliestExpiry([]byte(text))

	text, reason := readSection(sections, "restarts", 0)
	n.Stopped = reason == ""
	n.Restarts, _ = strconv.Atoi(text)
	n.Log, _ = readSection(sections, "log", 0)
	n.KillMode, _ = readSection(sections, "kill-mode", 0)
	return n
}

// RestartScript enables and restarts the guest's k3s unit. It does not wait until k3s is ready.
var RestartScript = scriptEnv + FindUnits + restartSh

//go:embed scripts/restart.sh
var restartSh string

// SetClockScript sets the clock of the guest.
func SetClockScript(now time.Time) string {
	return scriptEnv + fmt.Sprintf("date -u -s @%d\n", now.Unix())
}
