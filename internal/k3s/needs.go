package k3s

import (
	"crypto/x509"
	_ "embed"
	"encoding/pem"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// needChecks check what k3s needs of its guest, and why it does not run if a unit of it is there and not
// active.
//
//go:embed scripts/needs.sh
var needChecks string

// Needs are what k3s needs of its guest. What was not seen is zero.
type Needs struct {
	// DiskPercent is how full the fullest disk is that k3s writes to, and Disk where it is mounted.
	DiskPercent int
	Disk        string
	Time        time.Time // of the guest's clock
	ValidUntil  time.Time // of its certificates
	// Stopped says that a unit of k3s is there and not active. Restarts is how often systemd has started it
	// again since a person did, and Log the end of what it said.
	Stopped  bool
	Restarts int
	Log      string
}

func readNeeds(sections map[string]Section) Needs {
	var n Needs
	text, _ := read(sections, "space")
	for line := range strings.SplitSeq(text, "\n") {
		fields := strings.Fields(line)
		if len(fields) < 6 {
			continue
		}
		if used, err := strconv.Atoi(strings.TrimSuffix(fields[4], "%")); err == nil && used >= n.DiskPercent {
			n.DiskPercent, n.Disk = used, fields[5]
		}
	}
	text, _ = read(sections, "time", 0)
	if seconds, err := strconv.ParseInt(text, 10, 64); err == nil {
		n.Time = time.Unix(seconds, 0)
	}
	text, _ = read(sections, "certificate", 0)
	if block, _ := pem.Decode([]byte(text)); block != nil {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			n.ValidUntil = c.NotAfter
		}
	}
	text, reason := read(sections, "restarts", 0)
	n.Stopped = reason == ""
	n.Restarts, _ = strconv.Atoi(text)
	n.Log, _ = read(sections, "log", 0)
	return n
}

// RestartScript starts the unit of k3s that is in the guest, also when it was disabled, and does not wait
// until k3s is ready.
var RestartScript = kubectl + restartSh

//go:embed scripts/restart.sh
var restartSh string

// SetClockScript sets the clock of the guest.
func SetClockScript(now time.Time) string {
	return kubectl + fmt.Sprintf("date -u -s @%d\n", now.Unix())
}
