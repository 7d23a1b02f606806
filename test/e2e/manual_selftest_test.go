//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"regexp"
	"strings"
)

// The manual check of docs/reference/selftest.md. Each line that it promises appears, and all other VMs stay as they were.
func selftestPageWorks(l *lab) {
	t := l.t
	ssh := needsProgram(t, "ssh")

	l.mustApply(l.spec, 0)
	l.qm("pve1", "create", "118", "--name", "photos", "--scsi0", "local:4", "--net0", "virtio,bridge=vmbr0")
	r := newReader(l)
	defer removeAll(r.dir)
	r.must(fmt.Sprintf(`mkdir .ssh; cp ../hosts.ssh_config .ssh/config; printf '#!/bin/sh\nexec %s -F "$HOME/.ssh/config" "$@"\n' >path/ssh`, ssh))
	const others = `cat ../pmxcfs/nodes/*/qemu-server/[12]*.conf ../hosts/*/root/run/qemu-server/*.pid`
	before := r.sh(others)

	page, err := os.ReadFile("../../docs/reference/selftest.md")
	if err != nil {
		t.Fatal(err)
	}

	typed := 0
	for _, block := range regexp.MustCompile("(?s)```(\\w+)\n(.*?)```").FindAllStringSubmatch(strings.ReplaceAll(string(page), "192.0.2.11", l.net+".1"), -1) {
		for _, step := range strings.Split("\n"+block[2], "\n$ ")[1:] {
			command, promised, _ := strings.Cut(step, "\n")
			r.typeAndSee(command, promised)
			if strings.Contains(command, "--from-api") {
				r.must("rm -f ../hosts/pve1/api-connections") // the lab fails if anything else connects to the API
			}
			typed++
		}
	}
	after := r.sh(others)
	if typed != 4 {
		t.Errorf("typed commands = %v, want 4\n%s", typed, before)
	}
	before.wantExit(t, 0)
	if after.stdout != before.stdout {
		t.Errorf("other VMs = %v, want %v\n%s", after.stdout, before.stdout, before)
	}
}
