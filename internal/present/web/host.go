package web

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/pve/bridge"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/text/human"
)

// hostView shows one host: what it has, and what runs on it.
type hostView struct {
	Name, Proxmox string
	State         state
	Problems      []problemRow
	Actions       []link
	// LastSeen is the time of the facts below, if the host does not answer.
	LastSeen string
	Load     load
	Facts    []pair
	Storages []storageRow
	Bridges  []bridgeRow
	Guests   []guestRow
	Retained []retainedDiskRow
	Others   []otherVM
}

func (v *hostView) title() string { return v.Name }

type storageRow struct {
	Name, Type, Used, Free, Left string
	Percent                      int
	State                        state
}

type bridgeRow struct {
	Name, Detail string
	State        state
}

// otherVM is a VM or a container that homelab does not manage.
type otherVM struct {
	VMID                      int32
	Name, Href, Power, Memory string
}

func (s *site) buildHostView(r *http.Request, fleet *report) (any, error) {
	h := fleet.hosts[r.PathValue("host")]
	if h == nil {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "unknown host %s", r.PathValue("host"))
	}
	return newHostView(fleet, h, s.Admin, s.Now()), nil
}

func newHostView(r *report, h *homelabv1.HostStatus, admin bool, now time.Time) *hostView {
	name := h.GetName()
	o := h.GetObservation()
	v := &hostView{
		Name: name, State: r.hostState(h), Load: r.loadOf(h), Facts: hostFacts(h), Proxmox: proxmoxPage(h, "node/"+cmp.Or(o.GetNodeName(), name)),
		Retained: retainedDiskRows(r, func(k *homelabv1.KeptDisk) bool { return k.GetHost() == name }, now), Others: otherVMs(r, h),
	}

	concernsHost := func(p problem.Problem) bool {
		isSubject := func(s *homelabv1.Storage) bool {
			return p.Subject.Type == problem.Storage && p.Subject.Name == problem.StorageName(h, s)
		}
		return p.Subject.Host == name || slices.ContainsFunc(o.GetStorages(), isSubject)
	}
	v.Problems = r.problemRows(r.problems.About(concernsHost), admin, now)

	switch {
	case !problem.IsReachable(h):
		v.LastSeen = formatTime(timeOf(o.GetAt()), now)
	case admin && h.GetDrained() == nil && r.GetFleet() != "": // the problem of a drained host offers to undrain it
		v.Actions = []link{planButton("drain", name)}
	}

	for _, s := range o.GetStorages() {
		v.Storages = append(v.Storages, newStorageRow(r, h, s))
	}
	for _, b := range o.GetBridges() {
		v.Bridges = append(v.Bridges, newBridgeRow(r, h, b))
	}
	for _, g := range r.allGuests() {
		if g.GetHost() == name {
			v.Guests = append(v.Guests, newGuestRow(r, g, nil))
		}
	}
	return v
}

func hostFacts(h *homelabv1.HostStatus) []pair {
	o := h.GetObservation()
	address, _, _ := net.SplitHostPort(h.GetAddress())
	all := []pair{
		{"Address", address}, {"Proxmox VE", o.GetPveVersion()}, {"Proxmox cluster", o.GetPveClusterName()}, {"Agent", h.GetVersion()},
		{"Processor", o.GetProcessor().GetModel()}, {"Updates", updatesText(o.GetPackages())},
		{"Health checks", problem.CheckedParts(h)},
	}

	if o.GetCpus() > 0 {
		all = append(all, pair{"CPUs", fmt.Sprint(o.GetCpus())})
	}
	if o.GetMemoryBytes() > 0 {
		all = append(all, pair{"Memory", formatUsage(o.GetGuestsMemoryBytes(), o.GetMemoryBytes()) + " allocated to VMs and containers"})
	}
	if problem.IsReachable(h) && o.GetUptimeSeconds() > 0 {
		all = append(all, pair{"Uptime", human.Span(time.Duration(o.GetUptimeSeconds()) * time.Second)})
	}
	return slices.DeleteFunc(all, func(p pair) bool { return p.Value == "" })
}

// partState returns the state of a host's storage or bridge.
func (r *report) partState(h *homelabv1.HostStatus, problems problem.List, works *homelabv1.Fact, yes, no string) state {
	switch {
	case !problem.IsReachable(h):
	case fact.IsYes(works):
		return r.stateOf(problems, yes, true)
	case fact.IsNo(works):
		return r.stateOf(problems, no, false)
	}
	return r.stateOf(problems, "unknown", false)
}

func newStorageRow(r *report, h *homelabv1.HostStatus, s *homelabv1.Storage) storageRow {
	problems := slices.Concat(r.problemsOfSubject(problem.Storage, h.GetName()+"/"+s.GetName()), r.problemsOfSubject(problem.Storage, problem.StorageName(h, s)))
	row := storageRow{Name: s.GetName(), Type: s.GetType(), State: r.partState(h, problems, s.GetActive(), "active", "inactive")}
	if s.GetProvisioning() == homelabv1.Provisioning_PROVISIONING_THIN {
		row.Type += ", thin"
	}
	if s.GetShared() {
		row.Type += ", shared"
	}

	total := s.GetTotalBytes()
	free := s.GetFreeBytes()
	if fact.IsYes(s.GetSpaceKnown()) && total > 0 {
		row.Used = formatUsage(total-free, total)
		row.Free = human.Size(free)
		row.Percent = int(100 * (total - free) / total)
		if days, grows := problem.DaysLeft(h, s); grows {
			row.Left = "full in about " + countWithNoun(int(days), "day")
			if days == 0 {
				row.Left = "full within a day"
			}
		}
	}
	return row
}

func newBridgeRow(r *report, h *homelabv1.HostStatus, b *homelabv1.Bridge) bridgeRow {
	var details []string
	if bridge.IsIsolated(b) {
		details = append(details, "no port")
	} else if fact.IsNo(b.GetCarrier()) {
		details = append(details, "no carrier")
	}
	if fact.IsYes(b.GetVlanAware()) {
		details = append(details, "VLAN aware")
	}
	if b.GetMtu() > 0 {
		details = append(details, fmt.Sprint("MTU ", b.GetMtu()))
	}
	return bridgeRow{b.GetName(), strings.Join(details, ", "), r.partState(h, r.problemsOfSubject(problem.Bridge, h.GetName()+"/"+b.GetName()), b.GetUp(), "up", "down")}
}

// otherVMs returns the VMs and containers of a host that are not ours, by VMID.
func otherVMs(r *report, h *homelabv1.HostStatus) []otherVM {
	o := h.GetObservation()
	guests := r.allGuests()
	var others []otherVM
	for _, vm := range o.GetVms() {
		isGuest := slices.ContainsFunc(guests, func(g *controllerv1.GuestStatus) bool {
			return g.GetVmid() == vm.GetVmid() && g.GetUuid() != "" && g.GetUuid() == vm.GetUuid()
		})
		// The mark of a template, a placeholder VM or a retained disk has a name with @. A guest's mark proves nothing, because a clone
		// has a copy of it.
		m, err := mark.Parse(vm.GetMark())
		if ours := err == nil && m.Fleet == r.GetFleet() && strings.Contains(m.Guest, "@"); isGuest || ours {
			continue
		}

		other := otherVM{VMID: vm.GetVmid(), Name: vm.GetName(), Href: proxmoxPage(h, fmt.Sprint("qemu/", vm.GetVmid())), Power: enumWord(vm.GetPower(), "POWER_")}
		if vm.GetTemplate() {
			other.Power = "template"
		}
		if vm.GetMemoryBytes() > 0 {
			other.Memory = human.Size(vm.GetMemoryBytes())
		}
		others = append(others, other)
	}

	for _, c := range o.GetClusterVmids() {
		if c.GetType() == "lxc" && c.GetNode() == o.GetNodeName() {
			others = append(others, otherVM{VMID: c.GetVmid(), Name: c.GetName(), Href: proxmoxPage(h, fmt.Sprint("lxc/", c.GetVmid())), Power: "container"})
		}
	}

	slices.SortFunc(others, func(a, b otherVM) int { return cmp.Compare(a.VMID, b.VMID) })
	return others
}

// proxmoxPage returns the address of a resource, such as qemu/201, in a host's web interface. It is empty if the
// host is off, or its address is not known. The fragment has the format of pve-manager's StateProvider.js: its version, the server
// view, the resource, and the tasks as the lower tab.
func proxmoxPage(h *homelabv1.HostStatus, resource string) string {
	address, _, err := net.SplitHostPort(h.GetAddress())
	isOff := h.GetState() == homelabv1.HostState_HOST_STATE_SILENT && !h.GetWebAnswers()
	if err != nil || isOff {
		return ""
	}
	return "https://" + net.JoinHostPort(address, "8006") + "/#v1:0:=" + url.QueryEscape(resource) + ":4"
}
