//go:build e2e

package e2e

import (
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

var (
	//go:embed testdata/publish-debs.sh
	publishDebs string
	//go:embed testdata/publish-rpms.sh
	publishRPMs string
)

// unameScript stands in for uname: a container has the kernel of the machine that it runs on.
const unameScript = `#!/bin/sh
[ "$1" = -r ] || exec /bin/uname "$@"
[ -e /run/kernel ] || ls /boot | sed -n 's/^vmlinuz-//p' | sort -V | tail -n 1 >/run/kernel
cat /run/kernel
`

// builtModule leaves what DKMS leaves when it has installed the module demo for the kernel $1.
const builtModule = `cd /var/lib/dkms/demo && mkdir -p 1/$1/x86_64/module /lib/modules/$1/updates/dkms &&
touch 1/$1/x86_64/module/demo.ko /lib/modules/$1/updates/dkms/demo.ko && ln -s 1/$1/x86_64 kernel-$1-x86_64`

func (m *machine) publishDebs(name, packages string) {
	m.s.t.Helper()
	m.mustRunAsRoot("sh -eus "+name+" "+repositories+" "+packages, publishDebs)
}

func (m *machine) mustPrint(command, want string) {
	m.s.t.Helper()
	if got := m.mustRunAsRoot(command); got != want {
		m.s.t.Errorf("%s prints %q, want %q", command, got, want)
	}
}

func (m *machine) awaitTrue(command string) {
	m.s.t.Helper()
	m.s.eventually(command, func() (bool, string) {
		out, ok := m.try(command)
		return ok, out
	})
}

func (a realAgent) hostPackages() *homelabv1.Packages {
	a.s.t.Helper()
	return a.inspect(&agentv1.InspectRequest{Host: true, HostPackages: true, Refresh: true}).GetHost().GetPackages()
}

func (a realAgent) installOnHost(confirmed *homelabv1.Packages, onProgress func(string)) stepResult {
	a.s.t.Helper()
	return a.run(&homelabv1.Step{Action: homelabv1.Action_ACTION_HOST_INSTALL, Packages: confirmed}, nil, onProgress)
}

func (a realAgent) reboot() stepResult {
	a.s.t.Helper()
	return a.run(&homelabv1.Step{Action: homelabv1.Action_ACTION_REBOOT, BootId: a.mustRunAsRoot("cat /proc/sys/kernel/random/boot_id")}, nil, nil)
}

func mustNeedAPerson(t *testing.T, p *homelabv1.Packages, reason string) {
	t.Helper()
	got := p.GetKnown().GetReason()
	if !fact.IsNo(p.GetKnown()) {
		t.Errorf("known = %v, want no", p.GetKnown())
	}
	if !strings.HasPrefix(got, reason) {
		t.Errorf("reason = %q, want it to begin with %q", got, reason)
	}
	if strings.Contains(got, "secret") {
		t.Errorf("reason = %q, want it not to contain %q", got, "secret")
	}
}

// The agent's steps on a machine with real systemd, apt, dpkg and DKMS, in the order of a host's life.
func TestUpdateOfAHostWithRealApt(t *testing.T) {
	runInParallel(t)
	m := newSiteForUpdates(t, 1).machines[0]
	m.serveRepositories()
	m.mustRunAsRoot("cat >/usr/local/bin/uname && chmod 755 /usr/local/bin/uname", unameScript)
	m.publishDebs("first", "app=1 old-tool=1 slow=1 broken=1 pve-manager=8.4.1 proxmox-kernel=6.8.12-9 proxmox-kernel-6.8.12-9-pve=1")
	m.mustRunAsRoot("echo 6.8.12-9-pve >/run/kernel && apt-get update && apt-get install -y app old-tool slow broken pve-manager proxmox-kernel && echo mine >/etc/app.conf")

	a := m.startAgent()
	a.awaitObserved("its packages", func(o *homelabv1.Observation) bool { return fact.IsYes(o.GetPackages().GetKnown()) })

	for _, part := range []struct {
		name string
		test func(realAgent)
	}{
		{"a repository that fails is named", realAgent.namesRepositories},
		{"a changed conffile is kept", realAgent.keepsConffile},
		{"a removal and a new release are refused", realAgent.refusesWhatWasNotNamed},
		{"dpkg outlives a killed agent", realAgent.attachesAfterAKill},
		{"an interrupted dpkg and a failed one are finished", realAgent.finishesDpkg},
		{"it reboots only into a kernel with its modules", realAgent.rebootsWithModules},
		{"an older series, a pin and dbus reboot nothing", realAgent.staysOn},
		{"old kernels go", realAgent.removesKernels},
		{"a module that does not build has ways out", realAgent.getsPastAFailedBuild},
		{"Proxmox needs its repository, and stays", realAgent.keepsProxmox},
		{"a killed dpkg is followed by new updates", realAgent.updatesAfterAKill},
	} {
		if !t.Run(part.name, func(t *testing.T) { part.test(a.in(t)) }) {
			t.FailNow() // each needs what those before have left
		}
	}
}

func (a realAgent) namesRepositories() {
	const list = "/etc/apt/sources.list.d/more.list"
	p := a.hostPackages()
	if !fact.IsYes(p.GetKnown()) {
		a.s.t.Errorf("known = %v, want yes", p.GetKnown())
	}
	expect.Equal(a.s.t, "Updates", p.GetUpdates(), 0)
	expect.Equal(a.s.t, "RebootNeeded", p.GetRebootNeeded(), "")

	const fetches = "stat -c %y /var/lib/apt/lists/partial"
	before := a.mustRunAsRoot(fetches)
	a.hostPackages()
	a.mustPrint(fetches, before)

	// The repository's server is the proxy for this name.
	a.mustRunAsRoot(`echo 'Acquire::http::Proxy::enterprise.proxmox.com "` + repositories + `"; Acquire::Retries "0";' >/etc/apt/apt.conf.d/test`)
	a.mustRunAsRoot("echo 'deb http://enterprise.proxmox.com/paid/pve bookworm pve-enterprise' >" + list)
	mustNeedAPerson(a.s.t, a.hostPackages(), "repository http://enterprise.proxmox.com/paid/pve fails: 401 Unauthorized; it needs a subscription")
	a.mustRunAsRoot("echo 'deb http://me:secret@127.0.0.1:1/debian bookworm main' >" + list)
	mustNeedAPerson(a.s.t, a.hostPackages(), "repository http://127.0.0.1:1/debian fails: Could not connect")
	a.mustRunAsRoot("rm " + list)
}

func (a realAgent) keepsConffile() {
	t := a.s.t
	a.publishDebs("conffile", "app=2 pve-manager=8.4.2")
	// Another program holds the lock of the lists for a while.
	a.mustRunAsRoot(`systemd-run -q perl -MFcntl -e 'open F, ">", "/var/lib/apt/lists/lock"; $l = pack "s s x4 q q i x4", F_WRLCK; fcntl F, F_SETLKW, $l; sleep 4' && sleep 1`)
	p := a.hostPackages()
	if !fact.IsYes(p.GetKnown()) {
		t.Fatalf("known = %v, want yes", p.GetKnown())
	}
	if want := []string{"app", "pve-manager"}; !slices.Equal(p.GetNames(), want) {
		t.Fatalf("Names = %v, want %v", p.GetNames(), want)
	}
	if p.GetNewRelease() != "" {
		t.Fatalf("NewRelease = %q, want none", p.GetNewRelease())
	}

	download := &homelabv1.Step{Action: homelabv1.Action_ACTION_HOST_DOWNLOAD, Packages: p}
	a.run(download, nil, nil).mustSay(t, 1, "downloaded 2 updates")
	a.run(download, nil, nil).mustSay(t, 0, "nothing is left to download")

	r := a.installOnHost(p, nil)
	r.mustSay(t, 1, "installed 2 updates")
	if !strings.HasSuffix(r.warnings, ": /etc/app.conf.dpkg-dist") {
		t.Error("the new conffile is not named")
	}
	a.mustPrint("cat /etc/app.conf /etc/app.conf.dpkg-dist", "mine\nsetting = 2")
	a.installOnHost(p, nil).mustSay(t, 0, "no updates are available")
}

func (a realAgent) refusesWhatWasNotNamed() {
	t := a.s.t
	a.publishDebs("release", "pve-manager=9.0.3")
	a.installOnHost(a.hostPackages(), nil).mustBeRefused(t, "new major release (pve-manager 8.4.2 -> 9.0.3)")

	// As Proxmox's daily timer does.
	a.publishDebs("removal", "app=3")
	a.mustRunAsRoot("apt-get update")
	p := a.awaitObserved("the removal", func(o *homelabv1.Observation) bool { return len(o.GetPackages().GetRemovals()) > 0 }).GetPackages()
	a.installOnHost(&homelabv1.Packages{}, nil).mustBeRefused(t, "would remove old-tool")
	a.mustPrint("dpkg-query -W app old-tool", "app\t2\nold-tool\t1")
	a.installOnHost(p, nil).mustSay(t, 1, "installed 1 update, and removed old-tool")
}

func (a realAgent) attachesAfterAKill() {
	t := a.s.t
	a.publishDebs("slow", "slow=2")
	p := a.hostPackages()
	kill := sync.OnceFunc(func() {
		a.awaitTrue("test -e /run/slow")
		a.mustRunAsRoot("systemctl kill --signal=KILL hl-agent")
		a.awaitUnit("hl-agent", "ActiveState=active", "NRestarts=1")
	})
	r := a.installOnHost(p, func(string) { kill() })
	if r.err == nil {
		t.Fatal("the step has ended before the agent was killed")
	}
	a.awaitObserved("the unfinished installation", func(o *homelabv1.Observation) bool { return o.GetPackages().GetUnfinished() })
	a.reboot().mustBeRefused(t, "a package installation on the host is unfinished")
	a.installOnHost(p, func(string) { a.mustRunAsRoot("touch /run/go-on") }).mustSay(t, 0, "installed 1 update")
	a.mustPrint("cat /run/slow; rm /run/slow /run/go-on", "began")
}

func (a realAgent) finishesDpkg() {
	t := a.s.t
	a.publishDebs("slower", "slow=3")
	r := a.installOnHost(a.hostPackages(), func(string) {
		a.awaitTrue("test -e /run/slow")
		a.try("systemctl kill --signal=KILL hl-update") // the next time, it is gone
	})
	p := a.hostPackages()
	if r.err == nil {
		t.Fatal("got no error, want one")
	}
	if got, want := r.err.Error(), "the package manager was interrupted on pve1"; !strings.HasPrefix(got, want) {
		t.Fatalf("error = %q, want it to begin with %q", got, want)
	}
	if !p.GetUnfinished() {
		t.Fatal("Unfinished = false, want true")
	}
	a.mustRunAsRoot("touch /run/go-on")
	a.installOnHost(p, nil).mustSay(t, 1, "finished an interrupted installation")

	a.publishDebs("broken", "broken=2")
	if r := a.installOnHost(a.hostPackages(), nil); r.err == nil || !strings.HasPrefix(r.err.Error(), "dpkg cannot install broken\nsee /var/log/hl-update.log on pve1") {
		t.Fatalf("error = %v, want it to name the package that fails", r.err)
	}
	a.mustRunAsRoot("touch /run/mended")
	a.installOnHost(a.hostPackages(), nil).mustSay(t, 1, "finished an interrupted installation")

	// An interruption can also leave a package without its dependency.
	a.publishDebs("half", "dependent=1 dependency=1")
	a.mustRunAsRoot("dpkg --unpack " + labOnMachine + "/repositories/half/dependent_1.deb")
	a.installOnHost(a.hostPackages(), nil).mustSay(t, 1, "installed 1 update")
	a.mustPrint("dpkg --audit", "")
}

func (a realAgent) rebootsWithModules() {
	const old, next = "6.8.12-9-pve", "6.8.12-10-pve"
	t := a.s.t
	a.mustRunAsRoot("mkdir -p /usr/src/demo-1 && cat >/usr/src/demo-1/dkms.conf && dkms add demo/1 && set "+old+" && "+builtModule,
		"PACKAGE_NAME=demo\nPACKAGE_VERSION=1\nBUILT_MODULE_NAME[0]=demo\nDEST_MODULE_LOCATION[0]=/updates/dkms\nAUTOINSTALL=yes\n")
	a.publishDebs("kernel", "proxmox-kernel=6.8.12-10 proxmox-kernel-"+next+"=1")
	p := a.hostPackages()
	r := a.installOnHost(p, nil)
	if p.GetKernel() != next {
		t.Fatalf("Kernel = %v, want %v\n%s", p.GetKernel(), next, a.mustRunAsRoot("dkms status"))
	}
	if r.err == nil {
		t.Fatalf("got no error, want one\n%s", a.mustRunAsRoot("dkms status"))
	}
	if got, want := r.err.Error(), "DKMS has not built demo for it"; !strings.Contains(got, want) {
		t.Fatalf("error = %q, want it to contain %q\n%s", got, want, a.mustRunAsRoot("dkms status"))
	}
	a.reboot().mustBeRefused(t, "do not reboot this host")

	a.mustRunAsRoot("echo " + old + " >/etc/kernel/proxmox-boot-pin")
	a.installOnHost(p, nil).mustSay(t, 0, "no updates are available")
	a.mustRunAsRoot("rm /etc/kernel/proxmox-boot-pin && set " + next + " && " + builtModule)
	a.installOnHost(p, nil).mustSay(t, 0, "no updates are available; reboot required: kernel "+next+" is installed, but "+old+" is running")

	a.mustRunAsRoot("systemd-run -q -u burner systemd-inhibit --what=shutdown --who='The burner' --why='It burns a disc' sleep infinity")
	a.awaitTrue("systemd-inhibit --list | grep burner")
	a.reboot().mustBeRefused(t, "The burner is blocking the shutdown")
	a.mustRunAsRoot("systemctl stop burner")

	step := &homelabv1.Step{Action: homelabv1.Action_ACTION_REBOOT, BootId: a.mustRunAsRoot("cat /proc/sys/kernel/random/boot_id")}
	a.run(step, nil, nil).mustSay(t, 1, "started the reboot")
	o := a.awaitObserved("another boot", func(o *homelabv1.Observation) bool {
		return o.GetBootId() != step.GetBootId() && o.GetPackages() != nil
	})
	after := o.GetPackages()
	expect.Equal(t, "after.RebootNeeded", after.GetRebootNeeded(), "")
	expect.Equal(t, "after.OldKernel", after.GetOldKernel(), "")
	a.run(step, nil, nil).mustSay(t, 0, "the host has already rebooted")
}

// itselfAsGuest returns a guest whose VM is empty, and whose address is that of the machine. So the agent reaches a real sshd.
func (a realAgent) itselfAsGuest() *homelabv1.GuestWant {
	id := &homelabv1.Identity{
		Fleet: "homelab", Guest: "rocky", Generation: 1, Vmid: 300, Uuid: "11111111-2222-4333-8444-000000000001", Mark: "hl1:homelab:rocky:1:00112233445566778899aabbccddeeff",
	}
	a.mustRunAsRoot("qm create 300 --name rocky --memory 64 --smbios1 uuid=" + id.GetUuid() + " --description " + id.GetMark() + " && qm start 300")
	a.mustRunAsRoot("ssh-keygen -y -f /var/lib/hl-agent/ssh_key >>/root/.ssh/authorized_keys")
	return &homelabv1.GuestWant{
		Identity: id, User: "root", NodeName: a.name, HostKeys: []string{a.mustRunAsRoot("cut -d' ' -f-2 /etc/ssh/ssh_host_ed25519_key.pub")},
		Hardware: &homelabv1.Hardware{Nics: []*homelabv1.Nic{{Address: a.address + "/24"}}},
	}
}

func TestUpdateOfAGuestWithRealDnf(t *testing.T) {
	runInParallel(t)
	m := newSiteForUpdates(t, 1).machines[0]
	m.serveRepositories()
	// Debian's plugin local would add a repository that does not exist.
	m.mustRunAsRoot("rm /usr/bin/apt-get && cd /etc/dnf && echo '[main]' | tee dnf.conf >plugins/local.conf && echo installonly_limit=2 >>dnf.conf && echo enabled=0 >>plugins/local.conf")
	m.mustRunAsRoot("sh -eus first "+repositories+" app=1 old-tool=1 slow=1 linux-firmware=1 rocky-release=9.5 kernel-core=5.14.1 kernel-core=5.14.2", publishRPMs)
	m.mustRunAsRoot("rpm -i " + labOnMachine + "/repositories/first/noarch/*.rpm && echo mine >/etc/app.conf")

	a := m.startAgent()
	want := a.itselfAsGuest()

	// Only the guest's proxy leads to this port.
	const behindProxy, successor = "http://127.0.0.1:1", "a-successor-whose-name-is-too-long-for-the-columns-of-dnf"
	m.mustRunAsRoot("sh -eus second "+behindProxy+" app=2 slow=2 linux-firmware=2 rocky-release=9.6 kernel-core=5.14.10 "+successor+"=1", publishRPMs)
	inspect := func(refresh bool) *homelabv1.Packages {
		return a.inspect(&agentv1.InspectRequest{Guests: []*homelabv1.GuestWant{want}, Refresh: refresh}).GetGuests()["rocky"]
	}

	p := inspect(false)
	if !fact.IsUnknown(p.GetKnown()) {
		t.Errorf("known = %v, want unknown without lists", p.GetKnown())
	}
	expect.Equal(t, "Manager", p.GetManager(), "dnf")
	mustNeedAPerson(t, inspect(true), "repository test fails: Curl error (7)")

	want.Proxy = []string{"http_proxy=" + repositories}
	p = inspect(true)
	if !proto.Equal(p, &homelabv1.Packages{
		Versions: p.GetVersions(), RunningKernel: p.GetRunningKernel(),
		Known: fact.Yes(""), Manager: "dnf", Updates: 6, Names: []string{successor, "app", "kernel-core", "linux-firmware", "rocky-release", "slow"},
		Kernel: "5.14.10-1.noarch", Removals: []string{"old-tool"}, RebootNeeded: p.GetRebootNeeded(), At: p.GetAt(),
	}) {
		t.Fatal("these are not the updates of the repository")
	}

	install := &homelabv1.Step{Action: homelabv1.Action_ACTION_INSTALL}
	a.run(install, want, nil).mustBeRefused(t, "would remove old-tool")
	a.run(&homelabv1.Step{Action: homelabv1.Action_ACTION_DOWNLOAD, Packages: p}, want, nil).mustSay(t, 1, "downloaded 6 updates")

	// The installation needs no repository, and outlives the agent's connection.
	m.mustRunAsRoot("rm -r " + labOnMachine + "/repositories/second")
	install.Packages = p
	var progress []string
	r := a.run(install, want, func(text string) {
		progress = append(progress, text)
		if len(progress) == 2 {
			m.mustRunAsRoot(`systemd-run -q sh -c 'sleep 1; systemctl kill --signal=KILL "session-*" ssh; systemctl restart ssh; touch /run/go-on'`)
		}
	})

	r.mustSay(t, 1, "installed 6 updates, and removed old-tool; reboot required: an update of linux-firmware takes effect at the next boot")
	if want := ": /etc/app.conf.rpmnew"; !strings.HasSuffix(r.warnings, want) {
		t.Errorf("warnings = %q, want it to end with %q", r.warnings, want)
	}
	if want := "waiting for the machine to respond again"; !slices.Contains(progress, want) {
		t.Errorf("progress = %v, want %v among them", progress, want)
	}
	m.mustPrint("cat /etc/app.conf; rpm -q kernel-core | sort -V", "mine\nkernel-core-5.14.2-1.noarch\nkernel-core-5.14.10-1.noarch")

	m.mustRunAsRoot("sh -eus third "+repositories+" rocky-release=10.0", publishRPMs)
	install.Packages = inspect(true)
	a.run(install, want, nil).mustBeRefused(t, "new major release (rocky-release 9.6 -> 10.0-1)")

	// An interruption leaves the new version beside the old one.
	m.mustRunAsRoot("sh -eus fourth "+repositories+" linux-firmware=3", publishRPMs)
	m.mustRunAsRoot("rpm -i --force " + labOnMachine + "/repositories/fourth/noarch/*.rpm")
	mustNeedAPerson(t, inspect(true), "dnf was interrupted, and has left duplicates such as linux-firmware-2")
	m.mustRunAsRoot("dnf -y remove --duplicates")
	p = inspect(false)
	if !fact.IsYes(p.GetKnown()) {
		t.Errorf("known = %v, want yes after the advised repair", p.GetKnown())
	}
	if p.GetUnfinished() {
		t.Error("Unfinished = true, want false")
	}
}

const corosyncConf = `totem {
	version: 2
	cluster_name: lab
	crypto_cipher: none
	crypto_hash: none
}
system {
	sched_rr: no
	move_to_root_cgroup: no
	allow_knet_handle_fallback: yes
}
quorum {
	provider: corosync_votequorum
	%s
}
nodelist {
	node {
		nodeid: 1
		ring0_addr: ` + siteNet + `.1
	}
	node {
		nodeid: 2
		ring0_addr: ` + siteNet + `.2
	}
}
`

func TestRebootCountsTheVotesOfRealCorosync(t *testing.T) {
	runInParallel(t)
	s := newSiteForUpdates(t, 2)
	a := s.machines[0].startAgent()
	other := s.machines[1]

	awaitVotes := func(total, needed, qdevice int32) {
		t.Helper()
		want := &homelabv1.Votes{Known: fact.Yes(""), Own: 1, Total: total, Needed: needed, Qdevice: qdevice}
		s.eventually(want.String(), func() (bool, string) {
			resp, err := a.client.Inspect(t.Context(), &agentv1.InspectRequest{Host: true})
			return proto.Equal(resp.GetHost().GetVotes(), want), fmt.Sprint(resp, err)
		})
		out, _ := a.try("corosync-quorumtool -s")
		t.Log(out)
	}
	start := func(m *machine, quorum string) {
		t.Helper()
		m.mustRunAsRoot("cat >/etc/corosync/corosync.conf && systemctl restart corosync", fmt.Sprintf(corosyncConf, quorum))
	}

	a.mustRunAsRoot("printf 'vm: 100\\n\\tstate started\\n' >/etc/pve/ha/resources.cfg")
	const why = "it is not known whether the other hosts keep their quorum"
	unknown := a.reboot()
	if !errors.Is(unknown.err, errdefs.ErrUnavailable) {
		t.Fatalf("error = %v, want %v", unknown.err, errdefs.ErrUnavailable)
	}
	if unknown.changes > 0 {
		t.Fatalf("unknown.changes = %v, want 0", unknown.changes)
	}
	if got := unknown.err.Error(); !strings.Contains(got, why) {
		t.Fatalf("unknown.error = %q, want it to contain %q", got, why)
	}

	start(a.machine, "")
	awaitVotes(1, 2, 0)
	start(other, "")
	awaitVotes(2, 2, 0)
	a.reboot().mustBeRefused(t, "the other hosts have 1 of the 2 votes that a quorum needs")

	restartBoth := func(quorum string) {
		other.mustRunAsRoot("systemctl stop corosync")
		start(a.machine, quorum)
		start(other, quorum)
	}
	restartBoth("two_node: 1")
	awaitVotes(2, 1, 0)

	restartBoth("device {\nmodel: net\nvotes: 1\nnet {\ntls: off\nalgorithm: ffsplit\nhost: " + other.address + "\n}\n}")
	other.mustRunAsRoot("systemd-run -q corosync-qnetd -f -s off && systemctl start corosync-qdevice")
	a.mustRunAsRoot("systemctl start corosync-qdevice")
	awaitVotes(3, 2, 1)
	a.reboot().mustSay(t, 1, "started the reboot")
}
