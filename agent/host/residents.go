package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// AddNeighbours adds to the result of Dependents what else runs in the PVE cluster, and what that needs from this host.
func (h *Host) AddNeighbours(ctx context.Context, in *homelabv1.HostInspection) error {
	text, err := readFile(h.Path("etc/pve/.members"))
	if err != nil {
		return errors.New(h.errorText(err))
	}
	members, err := parse.ReadMembers(text)
	if err != nil {
		return err
	}

	arp := h.arpTable()
	in.Residents, err = h.residents(arp)
	if err != nil {
		return err
	}
	in.Providers, err = h.providers(ctx)
	if err != nil {
		return err
	}

	in.Addresses = h.allAddresses()
	for _, p := range in.Providers {
		p.Here = providedHereFact(p, in, members, arp)
	}
	in.Watchdogs = h.watchdogs(members, in.GetHaResources())
	return nil
}

func (h *Host) residents(arp map[string]string) (all []*homelabv1.Resident, err error) {
	guests, err := h.vmList()
	if err != nil {
		return nil, err
	}

	reported := h.readStat().guests
	for _, g := range guests {
		folder := "qemu-server"
		if g.Type == "lxc" {
			folder = "lxc"
		}
		text, err := readFile(h.Path("etc/pve/nodes", g.Node, folder, fmt.Sprintf("%d.conf", g.VMID)))
		if errors.Is(err, fs.ErrNotExist) {
			continue // destroyed since the list was read
		}
		if err != nil {
			return nil, errors.New(h.errorText(err))
		}

		c := parse.VM(text)
		if c.IsTemplate() {
			continue
		}
		all = append(all, &homelabv1.Resident{
			Vmid: g.VMID, Name: cmp.Or(c.Name(), c.Main.Keys["hostname"]), Container: g.Type == "lxc", Node: g.Node,
			Running: reported[g.VMID].running || h.hasCgroup(g.VMID), UpSeconds: c.UpSeconds(), Storages: c.StoragesInUse(), Addresses: addressesOf(c, arp),
		})
	}
	return all, nil
}

// hasCgroup reports whether a container runs here, also one that pvestatd has not seen yet.
func (h *Host) hasCgroup(vmid int32) bool {
	_, err := os.Stat(h.Path("sys/fs/cgroup/lxc", fmt.Sprint(vmid)))
	return err == nil
}

// addressesOf also finds an appliance that sets its address itself, and has no guest agent: a host that uses it knows its MAC.
func addressesOf(c *parse.Config, arp map[string]string) []string {
	all := c.FixedAddresses()
	for _, nic := range c.NICs() {
		for address, mac := range arp {
			if mac == nic.MAC {
				all = append(all, address)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// arpTable returns the hardware addresses of the host's neighbours in upper case, by IP address.
func (h *Host) arpTable() map[string]string {
	text, _ := h.readText("proc/net/arp") // without it, less is known
	table := map[string]string{}
	for line := range strings.Lines(text) {
		f := strings.Fields(line) // address, type, flags, MAC, mask, device
		if len(f) == 6 && f[2] != "0x0" {
			table[f[0]] = strings.ToUpper(f[3])
		}
	}
	return table
}
