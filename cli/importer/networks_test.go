package importer

import (
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

const short = "apiVersion: homelab/v1\nname: home\n"

func parsed(t *testing.T, text string) File {
	t.Helper()
	sp, faults := spec.Parse("homelab.yaml", []byte(text))
	expect.NoError(t, "Parse", faults.Err())
	return File{Name: "homelab.yaml", Text: []byte(text), Spec: sp}
}

// merge imports VMs into a file, and returns its new text.
func merge(t *testing.T, text string, fleet Inventory, vms ...VM) (*Import, string, error) {
	t.Helper()
	im, err := Make(parsed(t, text), fleet, vms)
	expect.NoError(t, "Make", err)
	merged, err := im.Merged()
	return im, merged, err
}

func TestBridgesWithOneNameAreNotOneNetwork(t *testing.T) {
	fleet := FleetInventory(status())
	edge := &homelabv1.HostStatus{Name: "edge", Observation: &homelabv1.Observation{Bridges: []*homelabv1.Bridge{
		{Name: "vmbr0", Networks: []*homelabv1.HostNetwork{{Address: "203.0.113.2/24"}}},
		{Name: "vmbr1", Networks: []*homelabv1.HostNetwork{{Address: "192.0.2.3/25"}}},
	}}}
	fleet.Hosts = append(fleet.Hosts, edge)
	router := vmWithK3s(100, homelabv1.Role_ROLE_UNSPECIFIED, "", "")
	router.Host = edge
	router.K3s = nil
	worker := vmWithK3s(102, homelabv1.Role_ROLE_AGENT, "a", "{}")
	worker.Host = edge
	worker.Hardware.Nics[0].Bridge = "vmbr1"

	_, text, err := merge(t, short, fleet, router, vmWithK3s(101, homelabv1.Role_ROLE_SERVER, "a", "{}"), worker)
	expect.NoError(t, "Merged", err)
	expect.Contains(t, text, "lan: {subnet: 192.0.2.0/25, gateway: 192.0.2.1}", "net-203-0-113-0: {subnet: 203.0.113.0/24}", "defaults:\n  networks: [lan]")
	expect.Equal(t, "interfaces in lan", strings.Count(text, "{network: lan,"), 2)
	expect.Absent(t, text, "hosts:\n")
}

func TestInterfaceWithoutAnAddressIsNotManaged(t *testing.T) {
	vm := vmWithK3s(101, homelabv1.Role_ROLE_SERVER, "a", "{}")
	vm.Hardware.Nics = append(vm.Hardware.Nics, &homelabv1.Nic{Bridge: "vmbr0", Mac: "BC:24:11:00:01:01"})
	expect.Equal(t, "interfaces", len(importInto(t, File{}, vm).Spec.Guests["vm101"].NICs), 1)

	vm.Hardware.Nics[1].Vlan = 40
	vm.K3s.InterfaceAddresses = map[string]string{"BC:24:11:00:01:01": "198.51.100.7/24"}
	expect.Contains(t, string(importInto(t, File{}, vm).Text), "{network: vlan-40, ip: dhcp,", "vlan-40: {subnet: 198.51.100.0/24, vlan: 40}")
}

func TestVMWithoutAValidEntryIsSkipped(t *testing.T) {
	unknown := vmWithK3s(101, homelabv1.Role_ROLE_AGENT, "", "")
	unknown.Hardware.Nics[0].Bridge = "vmbr7"
	protected := vmWithK3s(102, homelabv1.Role_ROLE_AGENT, "", "")

	im, text, err := merge(t, short+"protect: [102]\n", FleetInventory(status()), unknown, protected, vmWithK3s(103, homelabv1.Role_ROLE_AGENT, "", ""))
	expect.NoError(t, "Merged", err)
	expect.Contains(t, strings.Join(im.Skipped, "\n"),
		"VM 101 on pve1: the subnet on its bridge vmbr7 is unknown", "VM 102 on pve1: VMID 102 is listed under protect")
	expect.DeepEqual(t, "guests", parsed(t, text).Spec.GuestNames(), []string{"vm103"})
}

func TestImportAddsToTheSectionsOfAnyLayout(t *testing.T) {
	for name, sections := range map[string]string{
		"blocks": "networks:\n    lan:  # mine\n        # range: none\n\n# the guests\nguests:\n    web:\n        cloudInit:\n            runcmd:\n" +
			"                - |\n                    true\n                    # last line\n# the end\n",
		"flow":  "networks: {lan: {}}  # mine\nhosts: {pve1: }\ndefaults: {cpus: 1}\n# the guests\nguests: {web: {}}\n# the end\n",
		"empty": "hosts:  # mine\n  pve1:\n# the guests\nguests:\n  web: {}\n# the end\n",
	} {
		before := parsed(t, short+sections).Spec.Guests["web"]
		_, text, err := merge(t, short+sections, FleetInventory(status()), VM{VirtualMachine: boxVM(), Host: status().GetHosts()[0]})
		expect.NoError(t, name, err)
		expect.Contains(t, text, "# mine\n", "\n# the guests\nguests:", "\n# the end\n", "# the VM's name in Proxmox")

		sp := parsed(t, text).Spec
		expect.Equal(t, name+": network of web", sp.Guests["web"].NICs[0].Network, "lan")
		expect.Equal(t, name+": cloudInit of web", sp.Guests["web"].CloudInit, before.CloudInit)
		expect.Equal(t, name+": bridge", sp.Hosts["pve1"].Bridges[sp.Guests["old-box"].NICs[0].Network], "vmbr0")
	}
}

func TestImportWritesNeitherThroughAnAnchorNorAnInvalidFile(t *testing.T) {
	vm := VM{VirtualMachine: boxVM(), Host: status().GetHosts()[0]}
	_, _, err := merge(t, short+"hosts:\n  pve1: &both {enabled: true}\n  pve2: *both\n", FleetInventory(status()), vm)
	expect.ErrorText(t, "Merged", err, "homelab.yaml:4: pve1 needs more keys")

	server := vmWithK3s(101, homelabv1.Role_ROLE_SERVER, "a", "{}")
	server.K3s.Version = "a nightly build"
	_, _, err = merge(t, short, FleetInventory(status()), server)
	expect.ErrorText(t, "Merged", err, "homelab.yaml was not written")
}
