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
		"its job waits for another backup": allows(func(s *story) {
			s.vmOf("crashed").Tasks = []string{"UPID:pve1:00000011:00000011:6B3C4EA0:vzdump:200:root@pam:"}
		}),
		"the VM has only the lock": blocks("", func(s *story) { s.vmOf("crashed").Lock = parse.BackupLock }),
	})
}
