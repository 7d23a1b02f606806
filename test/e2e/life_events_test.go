//go:build e2e

package e2e

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// lifeEvent is something that happens in a homelab.
type lifeEvent struct {
	name   string
	happen func(*life)
}

// operations are changes of the Spec and commands. They need no healthy fleet, so they can be combined with a fault or a kill.
var operations = []lifeEvent{
	{"other memory", func(l *life) { l.set(l.anyGuest(), "memory", fmt.Sprint(1024+128*l.random.IntN(9), "MiB")) }},
	{"other CPUs", func(l *life) { l.set(l.anyGuest(), "cpus", 1+l.random.IntN(3)) }},
	{"other tags", func(l *life) { l.set(l.anyGuest(), "tags", []string{l.newName("tag")}) }},
	{"another start order", func(l *life) { l.set(l.anyGuest(), "startup", fmt.Sprint("order=", 1+l.random.IntN(9))) }},
	{"another option", func(l *life) { l.set(l.anyGuest(), "options", doc{"cpu": l.pick("host", "x86-64-v2-AES")}) }},
	{"a larger disk", func(l *life) { l.set(l.anyGuest(), "disk", fmt.Sprint(8192+500*l.nextNumber(), "MiB")) }},
	{"a second interface, or none", func(l *life) {
		guest := l.anyGuest()
		l.change(func(d doc) {
			g := at(d, "guests", guest)
			first, _ := g["networks"].([]any)
			g["networks"] = append(first, doc{"network": "lan", "ip": "dhcp"})[:3-len(first)]
		})
	}},
	{"another address", func(l *life) {
		guest := l.anyButServer()
		ip := fmt.Sprintf("%s.%d/24", l.net, 22+l.nextNumber()%78)
		l.set(guest, "networks", []doc{{"network": "lan", "ip": ip}})
	}},
	{"another cloud-init", func(l *life) {
		guest := l.anyGuest()
		l.set(guest, "cloudInit", doc{"runcmd": []string{"echo " + l.newName("hello")}})
		if a := l.recreateOutdated(guest); a.exit == 0 && !l.faulty && !l.replaced[l.slot(guest)] {
			l.t.Errorf("%s keeps its old cloud-init:\n%s", guest, a)
		}
	}},
	{"another image", func(l *life) {
		image := bootableImage(l.random.Uint64(), 1<<20)
		file := l.writeSharedFile(l.newName("image")+".img", string(image))
		guest := l.anyButServer()
		l.change(func(d doc) {
			at(d, "images")[guest] = doc{"url": "file:" + file, "sha256": sha256Of(image)}
			at(d, "guests", guest)["image"] = guest
		})
		l.recreateOutdated(guest)
	}},
	{"a standby", func(l *life) {
		guest := l.anyButServer()
		l.set(guest, "state", "stopped")
		l.edit(func(d doc) { delete(at(d, "guests", guest), "state") })
	}},
	{"another host", func(l *life) { l.set(l.anyButServer(), "host", l.anyPlainHost()) }},
	{"a server moves", func(l *life) {
		server := l.anyServer()
		l.change(func(d doc) { at(d, "guests", server)["host"] = l.hostWithoutServer(d) })
	}},
	{"another name", func(l *life) {
		i := l.random.IntN(len(l.names))
		name := l.newName("guest")
		old := l.names[i]
		l.names[i] = name
		l.change(withRenamedGuest(old, name))
	}},
	{"the worker is a server for a while", func(l *life) {
		for _, role := range []string{"server", "agent"} {
			l.set(l.names[3], "k3s", doc{"role": role})
			l.recreate(l.names[3])
		}
	}},
	{"other labels and taints", func(l *life) {
		guest := l.anyNode()
		value := l.newName("v")
		l.change(func(d doc) {
			merge(at(d, "guests", guest, "k3s"), doc{"labels": doc{"disk": value}, "taints": []string{"gpu=" + value + ":NoSchedule"}})
		})
	}},
	{"a host is disabled for a while", func(l *life) {
		host := l.anyHost()
		l.change(func(d doc) { at(d, "hosts", host)["enabled"] = false })
		l.edit(func(d doc) { delete(at(d, "hosts", host), "enabled") })
	}},
	{"another setting of k3s", func(l *life) {
		settings := []doc{
			{"config": doc{"kubelet-arg": []string{fmt.Sprint("max-pods=", 100+l.nextNumber())}}},
			{"env": doc{"GOGC": fmt.Sprint(100 + l.nextNumber())}},
			{"registries": doc{"mirrors": doc{"docker.io": doc{"endpoint": []string{"https://" + l.newName("mirror") + ".invalid"}}}}},
			{"snapshots": doc{"keep": 3 + l.random.IntN(5)}},
		}
		setting := settings[l.random.IntN(len(settings))]
		l.change(func(d doc) { merge(at(d, "k3s"), setting) })
	}},
	{"another shared address", func(l *life) {
		vip := fmt.Sprintf("%s.%d", l.net, 240+l.random.IntN(3))
		l.change(func(d doc) { at(d, "k3s")["endpoint"] = doc{"vip": vip} })
	}},
	{"another manifest", func(l *life) {
		name := l.newName("settings")
		file := l.writeSharedFile(name+".yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: "+name+", namespace: default}}\n")
		l.change(func(d doc) { at(d, "k3s")["manifests"] = []string{file} })
	}},
	{"a newer k3s", func(l *life) {
		version := fmt.Sprintf("v1.35.%d+k3s1", l.nextNumber())
		binary := l.writeSharedFile("k3s-"+version, "#!hl-lab-k3s "+version+"\n")
		l.change(func(d doc) { merge(at(d, "k3s"), doc{"version": version, "source": doc{"binary": binary}}) })
		l.do("k3s upgrade")
	}},
	{"another count", (*life).otherCount},
	{"another count, and an override", func(l *life) {
		l.edit(func(d doc) {
			at(d, "guests")["pool-1"] = doc{"cpus": 1 + l.random.IntN(3), "tags": []string{l.newName("tag")}}
		})
		l.otherCount()
	}},
	{"a guest without a host comes, and is pruned", func(l *life) {
		name := l.newName("visitor")
		l.change(func(d doc) { at(d, "guests")[name] = doc{"memory": "512MiB", "keep": "0", "k3s": doc{"role": "agent"}} })
		l.pruning = true
		l.change(func(d doc) { delete(at(d, "guests"), name) })
	}},
	{"a stop", func(l *life) { l.do("guests stop %s", l.anyGuest()) }},
	{"a start", func(l *life) { l.do("guests start %s", l.anyGuest()) }},
	{"an adoption", func(l *life) { l.do("guests adopt %s", l.anyGuest()) }},
	{"a restart", func(l *life) { l.do("guests restart %s", l.anyGuest()) }},
	{"a recreation", func(l *life) { l.recreate(l.anyGuest()) }},
	{"a recreation is undone", func(l *life) {
		guest := l.anyGuest()
		recreated := l.recreate(guest)
		if l.do("guests undo %s", guest).exit == 0 && recreated.exit == 0 {
			delete(l.replaced, l.slot(guest))
		}
	}},
	{"a deletion", func(l *life) { l.do("guests delete %[1]s --destroy %[1]s", l.anyGuest()) }},
	{"a member leaves", func(l *life) {
		guest := l.anyNode()
		l.do("k3s remove %s", guest)
		l.do("k3s join %s", guest)
	}},
	{"a member joins again", func(l *life) { l.do("k3s rejoin %s", l.anyNode()) }},
	{"a host is drained", func(l *life) { l.drain(l.anyHost()) }},
	{"a defragmentation", func(l *life) { l.do("k3s defrag") }},
	{"a restore", func(l *life) {
		name := l.newName("life")
		l.quorumMayEnd = true
		l.do("k3s snapshot --name %s", name)
		l.do("k3s restore %s --confirm homelab", name)
	}},
	{"tidying up", func(l *life) {
		name := l.newName("scrap")
		l.do("k3s snapshot --name %s", name)
		l.ask("k3s snapshot rm %s --yes", name)
		l.do("images fetch")
		l.do("images prune")
		l.do("orphans --delete")
	}},
	{"a backup", func(l *life) {
		l.ask("backup create")
		l.ask("backup get --dir %s", l.t.TempDir())
		l.ask("backup verify --fleet-key %s", l.path("pki", "fleet.key"))
	}},
	{"new keys", func(l *life) {
		l.ask("trust rotate-gossip")
		l.ask("trust renew --root-cert %[1]s/ca.pem --root-key %[1]s/ca.key", l.path("pki"))
		l.ask("token revoke %012x", l.nextNumber())
	}},
	{"a look around", func(l *life) {
		guest := l.anyGuest()
		for _, command := range []string{
			"audit", "doctor", "guests ip " + guest, "guests logs " + guest, "guests show " + guest, "k3s logs", "k3s members",
			"k3s status", "runs show", "spec", "why " + guest, "backup ls", "token ls", "import --all", "validate -f " + l.spec,
			"k3s snapshot ls", "kubeconfig", "k3s kubeconfig", "hosts", "images", "volumes",
		} {
			l.ask("%s", command)
		}
	}},
}

// episodes have several steps, and begin with a healthy fleet.
var episodes = []lifeEvent{
	{"long steps beside a repair", (*life).runLongSteps},
	{"a guest comes, gets another lease, and goes", func(l *life) {
		name := l.newName("visitor")
		host := l.anyHost()
		l.change(func(d doc) {
			at(d, "guests")[name] = doc{"host": host, "memory": "512MiB", "keep": "0", "networks": []doc{{"network": "lan", "ip": "dhcp"}}}
		})
		l.mustInjectFault("dhcp-lease %s %s.%d", name, l.net, 120+l.nextNumber()%30)
		l.do("guests restart %s", name)
		l.change(func(d doc) { delete(at(d, "guests"), name) })
		l.do("guests delete %[1]s --destroy %[1]s", name)
	}},
	{"a host is drained and reboots", func(l *life) {
		host := l.anyHost()
		l.drain(host)
		l.mustInjectFault("host-off %s", host)
		l.mustInjectFault("host-on %s", host)
		l.awaitOnline(host)
		l.do("hosts undrain %s", host)
	}},
	{"a host dies, is removed, and comes back", (*life).replaceHost},
	{"a pause", func(l *life) {
		l.ask("pause")
		l.mustInjectFault("guest-stop %s", l.anyGuest())
		l.apply()
		l.ask("resume")
	}},
	{"heal repairs a guest", func(l *life) {
		guest := l.anyGuest()
		l.change(func(d doc) { d["heal"] = "auto" })
		l.replaced[l.slot(guest)] = guest != l.names[4] // its policy, which that apply confirmed
		l.mustInjectFault("guest-crash %s", guest)
		l.eventually("heal brings "+guest+" back", func() (bool, string) {
			time.Sleep(readingTime)
			return l.hlctl("exec", guest, "--", "true").exit == 0 && l.isHealthy(), l.hlctl("status").String()
		})
		l.edit(func(d doc) { delete(d, "heal") })
	}},
	{"everything is destroyed", func(l *life) {
		l.quorumMayEnd = true
		l.do("destroy --confirm homelab")
		l.apply()
		l.settle()
		l.markCluster()
	}},
	{"two servers crash", func(l *life) {
		l.quorumMayEnd = true
		for _, i := range l.random.Perm(3)[:2] {
			l.mustInjectFault("guest-crash %s", l.names[i])
		}
	}},
	{"the power fails", func(l *life) {
		l.quorumMayEnd = true
		for _, kind := range []string{"host-off", "host-on"} {
			for _, i := range l.random.Perm(l.hosts) {
				l.mustInjectFault("%s pve%d", kind, i+1)
			}
		}
	}},
	{"the network parts two hosts from the others", func(l *life) {
		l.quorumMayEnd = true
		hosts := l.random.Perm(4)[:2]
		for _, i := range hosts {
			l.mustInjectFault("network-cut pve%d", i+1)
		}
		l.apply()
		for _, i := range hosts {
			l.mustInjectFault("network-cut pve%d off", i+1)
		}
	}},
	{"a host misses a restore", func(l *life) {
		name := l.newName("life")
		host := l.anyHost()
		l.quorumMayEnd = true
		l.do("k3s snapshot --name %s", name)
		l.mustInjectFault("host-off %s", host)
		l.edit(func(d doc) { at(d, "hosts", host)["enabled"] = false })
		l.do("k3s restore %s -f %s --confirm homelab", name, l.spec)
		l.mustInjectFault("host-on %s", host)
		l.edit(func(d doc) { delete(at(d, "hosts", host), "enabled") })
	}},
	{"etcd is full", func(l *life) { l.mustInjectFault("etcd-full %s", l.anyServer()) }},
	{"the shared address is silent", func(l *life) { l.tryFault("vip-silent %s", l.anyServer()) }},
	{"an administrator migrates a VM", func(l *life) {
		guest := l.anyButServer()
		host := map[string]string{"pve1": "pve4", "pve4": "pve1"}[l.confOf(guest).host]
		l.runQM(guest, "shutdown")
		l.runQM(guest, "migrate", host)
		l.edit(func(d doc) { at(d, "guests", guest)["host"] = host })
	}},
	{"an administrator changes a VM", func(l *life) { l.runQM(l.anyGuest(), "set", l.pick("--memory=900", "--onboot=0", "--tags=mine")) }},
	{"an administrator deletes a VM", func(l *life) {
		guest := l.anyServer()
		l.replaced[l.slot(guest)] = true
		l.runQM(guest, "stop")
		l.runQM(guest, "destroy")
	}},
	{"an administrator goes back to a snapshot", func(l *life) {
		guest := l.anyServer() // on ZFS or LVM, it can have snapshots
		l.runQM(guest, "snapshot", "before")
		l.set(guest, "tags", []string{l.newName("tag")})
		l.runQM(guest, "rollback", "before")
		l.runQM(guest, "delsnapshot", "before")
	}},
	{"an administrator restores a VM", func(l *life) {
		guest := l.anyGuest()
		l.mustInjectFault("vzdump %s", guest)
		if l.random.IntN(2) == 0 {
			l.recreate(guest)
			delete(l.replaced, l.slot(guest))
		}
		l.mustInjectFault("qmrestore %s", guest)
	}},
	{"a host is installed again", func(l *life) {
		host := l.anyHost()
		l.concernBoth()
		l.loseDaemonState("agent", host, l.path("hosts", host, "agent/state"), l.host(host, "var/lib/vz/snippets"))
	}},
	{"a host is locked out, and enrols again", func(l *life) {
		host := l.anyHost()
		l.ask("trust revoke agent@%s", host)
		l.enrol(host)
	}},
	{"the root certificate is replaced", func(l *life) {
		l.mustSay(l.ask("trust rotate-ca --finish --root-cert %[1]s/ca.pem --root-key %[1]s/ca.key --fleet-key %[1]s/fleet.key", l.path("pki")), 0)
	}},
	{"the controller loses its store", func(l *life) {
		l.concernBoth()
		l.loseDaemonState("controller", "controller-1", l.path("controllers/controller-1/state/store"))
		l.awaitOnline(pveNames(4)...)
		l.apply()
		l.trial.unapplied = true
	}},
	{"the controller is lost", func(l *life) { l.recoverController("") }},
	{"the controller comes back from an older backup", (*life).recoverOlderBackup},
	{"a VM that was made by hand is adopted", (*life).adoptVM},
}

// drawEvent returns the next event: an episode, or an operation that runs alone, during one or two faults, or with a kill.
func (l *life) drawEvent() lifeEvent {
	operation := l.anyOperation()
	one, two := faultPairs[l.random.IntN(len(faultPairs))], faultPairs[l.random.IntN(len(faultPairs))]
	switch l.random.IntN(9) {
	case 0, 1:
		all := slices.Concat(episodes, maintenanceEpisodes, hazardEpisodes)
		if l.isSmall() {
			all = append(l.selectEvents(episodes, sharedEpisodes), smallEpisodes...)
		}
		return all[l.random.IntN(len(all))]
	case 2, 3:
		return lifeEvent{operation.name + " during " + one.begin, func(l *life) { l.runDuringFaults(operation, one) }}
	case 4:
		return lifeEvent{operation.name + " during both " + one.begin + " and " + two.begin, func(l *life) { l.runDuringFaults(operation, one, two) }}
	case 5, 6:
		t := kills[l.random.IntN(len(kills))]
		return lifeEvent{operation.name + " until " + t.begin, func(l *life) { l.interrupt(t, operation) }}
	}
	return operation
}

// drawOnly returns the next event whose name matches. A limited life repeats an event only if it finds no other.
func (l *life) drawOnly(only *regexp.Regexp) lifeEvent {
	const enough = 10_000
	for tries := range 100 * enough {
		e := l.drawEvent()
		mayRepeat := only.String() == "" || tries > enough
		if only.MatchString(e.name) && (mayRepeat || !l.drawn[e.name]) {
			l.drawn[e.name] = true
			return e
		}
	}
	l.t.Fatalf("no event matches %s=%s", onlyVar, only)
	return lifeEvent{}
}

func (l *life) anyOperation() lifeEvent {
	all := slices.Concat(operations, maintenanceOperations, trialOperations)
	if l.isSmall() {
		all = l.selectEvents(operations, sharedOperations)
	}
	return all[l.random.IntN(len(all))]
}

func (l *life) pick(words ...string) string { return words[l.random.IntN(len(words))] }
func (l *life) anyGuest() string            { return l.pick(l.names[:]...) }
func (l *life) anyNode() string             { return l.pick(l.names[:4]...) }
func (l *life) anyServer() string           { return l.pick(l.names[:3]...) }
func (l *life) anyButServer() string        { return l.pick(l.names[3:]...) }
func (l *life) anyHost() string             { return l.pick(pveNames(l.hosts)...) }

// anyPlainHost returns a host with directory storage. The others have ZFS and LVM, and a move there can be refused.
func (l *life) anyPlainHost() string { return l.pick("pve1", "pve4") }

// nextNumber returns a higher number each time.
func (l *life) nextNumber() int {
	l.counted++
	return l.counted
}

func (l *life) newName(prefix string) string { return fmt.Sprint(prefix, "-", l.nextNumber()) }

func (l *life) hostWithoutServer(d doc) string {
	return slices.DeleteFunc(pveNames(4), func(host string) bool {
		return slices.ContainsFunc(l.names[:3], func(server string) bool { return at(d, "guests", server)["host"] == host })
	})[0]
}

// writeSharedFile writes a file that all hosts can read.
func (l *life) writeSharedFile(name, text string) string {
	path := filepath.Join(l.dir, "files", name)
	mustWrite(l.t, path, text)
	return path
}

// edit changes the Spec. The commands that follow name the new file.
func (l *life) edit(edit func(doc)) {
	l.spec = l.writeEditedSpec(l.spec, edit)
	l.unapplied = true
}

func (l *life) change(edit func(doc)) {
	l.edit(edit)
	l.apply()
}

func (l *life) set(guest, key string, value any) {
	l.change(func(d doc) {
		if at(d, "guests")[guest] == nil { // a guest of a count
			at(d, "guests")[guest] = doc{}
		}
		at(d, "guests", guest)[key] = value
	})
}

func (l *life) specFlags() string {
	if l.pruning {
		return "--prune -f " + l.spec
	}
	return "-f " + l.spec
}

func (l *life) apply() runResult {
	a := l.do("apply %s", l.specFlags())
	l.unapplied = l.unapplied && a.exit == 1
	return a
}

func (l *life) recreate(guest string) runResult {
	return l.do("guests recreate %[1]s --destroy %[1]s", guest)
}

// recreateOutdated is a goal. If the controller is killed, it replaces the disks later, without hlctl: the guest's, and those of
// nodes that were outdated before, as after a rename.
func (l *life) recreateOutdated(guest string) runResult {
	a := l.do("guests recreate --outdated --destroy %s", guest)
	if a.exit != 0 && l.faulty {
		l.replaced[l.slot(guest)] = true
		for _, i := range l.outdated {
			l.replaced[i] = l.replaced[i] || i < 4
		}
	}
	return a
}

// runQM runs qm on a guest's VM. Proxmox may refuse.
func (l *life) runQM(guest, verb string, more ...string) {
	if r := l.qmOn(l.confOf(guest), verb, more...); r.exit != 0 {
		l.t.Logf("qm %s of %s is refused: %.100s", verb, guest, inOneLine(r.stderr))
	}
}

func (l *life) qmOn(vm conf, verb string, more ...string) result {
	args := append([]string{"qm", "--dir", l.dir, vm.host, verb, vm.vmid}, more...)
	l.note("hl-lab %s", strings.Join(args, " "))
	return run(l.t, "hl-lab", args...)
}

// loseDaemonState kills a daemon, deletes folders, and starts the daemon again.
func (l *life) loseDaemonState(program, name string, folders ...string) {
	l.mustInjectFault("%s-kill %s", program, name)
	l.note("rm -r %s", strings.Join(folders, " "))
	l.remove(folders...)
	l.mustInjectFault("%s-start %s", program, name)
}
