//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// notInALife are the commands that need SSH to a host, a terminal or a browser, or that change nothing and need no
// fleet.
var notInALife = []string{
	"hosts add", "hosts upgrade", "ssh", "dashboard", "dashboard revoke", "dashboard sessions", "runs follow",
	"completion", "init", "schema", "version", "notify", "notify add", "notify ls", "notify remove", "notify test",
	// These take minutes, or would hold up a new root. They have tests of their own.
	"selftest", "path-mtu", "etcd-slow", "trust add", "new-router", "backup-job", "no-delete", "volumes ls",
	"pool-fault", "md-degraded", "disk-failing", "kernel-log", "cpu-hot", "usb-unplugged", "container-down",
}

// A new command or fault needs an event.
func TestLifeHasEveryCommandAndFault(t *testing.T) {
	files, _ := filepath.Glob("life_*test.go")
	var events strings.Builder
	for _, file := range slices.DeleteFunc(files, func(f string) bool { return f == "life_cover_test.go" }) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		events.Write(text)
	}

	all := hlctlCommands(t)
	faults := regexp.MustCompile(`(?m)^ +([a-z0-9-]+) +(?:HOST|GUEST|controller-N)`)
	for _, m := range faults.FindAllStringSubmatch(run(t, "hl-lab", "fault", "--help").stdout, -1) {
		all = append(all, m[1])
	}
	if len(all) < 100 {
		t.Fatalf("only %d commands and faults were found", len(all))
	}

	for _, name := range all {
		if !slices.Contains(notInALife, name) && !strings.Contains(events.String(), `"`+name) {
			t.Errorf("no event has %s", name)
		}
	}
}
