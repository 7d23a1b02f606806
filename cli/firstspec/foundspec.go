package firstspec

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// Found is what init has read from the hosts. It is nil if init has read none.
type Found struct {
	Hosts   []*Host
	Answers []discover.Answer // on the port of the Kubernetes API
	// Observed is nil unless the host agents have looked into the VMs.
	Observed *Observed

	networks []foundNetwork
}

// Host is a host that init inspected.
type Host struct {
	*discover.Host
	Target  string     // its SSH login
	Address netip.Addr // zero when it is not known
}

// List returns the hosts that were found. f may be nil.
func (f *Found) List() []*Host {
	if f == nil {
		return nil
	}
	return f.Hosts
}

func (f *Found) host(name string) *Host {
	for _, h := range f.List() {
		if h.Name == name {
			return h
		}
	}
	return nil
}

// mayHaveHiddenGuests reports whether the hosts may have guests that were not found. f may be nil.
func (f *Found) mayHaveHiddenGuests() bool {
	return slices.ContainsFunc(f.List(), func(h *Host) bool { return h.Hidden.Guests })
}

// kubeAPIAnswers returns the answers on port 6443. f may be nil.
func (f *Found) kubeAPIAnswers() []discover.Answer {
	if f == nil {
		return nil
	}
	return f.Answers
}

// envOf returns the .env file's entry for a host, or nil.
func envOf(env []EnvHost, name string) *EnvHost {
	if i := slices.IndexFunc(env, func(e EnvHost) bool { return e.Name == name }); i >= 0 {
		return &env[i]
	}
	return nil
}

// observation returns what was found on a host. Both are nil for a host that was not inspected.
func (h *Host) observation() *homelabv1.Observation {
	if h == nil {
		return nil
	}
	return h.Observation
}

// putFoundHost writes a host that was inspected. Where there is a choice, the .env file decides.
func (w *specText) putFoundHost(f *Found, h *Host, d *Dotenv, e *EnvHost) {
	note := "Proxmox VE " + h.GetPveVersion()
	if h.GetCpus() > 0 && h.GetMemoryBytes() > 0 {
		note += fmt.Sprintf(", %s, %s memory", terminal.Plural(int(h.GetCpus()), "CPU", "CPUs"), human.Size(h.GetMemoryBytes()))
	}
	w.put(1, true, yamlString(h.Name)+":", note)
	w.putHostKeys("bridges", f.unclearBridges(h))
	w.putHostKeys("storage", f.unclearStorages(h, d, e))
	for _, text := range slices.Concat(f.bridgeRemarks(h, e), h.storageRemarks(), h.Warnings) {
		w.putNested(2, text)
	}
}

// putOtherNodes mentions the nodes of the hosts' Proxmox clusters that were not inspected.
func (w *specText) putOtherNodes(f *Found) {
	if f.isObserved() {
		return // init has named them
	}

	told := map[string]bool{}
	for _, h := range f.List() {
		for _, n := range h.Others {
			if told[n.Name] || f.host(strings.ToLower(n.Name)) != nil {
				continue
			}
			told[n.Name] = true
			at := n.Name
			if n.Address.IsValid() {
				at = n.Address.String()
			}
			w.putNested(1, fmt.Sprintf("%s is in the same Proxmox cluster as %s, and was not read; to read it too: --from-hosts root@%s", n.Name, h.Name, at))
		}
	}
}

// putProtectedVMIDs writes the VMIDs of the templates and containers.
func (w *specText) putProtectedVMIDs(f *Found) {
	var keep []int
	for _, h := range f.List() {
		for _, vm := range h.GetVms() {
			if vm.GetTemplate() {
				keep = append(keep, int(vm.GetVmid()))
			}
		}
		for _, c := range h.Containers {
			keep = append(keep, c.VMID)
		}
	}

	note := "templates and containers; add other VMs that homelab must never touch"
	if f.mayHaveHiddenGuests() {
		note = "fill in: the templates and containers that the API token cannot see"
	}
	if len(keep) > 0 {
		w.put(0, true, "protect: ["+strings.Join(vmidRanges(keep), ", ")+"]", note)
		w.endSection()
	}
}

// vmidRanges formats VMIDs as the ranges of a Spec.
func vmidRanges(ids []int) (ranges []string) {
	slices.Sort(ids)
	ids = slices.Compact(ids)
	for i := 0; i < len(ids); {
		r := spec.VMIDRange{First: ids[i], Last: ids[i]}
		for i++; i < len(ids) && ids[i] == r.Last+1; i++ {
			r.Last++
		}
		ranges = append(ranges, r.String())
	}
	return ranges
}

// existingServer formats a server for k3s.existing.
func existingServer(user string, a netip.Addr) string {
	if a.Is6() {
		return strconv.Quote(user + "@" + a.String())
	}
	return user + "@" + a.String()
}

// Duplicates returns an error for each host that has the name of an earlier host.
func (f *Found) Duplicates() (wrong []error) {
	for i, h := range f.Hosts {
		for _, o := range f.Hosts[:i] {
			switch {
			case h.Name != o.Name:
			case slices.ContainsFunc(h.Addresses, func(a netip.Addr) bool { return slices.Contains(o.Addresses, a) }):
				wrong = append(wrong, fmt.Errorf("%s is the same host as %s (%s); list each host only once", h.Target, o.Target, h.Name))
			default:
				wrong = append(wrong, fmt.Errorf("%s has the hostname %s, and so does %s: each host needs its own name", h.Target, h.Name, o.Target))
			}
		}
	}
	return wrong
}

// ChooseAddress sets the host's address. It prefers the address at which hlctl reached the host, if the
// host has it; then its address in the Proxmox cluster; then that of the bridge with the gateway.
func (h *Host) ChooseAddress() {
	has := func(a netip.Addr) bool { return a.IsValid() && slices.Contains(h.Addresses, a) }
	reached := h.Address
	h.Address = netip.Addr{}

	switch {
	case has(reached):
		h.Address = reached
	case has(h.ClusterAddress):
		h.Address = h.ClusterAddress
	default:
		for _, n := range h.Nets() {
			i := slices.IndexFunc(h.Addresses, n.Subnet.Contains)
			if i >= 0 && n.Gateway.IsValid() && !h.Address.IsValid() {
				h.Address = h.Addresses[i]
			}
		}
	}
}
