//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/cli/firstspec/firstspectest"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

const replaceHostHeading = "Replace your only host"

// splitSection returns the parts of the section with a heading, and all other parts.
func splitSection(parts []guidePart, heading string) (section, rest []guidePart) {
	current := ""
	for _, part := range parts {
		if part.heading != "" {
			current = part.heading
		}
		if current == heading {
			section = append(section, part)
		} else {
			rest = append(rest, part)
		}
	}
	return section, rest
}

// startWriter appends numbers to a file in a guest. The returned function ends that, and returns the acknowledged numbers.
func (l *lab) startWriter(guest, file string) (stop func() []string) {
	ctx, cancel := context.WithCancel(l.t.Context())
	acknowledged := make(chan []string, 1)
	go func() {
		var numbers []string
		for n := 0; ctx.Err() == nil; n++ {
			if l.hlctl("exec", guest, "--", "sudo", "sh", "-c", fmt.Sprintf("echo %d >>%s", n, file)).exit == 0 {
				numbers = append(numbers, fmt.Sprint(n))
			}
		}
		acknowledged <- numbers
	}()
	return func() []string {
		cancel()
		return <-acknowledged
	}
}

func TestOnlyHostIsReplacedUnderAWriter(t *testing.T) {
	runInParallel(t)
	const claim = k3s.StorageDir + "/pvc-photos_apps_photos"
	l := newLab(t, options{hosts: 1, standalone: true, more: []string{"--layout", "lvm"}})
	g := newGuideReader(l)
	g.must("mkdir -p .config/homelab; cp ../hlctl.yaml .config/homelab; cp ../pki/ca.pem .config/homelab/root-ca.pem")
	g.restoreSavedKeys()
	l.spec = g.dir + "/homelab.yaml"
	l.addExportedNAS()
	g.enlargeNAS("pve1")
	g.save("# homelab.yaml\n" + string(firstspectest.Spec("home", 1, "192.0.2")))
	g.changeAndApply("{defaults: {timeouts: {soak: 1s}}, backups: {storage: nas}}")
	l.addVolume("server-1", "worker-1", "photos", claim)
	g.must("hlctl volumes; hlctl volumes") // the lab's files have no birth time

	section, _ := splitSection(partsOfPage(t, "planned-changes.md"), replaceHostHeading)
	commands := strings.Split(strings.TrimSpace(section[1].code+section[3].code), "\n")
	expect.Equal(t, "parts of the section", len(section), 4)
	expect.Equal(t, "commands", len(commands), 6)

	expect.Equal(t, "first command", commands[0], "hlctl hosts add root@192.0.2.12") // the lab's hosts get no packages
	l.up("--hosts", "2")
	l.addExportedNASOn("pve2")
	g.enlargeNAS("pve2")
	l.awaitOnline("pve1", "pve2")
	g.save(section[2].code)

	stopWriter := l.startWriter("worker-1", claim+"/log")
	g.follow(commands[1], "After that, apply moves worker-1, then server-1.")
	acknowledged := stopWriter()
	written := strings.Fields(l.output("worker-1", "sudo cat "+claim+"/log"))
	lost := slices.DeleteFunc(slices.Clone(acknowledged), func(n string) bool { return slices.Contains(written, n) })
	if len(acknowledged) == 0 || len(lost) > 0 {
		t.Errorf("of %d acknowledged writes, these are lost: %v", len(acknowledged), lost)
	}
	t.Logf("%d acknowledged writes", len(acknowledged))
	expect.Contains(t, l.qm("pve1", "config", "201"), "name: old-worker-1", "onboot: 0", "retired@worker-1")
	expect.Contains(t, l.qm("pve2", "config", "201"), "name: worker-1", "onboot: 1")

	for _, command := range commands[2:] {
		g.follow(plannedCommandsInLab(l).Replace(command), "")
	}
	l.mustBeHealthy("server-1", "worker-1")
	l.mustChangeNothing(l.spec)

	l.inGuest("worker-1", "echo later >"+claim+"/later")
	l.fault("backup-job", "pve2")
	expect.Absent(t, l.onHost("pve1", "cat /etc/pve/jobs.cfg"), "vzdump")
	l.inGuest("worker-1", "rm "+claim+"/later")
	g.follow("hlctl volumes restore apps/photos/later", "")
	expect.Contains(t, l.output("worker-1", "sudo cat "+claim+"/later"), "later")
}
