package parse_test

import (
	"testing"

	"github.com/homeiac/homelab/internal/pve/parse"
)

// The output is that of qemu-server 9.2.6.
func TestMigrationFailureReasonAppearsOnce(t *testing.T) {
	const why = "Problem found while scanning volumes - can't migrate 'local:802/base-802-disk-0.qcow2/803/vm-803-disk-0.qcow2' as it's a clone of 'base-802-disk-0.qcow2'"
	stdout := `2026-12-26 12:24:26 starting migration of VM 803 to node 'pve2' (192.0.2.12)
2026-12-26 12:24:26 found local disk 'local:802/base-802-disk-0.qcow2/803/vm-803-disk-0.qcow2' (attached)
2026-12-26 12:24:26 ERROR: ` + why + ` at /usr/share/perl5/PVE/QemuMigrate.pm line 586.
2026-12-26 12:24:26 aborting phase 1 - cleanup resources
2026-12-26 12:24:26 ERROR: migration aborted (duration 00:00:00): ` + why + ` at /usr/share/perl5/PVE/QemuMigrate.pm line 586.
`
	if got := parse.Reason(stdout, "migration aborted\n"); got != why {
		t.Errorf("Reason = %q, want %q", got, why)
	}
}

func TestReasonKeepsTheCauseWhenPerlCannotLoad(t *testing.T) {
	const cause = "Can't locate PVE/RS/SDN.pm in @INC (you may need to install the PVE::RS::SDN module) at /usr/share/perl5/PVE/Network.pm line 9."
	stderr := cause + "\n"
	for _, user := range []string{"/usr/share/perl5/PVE/Storage.pm", "/usr/share/perl5/PVE/QemuServer.pm", "/usr/share/perl5/PVE/CLI/qm.pm", "/usr/sbin/qm"} {
		stderr += "Compilation failed in require at " + user + " line 6.\n"
		stderr += "BEGIN failed--compilation aborted at " + user + " line 6.\n"
	}

	if got := parse.Reason("", stderr); got != cause {
		t.Errorf("Reason = %q, want %q", got, cause)
	}
}
