package plan_test

import (
	"testing"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

func TestApplyAdoptsOnlyANodeThatNamesItsVM(t *testing.T) {
	entry := func(s *story) *spec.Guest { return s.want.Spec.Guests["control"] }
	vm := func(s *story) *homelabv1.VirtualMachine { return s.vmAt("pve1", 105) }
	checkPlanned(t, fromGolden("apply-adopts-a-cluster"), "adopt/pve1/control", guardCases{
		"the entry names the VM": allows(noEvent),
		"another MAC address":    blocks("hlctl guests adopt control", func(s *story) { entry(s).NICs[0].MAC = "BC:24:11:00:00:01" }),
		"no MAC address":         blocks("hlctl guests adopt control", func(s *story) { entry(s).NICs[0].MAC = "" }),
		"another VMID":           blocks("hlctl guests adopt control", func(s *story) { entry(s).VMID = 101 }),
		"no role":                blocks("hlctl guests adopt control", func(s *story) { entry(s).K3s = nil }),
		"another node name":      blocks("the Spec does not say so", func(s *story) { entry(s).K3s.Name = "other" }),
		"another cluster": blocks("not known to be part of this Spec's cluster", func(s *story) {
			s.want.Cluster = &homelabv1.ClusterRecord{CaHash: "def"}
		}),
		"a marker":            blocks("is not a guest of this fleet", func(s *story) { vm(s).Mark = "hl1:other" }),
		"no guest agent":      blocks("install and start qemu-guest-agent", func(s *story) { vm(s).GuestAgent = fact.No("no response") }),
		"nobody saw the plan": blocks("is not adopted yet", func(s *story) { s.want.Inspection = assess.Inspection{} }),
		"our VM has lost its marker": blocks("to restore the marker", func(s *story) {
			s.want.Guests = map[string]records.Guest{"control": {Name: "control", Host: "pve1", VMID: 105, UUID: vm(s).GetUuid(), Generation: 1}}
		}),
	})
}

func TestAdoptedNodeIsRecreatedOnlyByNameOrByItsOwnPolicy(t *testing.T) {
	begin := changed(fromGolden("adopted-is-started"), func(s *story) { s.want.Spec.Guests["k3s-5"].OnUnhealthy = spec.PolicyReport })
	setPolicy := func(own bool) func(*story) {
		return func(s *story) {
			s.want.Spec.Guests["k3s-4"].OnUnhealthy = spec.PolicyRecreate
			s.want.Spec.Guests["k3s-4"].Own["onUnhealthy"] = own
		}
	}
	checkPlanned(t, begin, "destroy/pve4/k3s-4", guardCases{
		"the defaults say recreate": blocks("start/pve4/k3s-4", setPolicy(false)),
		"its entry says recreate":   allows(setPolicy(true)),
		"it is named":               allows(func(s *story) { s.confirm("k3s-4") }),
	})

	s := begin(t)
	s.ask(assess.OpRecreate, "k3s-4")
	expect.DeepEqual(t, "names to confirm", s.plan().GetByName(), []string{"k3s-4"})
}
