//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/test/expect"
)

// maintenanceOperations update, reboot and switch machines.
var maintenanceOperations = []lifeEvent{
	{"an update of guests", func(l *life) { l.update(l.guestOffers(), "update") }},
	{"an update of a host and a guest", func(l *life) {
		host := l.anyHost()
		guest := l.anyGuest()
		l.update(offers{host: l.anyUpdates(), guest: l.anyUpdates()}, "update "+host+" "+guest)
	}},
	{"an update of everything", func(l *life) {
		all := l.guestOffers()
		all[l.anyHost()] = l.anyUpdates()
		all[l.anyHost()] = "plain,kernel"
		l.update(all, "update --hosts")
	}},
	{"an update without a restart, and then with it", func(l *life) {
		all := offers{l.anyHost(): "kernel", l.anyGuest(): "plain,kernel"}
		l.offerUpdates(all)
		booted := l.watchBoots()
		l.mustWork(l.do("update --hosts --no-restart"))
		if !l.faulty {
			l.mustHaveBooted(booted(), nil, nil)
		}
		l.finishUpdate(all, "update --hosts")
	}},
	{"a reboot of hosts", func(l *life) { l.reboot(l.pickDistinct(pveNames(4), 1+l.random.IntN(2))...) }},
	{"a restart of several guests", func(l *life) {
		guests := l.pickDistinct(l.names[:], 2+l.random.IntN(2))
		l.supervise(guests, nil, func() {
			a := l.mustWork(l.do("guests restart %s", strings.Join(guests, " ")))
			for _, guest := range guests {
				if isNode := guest != l.names[4]; isNode && !l.faulty && !a.hasBegunStep("drain", guest) {
					l.t.Errorf("%s was not drained: %q", guest, a.steps())
				}
			}
		})
	}},
	{"a shutdown of all guests, and a start", (*life).switchOffAndOn},
	{"other verify commands", func(l *life) {
		guest := l.anyGuest()
		word := l.newName("fine")
		l.change(func(d doc) {
			at(d, "guests", guest)["verify"] = []string{"echo " + word}
			at(d, "k3s")["verify"] = []string{"k3s kubectl get --raw /readyz"}
		})
	}},
}

// maintenanceEpisodes are updates and reboots that meet an obstacle.
var maintenanceEpisodes = []lifeEvent{
	{"an update is refused for a repository with a login", func(l *life) { l.refuseUpdate(switchableFault("repo-401 HOST"), "401") }},
	{"an update is refused for a repository that is down", func(l *life) { l.refuseUpdate(switchableFault("repo-down HOST"), "mirror.lab.example") }},
	{"a host has no repository for Proxmox", (*life).missRepository},
	{"an update is refused for Ceph", func(l *life) { l.refuseUpdate(switchableFault("ceph HOST"), "Ceph") }},
	{"an update is refused for a new release", func(l *life) {
		l.refuseUpdate(faultPair{"updates HOST release", "updates HOST kernel"}, "new major release")
	}},
	{"an update fails in a guest", (*life).failUpdate},
	{"an update brings a kernel without its DKMS module", (*life).lackModule},
	{"a reboot of a host that is long in coming back", (*life).rebootSlowly},
	{"an update of the controller's host", func(l *life) {
		host := l.anyHost()
		l.mustInjectFault("controller-on %s", host)
		l.update(offers{host: "kernel", l.anyGuest(): "kernel"}, "update --hosts")
		l.mustInjectFault("controller-on %s off", host)
	}},
	{"a restart meets verify commands that fail", (*life).failVerify},
}

// offers has a value of the fault updates for each machine.
type offers map[string]string

func (l *life) anyUpdates() string { return l.pick("plain", "kernel", "plain,kernel", "removal") }

func (l *life) guestOffers() offers {
	all := offers{}
	for _, guest := range l.pickDistinct(slices.Concat(l.names[:], []string{trialServer}), 1+l.random.IntN(3)) {
		all[guest] = l.anyUpdates()
	}
	return all
}

// pickDistinct returns n different words.
func (l *life) pickDistinct(words []string, n int) (chosen []string) {
	for _, i := range l.random.Perm(len(words))[:n] {
		chosen = append(chosen, words[i])
	}
	return chosen
}

// offerUpdates gives machines updates. During another fault, the lab may not find a guest.
func (l *life) offerUpdates(all offers) {
	for _, machine := range slices.Sorted(maps.Keys(all)) {
		if r := l.tryFault("updates %s %s", machine, all[machine]); !l.faulty {
			l.mustSay(r, 0)
		}
	}
}

func (l *life) update(all offers, command string) {
	l.offerUpdates(all)
	l.finishUpdate(all, command)
}

// finishUpdate types a command that must install all offers. After a fault, the same command must finish that.
func (l *life) finishUpdate(all offers, command string) {
	var must, may []string
	for machine, kinds := range all {
		switch {
		case !strings.Contains(kinds, "kernel"):
		case slices.Contains(pveNames(4), machine):
			must = append(must, l.goDownWith(machine)...)
		default: // until its next boot, a renamed guest of the lab reads the offers for its old name
			may = append(may, machine)
		}
	}

	if all[trialServer] != "" {
		l.concernBoth()
	}
	l.supervise(must, may, func() {
		a := l.mustWork(l.do("%s", command))
		l.whenSettled(func() {
			if a.exit != 0 || l.faulty {
				l.mustSucceed(l.do("%s", command))
				l.settle()
			}
			l.mustHaveInstalled(all)
		})
	})
}

// mustHaveInstalled wants status and the machines themselves to say that nothing is pending. It then ends the offers, because a
// recreated guest would have them again.
func (l *life) mustHaveInstalled(all offers) {
	l.eventually("status names no update and no reboot", func() (bool, string) {
		status := l.mustSay(l.hlctl("status"), 0).stdout
		return !strings.Contains(status, "pending on") && !strings.Contains(status, "needs a reboot"), status
	})
	for _, machine := range slices.Sorted(maps.Keys(all)) {
		if !slices.Contains(pveNames(4), machine) {
			l.inGuest(machine, "test ! -e /run/reboot-required")
			if l.hasUpdates(machine) {
				l.t.Errorf("%s still has updates", machine)
			}
		}
		l.mustInjectFault("updates %s off", machine)
	}
}

func (l *life) hasUpdates(guest string) bool {
	return strings.Contains(l.mustSay(l.hlctl("exec", guest, "--", "apt-get", "-s", "dist-upgrade"), 0).stdout, "Inst ")
}

// guestsOn returns the guests of both Specs on a host.
func (l *life) guestsOn(host string) (guests []string) {
	for _, vm := range l.confs() {
		isGuest := l.slot(vm.name) >= 0 || slices.Contains(l.pool.names(), vm.name) || strings.HasPrefix(vm.name, "found-")
		if vm.host == host && (isGuest || vm.name == trialServer) {
			guests = append(guests, vm.name)
		}
	}
	return guests
}

// goDownWith returns a host and its guests. The trial's cluster pauses with its server, and takes a snapshot first.
func (l *life) goDownWith(host string) []string {
	machines := append(l.guestsOn(host), host)
	if slices.Contains(machines, trialServer) {
		l.concernBoth()
	}
	return machines
}

func (l *life) reboot(hosts ...string) {
	var machines []string
	for _, host := range hosts {
		machines = append(machines, l.goDownWith(host)...)
	}
	l.supervise(machines, nil, func() {
		a := l.mustWork(l.do("hosts reboot %s", strings.Join(hosts, " ")))
		warns := strings.Contains(a.allText(), "the Kubernetes API is unavailable")
		if pauses := slices.Contains(machines, trialServer); warns != pauses && !l.faulty {
			l.t.Errorf("a cluster pauses: %t; the plan says so: %t\n%s", pauses, warns, a)
		}
	})
}

func (l *life) switchOffAndOn() {
	l.quorumMayEnd = true
	var running []string
	for _, host := range pveNames(4) {
		running = append(running, l.guestsOn(host)...)
	}
	running = slices.DeleteFunc(running, func(name string) bool { return name == trialServer })
	l.supervise(running, nil, func() {
		if a := l.mustWork(l.do("guests stop --all")); !l.faulty {
			if !strings.HasPrefix(a.steps()[0], "snapshot") {
				l.t.Errorf("the snapshot does not come first: %q", a.steps())
			}
			for _, guest := range running {
				l.mustSay(l.qmOn(l.confOf(guest), "status"), 0, "stopped")
			}
		}
		l.mustWork(l.do("guests start --all"))
	})
}

// refuseUpdate wants an obstacle on one host to leave all machines as they are.
func (l *life) refuseUpdate(obstacle faultPair, reason string) {
	hosts := l.pickDistinct(pveNames(4), 2)
	guest := l.anyGuest()
	all := offers{hosts[0]: "kernel", hosts[1]: "plain", guest: "plain"}
	l.offerUpdates(all)
	l.mustInjectFault("%s", strings.ReplaceAll(obstacle.begin, "HOST", hosts[0]))
	l.mustRefuse(reason, "update --hosts")
	l.mustInjectFault("%s", strings.ReplaceAll(obstacle.end, "HOST", hosts[0]))
	l.finishUpdate(all, "update --hosts")
}

// missRepository wants an update to say that a host gets no packages.
func (l *life) missRepository() {
	host := l.pickDistinct(pveNames(4), 1)[0]
	l.mustInjectFault("repo-missing %s", host)
	if a := l.do("update %s", host); !strings.Contains(a.allText(), "no repository offers") {
		l.t.Errorf("nothing names the repository\n%s", a)
	}
	l.mustInjectFault("repo-missing %s off", host)
	l.mustSucceed(l.do("update %s", host))
}

// mustRefuse wants a command to give a reason, and to begin no step.
func (l *life) mustRefuse(reason, command string) {
	booted := l.watchBoots()
	a := l.do("%s", command)
	if a.exit == 0 {
		l.t.Errorf("hlctl %s: exit code = 0, want a failure\n%v", command, a)
	}
	if got := a.steps(); len(got) > 0 {
		l.t.Errorf("hlctl %s: steps = %v, want none\n%v", command, got, a)
	}
	if got := a.allText() + a.stderr; !strings.Contains(got, reason) {
		l.t.Errorf("hlctl %s: output = %q, want it to contain %q\n%v", command, got, reason, a)
	}
	l.mustHaveBooted(booted(), nil, nil)
}

// failUpdate wants the first failure to end the update. Servers come last.
func (l *life) failUpdate() {
	first := l.anyButServer()
	server := l.anyServer()
	for _, guest := range []string{first, server} { // a renamed guest learns its name
		l.mustSucceed(l.do("guests restart %s", guest))
	}
	l.offerUpdates(offers{first: "kernel,fails", server: "kernel"})
	booted := l.watchBoots()
	a := l.do("update")
	if a.exit == 0 {
		l.t.Errorf("exit code = 0, want a failure\n%v", a)
	}
	if !a.hasBegunStep("install", first) {
		l.t.Errorf("steps = %q, want an installation on %s", a.steps(), first)
	}
	if !l.hasUpdates(server) {
		l.t.Errorf("%s was updated, want the update to end before it", server)
	}
	l.mustHaveBooted(booted(), nil, nil)
	l.update(offers{first: "kernel", server: "kernel"}, "update")
}

// lackModule wants a host not to boot a kernel that lacks a module, neither in its update nor later.
func (l *life) lackModule() {
	host := l.anyHost()
	all := offers{host: "kernel"}
	l.offerUpdates(all)
	l.mustInjectFault("dkms-fails %s", host)
	booted := l.watchBoots()
	a := l.do("update %s", host)
	if a.exit == 0 {
		l.t.Errorf("exit code = 0, want a failure\n%s", a)
	}
	expect.Contains(l.t, a.failures(), "DKMS")
	l.mustHaveBooted(booted(), nil, nil)
	l.mustRefuse("DKMS", "hosts reboot "+host)
	l.mustInjectFault("dkms-fails %s off", host)
	l.finishUpdate(all, "update "+host)
}

// rebootSlowly wants the second host to stay on while the first is not back.
func (l *life) rebootSlowly() {
	hosts := slices.Sorted(slices.Values(l.pickDistinct(pveNames(4), 2)))
	l.mustInjectFault("no-return %s", hosts[0])
	booted := l.watchBoots()
	end := func() {}
	l.onStep = func(e eventDoc) {
		if strings.HasPrefix(e.Step, "reboot/") && e.Host == hosts[0] {
			end = l.startFault(faultPair{"no-return HOST", "host-on HOST"}, strings.NewReplacer("HOST", hosts[0]))
		}
	}
	l.reboot(hosts...)
	l.onStep = nil
	end()
	if all := booted(); len(all) == 0 || all[0] != hosts[0] {
		l.t.Errorf("%s should boot first: %q", hosts[0], all)
	}
}

// failVerify wants the first of two guests to fail the health checks between nodes, also for the next command. Then the
// cause is removed, and the product's advice must make the checks pass.
func (l *life) failVerify() {
	guests := l.pickDistinct(l.names[:4], 2)
	l.change(func(d doc) {
		for _, guest := range guests {
			at(d, "guests", guest)["verify"] = []string{"test ! -e /root/broken"}
		}
	})

	for _, guest := range guests {
		l.inGuest(guest, "echo >/root/broken")
	}

	booted := l.watchBoots()
	a := l.do("guests restart %s", strings.Join(guests, " "))
	first := booted()
	if a.exit == 0 {
		l.t.Fatalf("exit code = 0, want a failure\n%s", a)
	}
	if len(first) != 1 {
		l.t.Fatalf("booted guests = %v, want one\n%s", first, a)
	}

	l.awaitProblem("verify-failed:" + first[0])
	if a := l.do("guests restart %s", l.names[4]); a.exit == 0 {
		l.t.Errorf("the gate is open:\n%s", a)
	}
	l.mustHaveBooted(booted(), first, nil)
	for _, guest := range guests {
		l.inGuest(guest, "rm /root/broken")
	}
}

func (l *life) awaitProblem(id string) {
	l.eventually("status names "+id, func() (bool, string) {
		roots := l.rootProblems()
		return slices.ContainsFunc(roots, func(p problemDoc) bool { return p.ID == id }), fmt.Sprintf("%+v", roots)
	})
}

// mustWork wants a command to succeed, unless the event has a fault.
func (l *life) mustWork(a runResult) runResult {
	if !l.faulty {
		l.mustSucceed(a)
	}
	return a
}

func (l *life) mustSucceed(a runResult) {
	a.mustExit(l.t, 0)
}

// hasBegunStep reports whether a step of a guest has started.
func (a runResult) hasBegunStep(action, guest string) bool {
	return slices.ContainsFunc(a.events, func(e eventDoc) bool {
		return e.Kind == "step-started" && e.Guest == guest && strings.HasPrefix(e.Step, action+"/")
	})
}
