package plan_test

import (
	"testing"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/requirement"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

func TestCallersAgreeOnWhatAHostLacks(t *testing.T) {
	for kind, hw := range map[requirement.Kind]*homelabv1.Hardware{
		requirement.PCIDevice:        {Pci: []string{"0000:b3:00.0"}},
		requirement.PCIMapping:       {Pci: []string{"mapping=gpu"}},
		requirement.USBMapping:       {Usb: []string{"mapping=zigbee"}},
		requirement.DirectoryMapping: {Options: map[string]string{"virtiofs0": "media"}},
		requirement.HookScript:       {Hookscript: "local:snippets/plain.sh"},
	} {
		for caller, arrange := range map[string]func(*moveStory, *spec.Guest){
			"creation": func(m *moveStory, g *spec.Guest) {
				m.from.Vms = m.from.Vms[1:]
				delete(m.want.Guests, g.Name)
			},
			"change": func(m *moveStory, g *spec.Guest) {
				rec := m.want.Guests[g.Name]
				rec.Applied, _ = change.Hardware(m.want.Spec, m.want.Spec.Hosts["pve1"], m.want.Spec.Guests["web"], rec.MACs, m.vm.GetMemoryBytes())
				m.want.Guests[g.Name] = rec
				m.vm.Hardware = rec.Applied
			},
			"restart": func(m *moveStory, g *spec.Guest) {
				m.vm.Hardware = hw
				m.want.Operation = &assess.Operation{Kind: assess.OpRestart, Guest: g.Name}
			},
			"migration": func(m *moveStory, g *spec.Guest) {
				m.vm.Hardware = hw
				g.Host = "pve2"
			},
		} {
			t.Run(string(kind)+" in a "+caller, func(t *testing.T) {
				m := newMoveStory(t)
				for _, o := range []*homelabv1.Observation{m.from, m.to} {
					o.PciDevices = []string{"0000:00:02.0"}
					m.storage(o, "local").HookScriptsKnown = fact.Yes("")
					m.storage(o, "local").Snippets = []string{"plain.sh"}
				}

				g := m.want.Spec.Guests["db"]
				g.Host = "pve1"
				g.PCI = hw.GetPci()
				g.USB = hw.GetUsb()
				g.Options = hw.GetOptions()
				g.HookScript = hw.GetHookscript()
				arrange(m, g)

				expect.Contains(t, render(m.plan()), requirement.Of(hw)[0].String())
			})
		}
	}
}
