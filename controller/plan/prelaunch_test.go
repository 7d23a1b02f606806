package plan_test

import (
	"testing"

	"github.com/homeiac/homelab/internal/pve/parse"
)

func TestStoppedVMIsStartedDuringItsBackup(t *testing.T) {
	checkPlanned(t, fromGolden("heal-leaves-decisions-alone"), "start/pve1/crashed", guardCases{
		"QEMU writes the backup": allows(func(s *story) {
			s.vmOf("crashed").Lock = parse.BackupLock
			s.vmOf("crashed").QemuStatus = parse.Prelaunch
		}),
		"the VM has only the lock": blocks("", func(s *story) { s.vmOf("crashed").Lock = parse.BackupLock }),
	})
}
