package system

import (
	"context"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/lab/guest/shell"
)

// InhibitDelayMax returns how long logind lets a program delay a shutdown. Of its drop-ins, the last name wins.
func (o *OS) InhibitDelayMax() time.Duration {
	files := map[string]string{}
	for _, dir := range []string{"/usr/lib/systemd/logind.conf.d", "/etc/systemd/logind.conf.d"} {
		entries, _ := o.FS().ReadDir(dir) // it may not exist
		for _, e := range entries {
			files[e.Name()] = path.Join(dir, e.Name())
		}
	}

	seconds := 5
	for _, name := range slices.Sorted(maps.Keys(files)) {
		text, _ := o.FS().ReadFile(files[name]) // logind skips what it cannot read
		for line := range strings.FieldsSeq(string(text)) {
			value, ok := strings.CutPrefix(line, "InhibitDelayMaxSec=")
			if n, err := strconv.Atoi(value); ok && err == nil && path.Ext(name) == ".conf" {
				seconds = n
			}
		}
	}
	return time.Duration(seconds) * time.Second
}

// Inhibit has a shutdown call prepare before it stops any unit, until release is called.
func (o *OS) Inhibit(who string, prepare func()) (release func()) {
	o.inhibitors.Store(who, prepare)
	return func() { o.inhibitors.Delete(who) }
}

func (o *OS) prepareForShutdown() {
	for _, inhibitor := range o.inhibitors.Range {
		if prepare, ok := inhibitor.(func()); ok {
			prepare()
		}
	}
}

// systemdInhibit implements "systemd-inhibit --list".
func (o *OS) systemdInhibit(_ context.Context, c *shell.Call) int {
	if !slices.Contains(c.Argv, "--list") {
		return c.Refuse("anything but --list")
	}
	c.Printf("WHO UID USER WHAT MODE\nUnattended Upgrades Shutdown 0 root shutdown delay\n")
	for who := range o.inhibitors.Range {
		c.Printf("%s 0 root shutdown delay\n", who)
	}
	return 0
}
