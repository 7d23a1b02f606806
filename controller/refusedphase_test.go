package controller

import (
	"bytes"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestRenameIsRefusedWithItsSecondPhase(t *testing.T) {
	t.Parallel()
	f, c, renamed := newRenamableCluster(t)

	_, req := c.planAndConfirm(t, renamed, nil)
	req.Spec = bytes.Replace(renamed, []byte("vmid: 202"), []byte("vmid: 250"), 1)
	req.Yes = true
	o := c.sendApply(t.Context(), req)
	expect.Contains(t, o.plan.String(), "a VMID cannot change", "is not stored")
	expect.Equal(t, "the VM was renamed", f.hasRunStep("adopt"), false)
}

func TestReplacingTheClusterAsksForALostDiskBeforeItsFirstPhase(t *testing.T) {
	t.Parallel()
	command := cliCommand{hosts: 1, quickStart: true}
	f := newCLIFleetFor(t, command)
	withLostServer(f)
	mustRefuse := func(line, want string) {
		t.Helper()
		code, out := f.hlctl(t.Context(), strings.Fields(line+" -f homelab.yaml --yes --confirm lab")...)
		expect.Equal(t, "exit code", code, 1)
		expect.Contains(t, out, want)
		expect.Equal(t, "k3s was stopped", f.hasRunStep("halt"), false)
	}

	mustRefuse("k3s restore snapshot-0", "add --destroy server-1")
	mustRefuse("apply --new-cluster", "server-1 must be confirmed by name")

	f.Write("homelab.yaml", append(command.spec(), "  huge: {memory: 1T, k3s: {role: agent}}\n"...))
	mustRefuse("k3s restore snapshot-0 --destroy server-1", "could not be rebuilt: huge")
}
