//go:build e2e

package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// lifeEvent is something that happens in a homelab. It ends its own faults.
type lifeEvent struct {
	name   string
	happen func(*life)
	// endsQuorum is true if the event itself takes etcd's quorum.
	endsQuorum bool
}

var lifeEvents = []lifeEvent{
	{name: "a guest gets other memory", happen: func(l *life) { l.changeMemory() }},
	{name: "a guest gets other tags", happen: func(l *life) {
		guest, tag := l.anyGuest(), fmt.Sprint("tag", l.random.IntN(9))
		l.change(func(d doc) { at(d, "guests", guest)["tags"] = []string{tag} })
	}},
	{name: "a setting of k3s changes", happen: func(l *life) {
		pods := fmt.Sprint("max-pods=", 100+l.random.IntN(50))
		l.change(func(d doc) { at(d, "k3s", "config")["kubelet-arg"] = []string{pods} })
	}},
	{name: "a guest gets another host", happen: func(l *life) { l.setHost(l.pick(l.worker, "files"), l.anyHost()) }},
	{name: "the worker is renamed", happen: func(l *life) {
		name := fmt.Sprint("worker-", len(l.typed))
		l.change(renaming(l.worker, name))
		l.worker = name
	}},
	{name: "a guest is stopped or restarted", happen: func(l *life) { l.do("guests", l.pick("stop", "restart"), l.anyGuest()) }},
	{name: "a guest is recreated", happen: func(l *life) { l.recreate(l.anyGuest()) }},
	{name: "a recreation is undone", happen: func(l *life) {
		guest := l.pick(l.worker, "files")
		l.recreate(guest)
		if l.do("guests", "undo", guest).exit == 0 {
			delete(l.replaced, guest)
		}
	}},
	{name: "a guest is deleted", happen: func(l *life) {
		guest := l.anyGuest()
		l.do("guests", "delete", guest, "--destroy", guest)
	}},
	{name: "a member leaves", happen: func(l *life) { l.do("k3s", l.pick("remove", "rejoin"), l.pick(append(names(3), l.worker)...)) }},
	{name: "a host is drained and reboots", happen: func(l *life) {
		host := l.anyHost()
		l.do("hosts", "drain", host)
		l.cause("host-off", host)
		l.cause("host-on", host)
		l.online(time.Minute, host)
		l.do("hosts", "undrain", host)
	}},
	{name: "the cluster is restored", endsQuorum: true, happen: func(l *life) {
		name := fmt.Sprint("life-", len(l.typed))
		l.do("k3s", "snapshot", "--name", name)
		l.do("k3s", "restore", name, "--confirm", "homelab")
	}},
	{name: "an administrator migrates a VM", happen: func(l *life) {
		guest, host := l.pick(l.worker, "files"), l.anyHost()
		l.administer(guest, "shutdown")
		l.administer(guest, "migrate", host)
		l.setHost(guest, host)
	}},
	{name: "an administrator restores a VM", happen: func(l *life) {
		guest := l.anyGuest()
		l.cause("vzdump", guest)
		l.cause("qmrestore", guest)
	}},
	{name: "a guest fails", happen: func(l *life) {
		l.cause(l.pick("guest-stop", "guest-crash", "guest-pause", "guest-hang", "kvm-hang"), l.anyGuest())
	}},
	{name: "two servers crash", endsQuorum: true, happen: func(l *life) {
		for _, i := range l.random.Perm(3)[:2] {
			l.cause("guest-crash", names(3)[i])
		}
	}},
	{name: "an apply meets a fault of a guest", happen: func(l *life) {
		l.applyDuring(l.pick("ssh-refuse", "ssh-filter", "ssh-wrong", "k3s-silent"), l.pick(append(names(3), l.worker)...))
	}},
	{name: "an apply meets a fault of a host", happen: func(l *life) {
		kind, part, _ := strings.Cut(l.pick("qm-fail", "pve-cluster-down", "corosync-down", "storage-full /local", "api-close"), " ")
		l.applyDuring(kind, l.anyHost()+part)
	}},
	{name: "a host loses power", happen: func(l *life) {
		host := l.anyHost()
		l.cause("host-off", host)
		l.do("apply", "-f", l.spec)
		l.cause("host-on", host, "20m")
	}},
	{name: "a program is killed in a recreation", happen: (*life).killInRecreation},
	{name: "an agent loses its state", happen: func(l *life) {
		host := l.anyHost()
		l.lose("agent", host, l.path("hosts", host, "agent/state"))
	}},
	{name: "the controller loses its store", happen: func(l *life) {
		l.lose("controller", "controller-1", l.path("controllers/controller-1/state/store"))
		l.online(time.Minute, "pve1", "pve2", "pve3", "pve4")
		l.do("apply", "-f", l.spec)
	}},
	{name: "the controller is lost", happen: func(l *life) {
		l.cause("controller-kill", "controller-1")
		args := []string{"recover", "root@" + l.net + ".201", "--hosts", l.net + ".1", "--no-ssh", "--yes", "--root-key", filepath.Join(filepath.Dir(l.keys), "root-ca.key")}
		l.note("hlctl %s", strings.Join(args, " "))
		l.mustSay(l.hlctl(args...), 0)
		l.cause("controller-start", "controller-1", l.path("pki", "controller-controller-1"))
	}},
}

func (l *life) pick(words ...string) string { return words[l.random.IntN(len(words))] }
func (l *life) anyGuest() string            { return l.pick(l.names()...) }
func (l *life) anyHost() string             { return l.pick("pve1", "pve2", "pve3", "pve4") }

func (l *life) cause(kind, target string, values ...string) {
	l.note("hl-lab fault --dir %s %s %s %s", l.dir, kind, target, strings.Join(values, " "))
	l.fault(kind, target, values...)
}

// change edits the Spec. The commands that follow name the new file.
func (l *life) change(edit func(doc)) { l.spec = l.edited(l.spec, edit) }

func (l *life) changeMemory() {
	guest, memory := l.anyGuest(), fmt.Sprint(1024+128*l.random.IntN(9), "MiB")
	l.change(func(d doc) { at(d, "guests", guest)["memory"] = memory })
}

func (l *life) setHost(guest, host string) {
	l.change(func(d doc) { at(d, "guests", guest)["host"] = host })
}

func (l *life) recreate(guest string) { l.do("guests", "recreate", guest, "--destroy", guest) }

// administer runs qm on a guest's VM. Proxmox may refuse.
func (l *life) administer(guest, verb string, more ...string) {
	vm := l.confOf(guest)
	args := append([]string{"qm", "--dir", l.dir, vm.host, verb, vm.vmid}, more...)
	l.note("hl-lab %s", strings.Join(args, " "))
	run(l.t, "hl-lab", args...)
}

// applyDuring applies a change while a fault lasts.
func (l *life) applyDuring(kind, target string) {
	l.cause(kind, target)
	l.changeMemory()
	l.do("apply", "-f", l.spec)
	// The apply may have ended the fault, by replacing the guest.
	l.note("hl-lab fault --dir %s %s %s off", l.dir, kind, target)
	run(l.t, "hl-lab", "fault", "--dir", l.dir, kind, target, "off")
}

// lose kills a daemon, deletes a folder, and starts the daemon again.
func (l *life) lose(program, name, folder string) {
	l.cause(program+"-kill", name)
	l.note("rm -r %s", folder)
	l.remove(folder)
	l.cause(program+"-start", name)
}

func (l *life) killInRecreation() {
	guest, step := l.anyGuest(), l.pick("stop/", "destroy/", "create/", "start/", "boot/")
	program, name := "controller", "controller-1"
	if l.random.IntN(2) == 0 {
		program, name = "agent", l.confOf(guest).host
	}
	l.note("# when its step %s starts: hl-lab fault --dir %s %s-kill %s", step, l.dir, program, name)
	kill := sync.OnceFunc(func() { run(l.t, "hl-lab", "fault", "--dir", l.dir, program+"-kill", name) })
	l.doWhile(func(e eventDoc) {
		if e.Kind == "step-started" && strings.HasPrefix(e.Step, step) {
			kill()
		}
	}, "guests", "recreate", guest, "--destroy", guest)
	l.replaced[guest] = true // the confirmed plan named it
	l.cause(program+"-start", name)
}
