package firstspec

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/cli/importer"
	"github.com/homeiac/homelab/internal/spec"
)

// looksLikeK3s matches the names of VMs that probably run k3s. Nothing is run in a guest to find out.
var looksLikeK3s = regexp.MustCompile(`(?i)k3s|k8s|kube`)

// putFoundGuests writes the existing VMs as import does, and mentions templates and containers. All of that is commented
// out. before is the Spec up to there, with the guests whose names are taken.
func (w *specText) putFoundGuests(f *Found, before string) {
	w.commented = true
	if f.mayHaveHiddenGuests() {
		w.putNested(1, "the API token cannot see all VMs, so more VMs and addresses may be in use")
	}

	for _, h := range f.List() {
		for _, vm := range h.GetVms() {
			if vm.GetTemplate() {
				w.putNested(1, fmt.Sprintf("template %d on %s: %s", vm.GetVmid(), h.Name, vm.GetName()))
			}
		}
		for _, c := range h.Containers {
			w.putNested(1, fmt.Sprintf("container %d on %s: %s", c.VMID, h.Name, c.Title))
		}
	}

	entries, skipped, err := f.guestEntries(before)
	if err != nil {
		skipped = append(skipped, "all VMs: "+discover.Sanitize(err.Error()))
	}
	for _, one := range skipped {
		w.putNested(1, "skipped: "+one)
	}
	for line := range strings.Lines(entries) {
		w.put(0, true, strings.TrimSuffix(line, "\n"), "")
	}
}

// guestEntries returns the VMs that were found as guests for a Spec. skipped names the other VMs, with the reasons. f may be nil.
func (f *Found) guestEntries(text string) (entries string, skipped []string, err error) {
	var cluster discover.Cluster
	for _, h := range f.List() {
		cluster.Hosts = append(cluster.Hosts, h.Host)
	}
	from := importer.ClusterInventory(&cluster)
	file := importer.File{Name: "this file", Text: []byte(text)}
	vms, skipped, err := importer.ChooseVMs(from, nil, 0, "")
	if err != nil || len(vms) == 0 {
		return "", skipped, err
	}

	file.Spec, _ = spec.Parse(file.Name, file.Text) // hlctl validate reports its faults
	im, err := importer.Make(file, from, vms)
	if err != nil {
		return "", skipped, err
	}

	for _, g := range im.Guests {
		if looksLikeK3s.MatchString(g.VM.GetName()) {
			g.Notes = append(g.Notes, "the name suggests a k3s node; if so, add k3s: {role: server} or {role: agent}")
		}
		about := "exists"
		if all := g.VM.GetAddresses(); len(all) > 0 {
			about += " at " + strings.Join(all, ", ")
		}
		g.Notes = slices.Insert(g.Notes, 0, about+"; to manage it: hlctl guests adopt "+g.Name)
	}

	entries, err = im.Entries()
	return entries, skipped, err
}

// GuestAddresses returns the addresses of guests that may be probed on the port of the Kubernetes API. The hosts'
// output is not trusted, so an address must be private, or in one of the hosts' own networks.
func (f *Found) GuestAddresses() (all []netip.Addr) {
	var nets []discover.Net
	for _, h := range f.Hosts {
		nets = append(nets, h.Nets()...)
		for _, vm := range h.GetVms() {
			for _, text := range vm.GetAddresses() {
				a, _ := netip.ParseAddr(text) // the zero address is in no network
				all = append(all, a)
			}
		}
		for _, c := range h.Containers {
			all = append(all, c.Addresses...)
		}
	}

	return slices.DeleteFunc(all, func(a netip.Addr) bool {
		return !a.IsPrivate() && !slices.ContainsFunc(nets, func(n discover.Net) bool { return n.Subnet.Contains(a) })
	})
}

// ownerSuffix returns a suffix that names the guest with an address, or "".
func (f *Found) ownerSuffix(a netip.Addr) string {
	for _, h := range f.Hosts {
		for _, vm := range h.GetVms() {
			if slices.Contains(vm.GetAddresses(), a.String()) {
				return fmt.Sprintf(" (VM %d, %s)", vm.GetVmid(), h.Name)
			}
		}
		for _, c := range h.Containers {
			if slices.Contains(c.Addresses, a) {
				return fmt.Sprintf(" (container %d, %s)", c.VMID, h.Name)
			}
		}
	}
	return ""
}

// DescribeAnswer describes an answer on port 6443.
func (f *Found) DescribeAnswer(a discover.Answer) string {
	what := "an unknown service responds on"
	if a.K3s {
		what = "a k3s API responds on"
	}
	return fmt.Sprintf("%s %s%s", what, netip.AddrPortFrom(a.Address, 6443), f.ownerSuffix(a.Address))
}
