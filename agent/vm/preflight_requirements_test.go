package vm

import (
	"fmt"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestAgentNeedsProofOfEachRequirement(t *testing.T) {
	equipped := &homelabv1.Observation{
		PciDevices: []string{"0000:b3:00.1"}, Mappings: []string{"pci:gpu", "usb:zigbee", "dir:media"},
		Storages: []*homelabv1.Storage{{Name: "local", HookScripts: []string{"hook.sh"}}},
	}
	for name, hw := range map[string]*homelabv1.Hardware{
		"PCI device 0000:b3:00":   {Pci: []string{"host=B3:00,pcie=1"}},
		"PCI mapping gpu":         {Pci: []string{"pcie=1,mapping=gpu"}},
		"USB mapping zigbee":      {Usb: []string{"1a86:7523", "1-2", "spice", "mapping=zigbee"}},
		"directory mapping media": {Options: map[string]string{"virtiofs0": "dirid=media,cache=always"}},
		"hook script":             {Hookscript: "local:snippets/hook.sh"},
	} {
		expect.NoError(t, name, checkRequirements(equipped, hw))
		expect.Contains(t, fmt.Sprint(checkRequirements(&homelabv1.Observation{}, hw)), name)
	}
}
