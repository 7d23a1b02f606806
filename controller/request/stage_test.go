package request

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestLaterStageOfAnApplyHasNoVMToAdopt(t *testing.T) {
	req := Request{AllPhases: true}
	req.Options.Inspection.K3s = map[string]*homelabv1.K3SLook{"control": {}}

	next, _ := req.Next(&homelabv1.Plan{})
	expect.Equal(t, "inspected VMs", len(next.Options.Inspection.K3s), 0)
}
