package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/lab/guest/system"
	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/qm"
)

// parseHostPart splits HOST/PART.
func (l *Lab) parseHostPart(target string, values []string) (h *pve.Host, part string, off bool, err error) {
	host, part, ok := strings.Cut(target, "/")
	if !ok || part == "" {
		return nil, "", false, errors.New("the target is HOST/NAME, as in pve2/vmbr0")
	}
	h, off, err = l.openFaultTarget(host, values)
	return h, part, off, err
}

func (l *Lab) faultBridgeDown(target string, values []string) error {
	h, bridge, off, err := l.parseHostPart(target, values)
	if err != nil {
		return err
	}

	found := false
	err = h.Update(func(c *node.Config) {
		for i := range c.Bridges {
			if c.Bridges[i].Name == bridge {
				c.Bridges[i].Down = !off
				found = true
			}
		}
	})
	if err == nil && !found {
		return fmt.Errorf("the host has no bridge %s", bridge)
	}
	return err
}

// openFaultTarget opens a host for a fault that is switched on and off.
func (l *Lab) openFaultTarget(target string, values []string) (h *pve.Host, off bool, err error) {
	if _, err := l.hostIndex(target); err != nil {
		return nil, false, err
	}
	if off, err = parseOff(values); err != nil {
		return nil, false, err
	}
	h, err = pve.Open(l.hostDir(target))
	return h, off, err
}

// hangPoints maps the values of the fault qm-hang to points in the programs.
var hangPoints = map[string]string{"unpacking": "restore unpacking", "writing": "backup writing"}

func (l *Lab) faultQMHang(target string, values []string) error {
	point := hangPoints[strings.Join(values, " ")]
	if point != "" {
		values = nil
	}

	h, off, err := l.openFaultTarget(target, values)
	if err != nil {
		return err
	}

	slow := filepath.Join(l.hostDir(target), system.SlowArchives)
	if err := os.RemoveAll(slow); err != nil {
		return err
	}
	if point == hangPoints["unpacking"] {
		if err := os.WriteFile(slow, nil, 0o644); err != nil {
			return err
		}
	}
	return h.Update(func(c *node.Config) {
		c.Faults.Hang = !off && point == ""
		c.Faults.Pause = point
	})
}

func (l *Lab) faultQMFail(target string, values []string) error {
	verb := strings.Join(values, " ") // "disk move" may come as two words
	if verb != "" && verb != "off" {
		if !slices.Contains(qm.Verbs(), verb) {
			return fmt.Errorf("qm has no command %q; it has: %s", verb, strings.Join(qm.Verbs(), ", "))
		}
		values = nil
	}

	h, off, err := l.openFaultTarget(target, values)
	if err != nil {
		return err
	}
	return h.Update(func(c *node.Config) {
		switch {
		case off:
			c.Faults.Fail = nil
		case verb == "":
			c.Faults.Fail = []string{"*"}
		case !slices.Contains(c.Faults.Fail, verb):
			c.Faults.Fail = append(c.Faults.Fail, verb)
		}
	})
}

// killPoints maps the values of the fault qm-kill to points in qm.
var killPoints = map[string]string{
	"begun": "reassign begun", "renamed": "reassign renamed", "removed": "reassign removed",
	"reserved": "restore reserved", "unpacking": "restore unpacking", "unpacked": "restore done",
}

func (l *Lab) faultQMKill(target string, values []string) error {
	point := killPoints["renamed"]
	if len(values) == 1 && killPoints[values[0]] != "" {
		point = killPoints[values[0]]
		values = nil
	}

	h, off, err := l.openFaultTarget(target, values)
	if err != nil {
		return err
	}
	return h.Update(func(c *node.Config) {
		c.Faults.Die = point
		if off {
			c.Faults.Die = ""
		}
	})
}

func (l *Lab) faultPVEClusterDown(target string, values []string) error {
	h, off, err := l.openFaultTarget(target, values)
	if err != nil {
		return err
	}
	if off {
		err = h.MountPmxcfs()
	} else {
		err = h.UnmountPmxcfs()
	}
	return errors.Join(err, l.refreshMembers())
}

func (l *Lab) faultCorosyncDown(target string, values []string) error {
	h, off, err := l.openFaultTarget(target, values)
	if err != nil {
		return err
	}
	if !l.Cluster {
		return errors.New("the hosts of this lab are in no PVE cluster")
	}
	return errors.Join(h.SetCorosync(off), l.refreshMembers())
}

func (l *Lab) faultOtherCPU(target string, values []string) error {
	h, off, err := l.openFaultTarget(target, values)
	if err != nil {
		return err
	}
	return h.Update(func(c *node.Config) { c.Faults.OtherCPU = !off })
}

// clockFile holds how far a host's clock is ahead; its agent reads it.
func (l *Lab) clockFile(host string) string { return filepath.Join(l.hostDir(host), "clock") }

func (l *Lab) faultClockSkew(target string, values []string) error {
	if len(values) != 1 {
		return errors.New("takes a DURATION, as 3s or -1h, or off")
	}
	var skew time.Duration
	if values[0] != "off" {
		var err error
		if skew, err = time.ParseDuration(values[0]); err != nil {
			return fmt.Errorf("%q is no duration (try 3s, -90s or 1h) and not off", values[0])
		}
	}

	h, _, err := l.openFaultTarget(target, nil)
	if err != nil {
		return err
	}
	if err := h.Update(func(c *node.Config) { c.Faults.ClockSkew = skew }); err != nil {
		return err
	}
	return writeFile(l.clockFile(target), []byte(skew.String()+"\n"), 0o644)
}

// await polls until done returns true or the timeout expires.
func await(timeout time.Duration, what string, done func() bool) error {
	for deadline := time.Now().Add(timeout); !done(); {
		if time.Now().After(deadline) {
			return fmt.Errorf("waited %s for %s", timeout, what)
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil
}
