package plan

import (
	"cmp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// MaintenanceRequest is what a person asks of an update or a reboot.
type MaintenanceRequest struct {
	// Guests are updated. Everyone is true if the person did not name them.
	Guests   []string
	Everyone bool
	// Hosts are updated or, with Reboots, only rebooted, in this order.
	Hosts     []string
	Reboots   bool
	NoRestart bool
	// Despite names the machines whose failed updates no longer block the other machines.
	Despite []string
}

// Stage is one run of a goal: an operation for one Spec.
type Stage struct {
	Spec *spec.Spec
	Op   *assess.Operation
}

// Stages divides an update or a reboot into stages. specs are all Specs, assessed with an inspection of the machines. There is at
// least one stage.
//
// All machines download first. Then come the guests whose host stays on, and then the hosts. A host that reboots has three stages for
// each Spec with guests there: they go down, they come back, and they are checked. All Specs install before the first guest stops.
// Each stage is planned when it is reached, and finds by itself what an interrupted attempt has done.
func Stages(ask MaintenanceRequest, specs []*assess.State) []Stage {
	a := &stageBuilder{MaintenanceRequest: ask, specs: specs, inspected: specs[0].Desired.Inspection, rebooting: map[string]bool{}}

	var hosts []Stage
	var idle []string
	for _, host := range ask.Hosts {
		stages := a.hostStages(host)
		hosts = append(hosts, stages...)
		if len(stages) == 0 {
			idle = append(idle, host)
		}
	}

	stages := a.guestStages(len(hosts) > 0)
	if len(stages) == 0 && (len(hosts) == 0 || slices.ContainsFunc(idle, a.hasRemark)) {
		stages = []Stage{a.newStage(specs[0], assess.OpUpdate, "", nil, assess.MaintenanceStage{Title: "Hosts without updates"})}
	}
	if len(stages) > 0 {
		stages[0].Op.Maintenance.Hosts = idle
	}
	stages = append(stages, hosts...)

	removals := a.kernelRemovalStages()
	if len(stages) == 1 && (len(hosts) == 0 || len(removals) == 0) { // a single stage for guests removes their kernels itself
		stages[0].Op.Maintenance.Title = ""
		return stages
	}

	for _, stage := range stages {
		stage.Op.Maintenance.Downloaded = true
	}
	return slices.Concat(a.downloadStages(), stages, removals)
}

type stageBuilder struct {
	MaintenanceRequest
	specs     []*assess.State
	inspected assess.Inspection
	rebooting map[string]bool // by host
}

func (b *stageBuilder) newStage(st *assess.State, kind assess.OperationKind, host string, guests []string, u assess.MaintenanceStage) Stage {
	u.Despite = b.Despite
	if len(b.specs) > 1 {
		u.Title += " (Spec " + st.Spec.Name + ")"
	}
	return Stage{st.Spec, &assess.Operation{Kind: kind, Host: host, Guests: guests, Everyone: b.Everyone, Maintenance: &u}}
}

// requestedGuests returns the guests of a Spec that are to be updated, and that match.
func (b *stageBuilder) requestedGuests(st *assess.State, match func(*assess.Guest) bool) (names []string) {
	for _, name := range b.Guests {
		if st.Spec.Guests[name] != nil && match(st.Guest(name)) {
			names = append(names, name)
		}
	}
	return names
}

// guestStages returns a stage for the guests of each Spec whose hosts stay on. If there is other work, it skips a Spec without work.
func (b *stageBuilder) guestStages(hostsHaveWork bool) []Stage {
	var all, working []Stage
	for _, st := range b.specs {
		guests := b.requestedGuests(st, func(g *assess.Guest) bool { return !b.rebooting[g.Want.Host] })
		if len(guests) == 0 {
			continue
		}
		stage := b.newStage(st, assess.OpUpdate, "", guests, assess.MaintenanceStage{Title: "Update the guests"})
		all = append(all, stage)
		if slices.ContainsFunc(guests, func(name string) bool { return !b.isDone(st.Guest(name)) }) {
			working = append(working, stage)
		}
	}

	if hostsHaveWork || len(working) > 0 {
		return working
	}
	return all
}

// isDone reports whether a guest is known to need nothing.
func (b *stageBuilder) isDone(g *assess.Guest) bool {
	pk := b.inspected.Guests[g.Name]
	return g.Want.IsStandby() || (fact.IsYes(pk.GetKnown()) && !assess.HasUpdates(pk) && pk.GetRebootNeeded() == "")
}

// hostStages returns the stages for a host, or none if it is known to need nothing.
func (b *stageBuilder) hostStages(host string) []Stage {
	pk := b.inspected.Hosts[host].GetPackages()
	users := b.specsOn(host)
	var installs []string
	if !b.Reboots && (assess.HasUpdates(pk) || !fact.IsYes(pk.GetKnown())) {
		installs = []string{host}
	}

	why := assess.WhyAnotherKernel(pk)
	switch {
	case b.Reboots:
		why = "you requested it"
	case (why == "" || b.NoRestart) && installs == nil:
		return nil
	case why == "" || b.NoRestart:
		return []Stage{b.newStage(users[0], assess.OpHostUpdate, host, nil, assess.MaintenanceStage{Title: "Update " + host, Hosts: installs})}
	}

	b.rebooting[host] = true
	return b.rebootStages(host, why, installs)
}

// rebootStages returns the stages for a host that reboots. installs names the host if it has updates of its own.
func (b *stageBuilder) rebootStages(host, why string, installs []string) []Stage {
	users := b.specsOn(host)
	hasWork := func(g *assess.Guest) bool { return g.Want.Host == host && !b.isDone(g) }
	laterSpecInstalls := slices.ContainsFunc(users[1:], func(st *assess.State) bool { return len(b.requestedGuests(st, hasWork)) > 0 })

	var updates, down, up, checks []Stage
	for i, st := range users {
		h := st.Fleet.Hosts[host]
		last := i == len(users)-1
		reboot := assess.Reboot{Reason: why, BootID: h.Obs.GetBootId()}
		guests := b.requestedGuests(st, func(g *assess.Guest) bool { return g.Want.Host == host })
		if laterSpecInstalls && len(guests)+len(installs) > 0 {
			u := assess.MaintenanceStage{Title: "Install the updates on " + host, Hosts: installs, Reboot: new(reboot)}
			u.Reboot.InstallsOnly = true
			updates = append(updates, b.newStage(st, assess.OpHostUpdate, host, guests, u))
			guests = nil
			installs = nil
		}

		reboot.Begins = last
		if last {
			_, reboot.StayOff = decide.UnmanagedGuests(st, h)
		}
		title := downTitle(host, installs != nil, last)
		down = append(down, b.newStage(st, assess.OpHostUpdate, host, guests, assess.MaintenanceStage{Title: title, Hosts: installs, Reboot: new(reboot)}))
		up = append(up, b.newStage(st, assess.OpUndrain, host, nil, assess.MaintenanceStage{Title: "Wait for " + host + " and its guests", Reboot: new(reboot)}))
		if running := runningOn(st, host); len(running) > 0 || last {
			checks = append(checks, b.newStage(st, assess.OpHealthCheck, host, running, assess.MaintenanceStage{Title: "Check the guests of " + host}))
		}
		installs = nil
	}
	return slices.Concat(updates, down, up, checks)
}

func downTitle(host string, installs, reboots bool) string {
	var verbs []string
	if installs {
		verbs = append(verbs, "update")
	}
	if reboots {
		verbs = append(verbs, "reboot")
	}
	title := cmp.Or(strings.Join(verbs, " and "), "stop the guests of") + " " + host
	return strings.ToUpper(title[:1]) + title[1:]
}

// specsOn returns the Specs that have guests on a host, or else one that uses it.
func (b *stageBuilder) specsOn(host string) []*assess.State {
	all := xslices.Without(b.specs, func(st *assess.State) bool { return st.Spec.Hosts[host] == nil || !st.Spec.Hosts[host].Enabled })
	used := xslices.Filter(all, func(st *assess.State) bool {
		return slices.ContainsFunc(st.Guests, func(g *assess.Guest) bool {
			return slices.ContainsFunc(st.Fleet.Ours[g.Name], func(at inventory.Place) bool { return at.Host == host })
		})
	})
	if len(used) == 0 {
		return all[:1]
	}
	return used
}

// runningOn returns the guests that run on a host, or ran before its drain, and that start again after its reboot.
func runningOn(st *assess.State, host string) (names []string) {
	for _, g := range st.Guests {
		runs := g.NotStopped() || slices.Contains(st.Desired.Drained[host].Guests, g.Name)
		if runs && g.VM != nil && g.Want.Host == host && !g.Want.IsStandby() {
			names = append(names, g.Name)
		}
	}
	return names
}

// downloadStages returns a stage for each Spec whose machines have something to download.
func (b *stageBuilder) downloadStages() (stages []Stage) {
	for _, st := range b.specs {
		guests := b.requestedGuests(st, func(g *assess.Guest) bool { return assess.HasUpdates(b.inspected.Guests[g.Name]) })
		hosts := xslices.Filter(b.Hosts, func(host string) bool {
			return assess.HasUpdates(b.inspected.Hosts[host].GetPackages()) && b.specsOn(host)[0] == st
		})
		if len(guests)+len(hosts) > 0 {
			stages = append(stages, b.newStage(st, assess.OpDownload, "", guests, assess.MaintenanceStage{Title: "Download the updates", Hosts: hosts}))
		}
	}
	return stages
}

// hasRemark reports whether a host without updates is not up to date either.
func (b *stageBuilder) hasRemark(host string) bool {
	pk := b.inspected.Hosts[host].GetPackages()
	return len(pk.GetNotOffered()) > 0 || pk.GetOldKernel() != ""
}

// kernelRemovalStages returns a stage for each Spec whose updated machines have kernels to spare. Other machines keep theirs, so that a
// second update does nothing.
func (b *stageBuilder) kernelRemovalStages() (stages []Stage) {
	if b.NoRestart {
		return nil
	}

	for _, st := range b.specs {
		kernels := map[records.Machine][]string{}
		add := func(machine records.Machine, pk *homelabv1.Packages) {
			updated := fact.IsYes(pk.GetKnown()) && (assess.HasUpdates(pk) || assess.WhyAnotherKernel(pk) != "")
			if updated && len(pk.GetUnneededKernels()) > 0 {
				kernels[machine] = pk.GetUnneededKernels()
			}
		}

		for _, name := range b.requestedGuests(st, func(g *assess.Guest) bool { return !b.isDone(g) }) {
			add(records.GuestMachine(name), b.inspected.Guests[name])
		}
		for _, host := range b.Hosts {
			if b.specsOn(host)[0] == st {
				add(records.HostMachine(host), b.inspected.Hosts[host].GetPackages())
			}
		}

		if len(kernels) > 0 {
			stages = append(stages, b.newStage(st, assess.OpRemoveKernels, "", nil, assess.MaintenanceStage{Title: "Remove old kernels", Kernels: kernels}))
		}
	}
	return stages
}
