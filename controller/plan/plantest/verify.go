package plantest

import (
	"errors"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// ClusterCheck stands for k3s.verify in World.Failed.
const ClusterCheck = "k3s.verify"

var errVerify = errors.New("a verify command has failed")

func (w *World) verify(s *homelabv1.Step, vm *VM) error {
	if vm.Power == homelabv1.Power_POWER_STOPPED {
		w.recordViolation("step %s runs commands in a VM that is stopped", s.GetId())
	}
	if !vm.answers() {
		return errStep
	}
	return w.recordVerifyResult(s, vm.Guest, vm.FailsVerify)
}

func (w *World) verifyCluster(s *homelabv1.Step) error {
	if w.ClusterFailsFrom > 1 {
		w.ClusterFailsFrom--
		return w.recordVerifyResult(s, ClusterCheck, false)
	}
	return w.recordVerifyResult(s, ClusterCheck, w.ClusterFailsFrom == 1)
}

// recordVerifyResult notes the result of verify commands.
func (w *World) recordVerifyResult(s *homelabv1.Step, whose string, fails bool) error {
	if !fails {
		delete(w.Failed, whose)
		return nil
	}
	w.Failed[whose] = true
	_ = w.storeWrites(records.RecordStepFailure(s, errVerify.Error())...) // it cannot fail
	return errVerify
}
