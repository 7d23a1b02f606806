//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// The manual check of docs/reference/validate.md. Each line that it promises appears, and all other VMs stay as they were.
func TestThePageToValidateItWorks(t *testing.T) {
	ssh, err := exec.LookPath("ssh")
	if err != nil {
		lacks(t, "ssh")
	}
	begin(t)
	l := newLab(t, options{hosts: 1})
	l.mustApply(l.spec, 0)
	l.qm("pve1", "create", "117", "--name", "photos", "--scsi0", "local:4", "--net0", "virtio,bridge=vmbr0")
	r := newReader(l)
	r.must(fmt.Sprintf(`mkdir .ssh; cp ../hosts.ssh_config .ssh/config; printf '#!/bin/sh\nexec %s -F "$HOME/.ssh/config" "$@"\n' >path/ssh`, ssh))
	const others = `cat ../pmxcfs/nodes/*/qemu-server/[12]*.conf ../hosts/*/root/run/qemu-server/*.pid`
	before := r.sh(others)

	page, err := os.ReadFile("../../docs/reference/validate.md")
	if err != nil {
		t.Fatal(err)
	}
	typed := 0
	for _, block := range regexp.MustCompile("(?s)```(\\w+)\n(.*?)```").FindAllStringSubmatch(strings.ReplaceAll(string(page), "192.0.2.11", l.net+".1"), -1) {
		for _, step := range strings.Split("\n"+block[2], "\n$ ")[1:] {
			command, promised, _ := strings.Cut(step, "\n")
			r.typeAndSee(command, promised)
			typed++
		}
	}
	if after := r.sh(others); typed != 4 || before.exit != 0 || after.stdout != before.stdout {
		t.Errorf("after %d commands, the VMs are\n%s\nand were\n%s", typed, after, before)
	}
}

// typeAndSee runs a command, whose output must have each promised line. Spaces and line breaks do not count.
func (r *reader) typeAndSee(command, promised string) {
	t := r.l.t
	res := r.sh(command)
	said := strings.Join(strings.Fields(res.stderr+res.stdout), " ")
	for line := range strings.Lines(promised) {
		pattern := strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(line)), ` \.\.\. `, ".*")
		if !regexp.MustCompile(pattern).MatchString(said) {
			t.Errorf("%q does not appear:\n%s", line, res)
		}
	}
	if res.exit != 0 {
		t.Fatal(res)
	}
	if strings.Contains(command, "--from-api") {
		r.must("rm -f ../hosts/pve1/api-connections") // the lab fails if anything else connects to the API
	}
}
