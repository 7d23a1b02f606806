//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// pool is a count of agents with a mounted data disk. The Spec gives them no host, address or VMID.
type pool struct {
	count int
	// places has the host, VMID and addresses of each node, until something gives it cause to change them.
	places map[string]string
	// written has the guests whose data disks have a marker, including deleted ones.
	written map[string]bool
}

func (p pool) names() (names []string) {
	for i := range p.count {
		names = append(names, fmt.Sprint("pool-", i+1))
	}
	return names
}

// checkPool wants each node where it was and with its data, and no VM beyond the count.
func (l *life) checkPool() {
	guests := l.guests()
	poolNodes := l.pool.names()
	for _, name := range poolNodes {
		g := guests[name]
		place := fmt.Sprint(g.Host, " ", *g.VMID, " ", g.Addresses)
		if was := l.pool.places[name]; was != "" && was != place {
			l.t.Errorf("%s was %s, and is %s", name, was, place)
		}
		if !l.pool.written[name] {
			l.inGuest(name, "echo "+name+" >/data/marker")
		}
		l.mustAnswer(name, "sudo cat /data/marker", name)
		l.pool.places[name] = place
		l.pool.written[name] = true
	}
	for _, vm := range l.confs() {
		if (strings.HasPrefix(vm.name, "pool-") || strings.HasPrefix(vm.name, "visitor-")) && !slices.Contains(poolNodes, vm.name) {
			l.t.Errorf("%s still has VM %s on %s", vm.name, vm.vmid, vm.host)
		}
	}
}

func (l *life) otherCount() {
	l.pool.count = (l.pool.count + 1 + l.random.IntN(3)) % 4
	maps.DeleteFunc(l.pool.places, func(name, _ string) bool { return !slices.Contains(l.pool.names(), name) })
	l.change(func(d doc) {
		at(d, "guests", "pool")["count"] = l.pool.count
		if l.pool.count == 0 {
			delete(at(d, "guests"), "pool-1")
		}
	})
}

// replaceHost has the guests of a dead host created elsewhere. Then the host comes back, and loses its old VMs as the
// plan advises.
func (l *life) replaceHost() {
	host := l.pick(slices.DeleteFunc(pveNames(4), func(host string) bool { return host == l.trialHost() })...) // the trial would be lost
	old := slices.DeleteFunc(l.confs(), func(vm conf) bool {
		return vm.host != host || l.slot(vm.name) < 0 && !slices.Contains(l.pool.names(), vm.name)
	})

	l.concernBoth()
	l.mustInjectFault("host-off %s", host)
	l.mustSay(l.ask("hosts remove %s --no-ssh --yes", host), 0)
	l.edit(func(d doc) {
		for _, vm := range old {
			switch i := l.slot(vm.name); {
			case i < 0:
				continue
			case i < 3:
				at(d, "guests", vm.name)["host"] = l.hostWithoutServer(d)
			default:
				at(d, "guests", vm.name)["host"] = map[string]string{"pve1": "pve4", "pve4": "pve1"}[host]
			}
			delete(at(d, "guests", vm.name), "vmid")
		}
	})

	l.eventually("the guests of "+host+" to be replaced", func() (bool, string) {
		time.Sleep(readingTime)
		a := l.apply()
		return a.exit == 0, a.String()
	})

	l.mustInjectFault("host-on %s", host)
	l.enrol(host)
	l.awaitOnline(host)
	for _, vm := range old {
		l.eventually("the old VM of "+vm.name+" to be destroyed", func() (bool, string) { // its host may still be starting it
			l.qmOn(vm, "stop")
			r := l.qmOn(vm, "destroy")
			return r.exit == 0, r.String()
		})

		l.replaced[l.slot(vm.name)] = true
		if i := l.slot(vm.name); i >= 3 {
			l.writeDataOf(firstNames[i-3], vm.name)
		} else if i < 0 {
			delete(l.pool.places, vm.name)
			delete(l.pool.written, vm.name)
		}
	}
}

func (l *life) enrol(host string) {
	l.enrolAgain(host, l.ask("token create %s --replace -o json", host))
	l.note("# with that token, on %s: hl-agent enrol, and a restart of the agent", host)
}
