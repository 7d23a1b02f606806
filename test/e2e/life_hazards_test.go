//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

// hazardEpisodes take machines down while something that the Spec does not mention depends on them.
var hazardEpisodes = []lifeEvent{
	{"a hazard: an administrator moves a server to the host of another", (*life).crowdServers},
	{"a hazard: a guest is the NAS of a running VM", (*life).serveStorage},
	{"a hazard: a backup job begins during an update", (*life).backUpDuringUpdate},
}

var systemStorage = regexp.MustCompile(`(?m)^scsi0: ([^:]+):`)

// crowdServers wants a host with two of three servers to go down only if the plan says that etcd loses its quorum.
func (l *life) crowdServers() {
	var servers []conf
	for _, host := range []string{"pve3", "pve1", "pve4"} { // Proxmox cannot migrate between the ZFS of pve2 and these
		for _, name := range l.names[:3] {
			if vm := l.confOf(name); vm.host == host {
				servers = append(servers, vm)
			}
		}
	}

	home, other := servers[0], servers[1]
	moved := home.name
	if isLinkedClone := strings.Contains(home.text, "base-"); isLinkedClone {
		l.set(moved, "clone", "full")
		l.mustSucceed(l.recreate(moved))
	}
	l.migrateBeside(moved, other)
	l.goDownWith(other.host)
	l.offerUpdates(offers{other.host: "kernel"})

	command := l.pick("hosts reboot ", "update ") + other.host
	plan := l.ask("%s --dry-run", command)
	booted := l.watchBoots()
	mostDown := l.watchServers()
	a := l.do("%s", command)
	lost := mostDown() > 1 || slices.Contains(booted(), other.host)
	l.quorumMayEnd = lost
	l.t.Logf("hlctl %s: exit %d; etcd lost its quorum: %t", command, a.exit, lost)

	announced := plan.exit == 2 && strings.Contains(inOneLine(plan.stdout), ", etcd has no quorum")
	if lost && !announced {
		l.t.Errorf("etcd has lost its quorum, and the plan did not say so:\n%s\n%s", plan, a)
	}
	if !strings.Contains(plan.stdout, moved) {
		l.t.Errorf("the plan does not name %s:\n%s", moved, plan)
	}

	l.mustInjectFault("updates %s off", other.host)
	l.migrateBeside(moved, home)
}

// migrateBeside moves a running guest by hand to the host and the storage of a VM. It waits for the guest's snippet to follow.
func (l *life) migrateBeside(guest string, to conf) {
	storage := systemStorage.FindStringSubmatch(to.text)[1]
	l.mustSay(l.qmOn(l.confOf(guest), "migrate", to.host, "--online", "--with-local-disks", "--targetstorage", storage), 0)
	l.eventually("the snippet of "+guest+" is on "+to.host, func() (bool, string) {
		r := run(l.t, "hl-lab", "qm", "--dir", l.dir, to.host, "cloudinit", "update", l.confOf(guest).vmid)
		time.Sleep(readingTime)
		return r.exit == 0 && l.isIdle(), r.String()
	})
}

// serveStorage wants a NAS to go down under a running VM only if the plan names the storage.
func (l *life) serveStorage() {
	nas := l.names[4]
	l.mustSucceed(l.do("guests restart %s", nas)) // a renamed guest learns its name
	host := l.confOf(nas).host
	user := conf{host: "pve2", vmid: fmt.Sprint(700 + l.nextNumber())}
	storage := l.newName("tank")
	unshare := l.shareFrom(nas, storage)

	l.mustSay(l.qmOn(user, "create", "--name", "user-of-nas", "--memory", "256", "--scsi0", storage+":1"), 0)
	l.mustSay(l.qmOn(user, "start"), 0)
	l.goDownWith(host)
	all := offers{nas: "kernel"}
	l.offerUpdates(all)

	commands := []string{"update", "update " + nas, "guests restart " + nas, "hosts reboot " + host, "hosts reboot " + host + " --despite " + storage}
	for _, command := range l.pickDistinct(commands, 2) {
		plan := l.ask("%s --dry-run", command)
		booted := l.watchBoots()
		a := l.do("%s", command)
		lost := slices.Contains(booted(), nas) || a.hasBegunStep("stop", nas)
		l.t.Logf("hlctl %s: exit %d; the NAS went down: %t", command, a.exit, lost)
		if lost && !strings.Contains(plan.stdout, storage) {
			l.t.Errorf("storage %s has disappeared, and the plan did not say so:\n%s\n%s", storage, plan, a)
		}
	}

	l.mustSay(l.qmOn(user, "stop"), 0)
	l.mustSay(l.qmOn(user, "destroy"), 0)
	unshare()
	l.finishUpdate(all, "update")
}

// shareFrom gives all hosts an NFS storage whose server is a guest, until the returned function is called.
func (l *life) shareFrom(guest, storage string) (unshare func()) {
	address := strings.Fields(l.mustSay(l.ask("guests ip %s", guest), 0).stdout)[0]
	l.note("# %s serves the NFS storage %s", address, storage)
	for _, host := range pveNames(4) {
		if err := os.MkdirAll(l.host(host, "mnt/pve", storage, "images"), 0o755); err != nil {
			l.t.Fatal(err)
		}
	}
	const config = "pmxcfs/storage.cfg"
	before := l.read(config)
	write := func(text string) {
		if err := node.ReplaceFile(l.path(config), []byte(text), 0o640); err != nil {
			l.t.Fatal(err)
		}
	}
	write(before + fmt.Sprintf("\nnfs: %[1]s\n\tserver %[2]s\n\texport /tank\n\tpath /mnt/pve/%[1]s\n\tcontent images\n", storage, address))
	return func() { write(before) }
}

// backUpDuringUpdate wants a host not to reboot during a backup job, and its guests to run when the command ends.
func (l *life) backUpDuringUpdate() {
	host := l.confOf(l.anyServer()).host
	all := offers{host: "kernel"}
	l.offerUpdates(all)
	l.goDownWith(host)

	trigger := l.pick("host_install/", "drain/", "stop/")
	begin := sync.OnceValue(func() func() { return l.beginBackupJob(host) })
	l.onStep = func(e eventDoc) {
		if strings.HasPrefix(e.Step, trigger) {
			begin()
		}
	}
	booted := l.watchBoots()
	a := l.do("update %s", host)
	l.onStep = nil
	a.wantExit(l.t, 3)
	if got := booted(); slices.Contains(got, host) {
		l.t.Errorf("booted machines = %v, want no %v\n%v", got, host, a)
	}
	expect.Contains(l.t, a.allText(), "a backup that is running")
	for _, guest := range l.guestsOn(host) {
		l.mustSay(l.qmOn(l.confOf(guest), "status"), 0, "running")
	}

	end := begin()
	end()
	l.finishUpdate(all, "update "+host)
}

// beginBackupJob runs a vzdump task on a host until the returned function is called. The test's process is its worker.
func (l *life) beginBackupJob(host string) (end func()) {
	l.note("# a backup job begins on %s", host)
	worker := l.host(host, "proc", strconv.Itoa(os.Getpid()))
	h, err := pve.Open(l.path("hosts", host))
	if err == nil {
		err = os.Symlink(fmt.Sprint("/proc/", os.Getpid()), worker)
	}
	if err != nil {
		l.t.Error(err)
		return func() {}
	}

	done := make(chan struct{})
	result := make(chan error, 1)
	go func() {
		result <- h.DaemonCall().RunAsTask("vzdump", "", func(*node.Call) error {
			<-done
			return nil
		})
	}()
	return func() {
		close(done)
		if err := <-result; err != nil {
			l.t.Errorf("the backup job has failed: %v", err)
		}
		l.remove(worker)
	}
}
