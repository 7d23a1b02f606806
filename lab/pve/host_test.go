package pve

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

// createArgs is one qm create as an agent makes it.
var createArgs = []string{"qm", "create", "201", "--name", "k3s-1", "--memory", "1024", "--cores", "2", "--scsihw", "virtio-scsi-single",
	"--scsi0", "local:0,import-from=/root/img.raw,discard=on,backup=0", "--ide2", "local:cloudinit", "--net0", "virtio=BC:24:11:00:00:01,bridge=vmbr0",
	"--ipconfig0", "ip=127.9.9.101/24,gw=127.9.9.1", "--nameserver", "127.9.9.1", "--cicustom", "user=local:snippets/u.yaml", "--agent", "1",
	"--onboot", "1", "--description", "hl1:fleet:k3s-1:1:abcd", "--tags", "k3s;homelab", "--smbios1", "uuid=11111111-2222-4333-8444-555555555555",
	"--serial0", "socket", "--vga", "serial0", "--cpu", "host", "--ostype", "l26", "--startup", "order=3,up=60", "--balloon", "0"}

func madeByAgent(t *testing.T, change ...func(*node.Config)) *world {
	w := newWorld(t, change...)
	w.image("/root/img.raw", 64<<20)
	w.write("/var/lib/vz/snippets/u.yaml", "#cloud-config\nhostname: k3s-1\n")
	w.mustRun(createArgs...)
	return w
}

func TestCreatedGuestStartsAndIsDestroyedWithoutLeftovers(t *testing.T) {
	w := madeByAgent(t)
	volume := w.Path("/var/lib/vz/images/201/vm-201-disk-0.raw")
	w.wantGuestOn(volume)
	want := "#hl1%3Afleet%3Ak3s-1%3A1%3Aabcd\nagent: 1\nballoon: 0\nboot: order=scsi0;ide2;net0\ncicustom: user=local:snippets/u.yaml\n"
	if got := w.conf("201"); !strings.HasPrefix(got, want) {
		t.Errorf("configuration = %q, want the prefix %q", got, want)
	}
	w.wantContains(w.conf("201"), "scsi0: local:201/vm-201-disk-0.raw,backup=0,discard=on,size=64M\n")

	w.mustRun("qm", "disk", "resize", "201", "scsi0", "1G")
	w.mustRun("qm", "start", "201")
	ci, err := disk.ReadCloudInit(w.Path("/var/lib/vz/images/201/vm-201-cloudinit.qcow2"))
	w.check(err)
	w.wantText("user-data", ci.UserData, "#cloud-config\nhostname: k3s-1\n")
	w.wantContains(ci.NetworkConfig, "address: '127.9.9.101'")
	if len(ci.InstanceID) != 40 {
		t.Errorf("instance ID = %q, want 40 characters", ci.InstanceID)
	}
	if !w.exists("/sys/class/net/vmbr0/brif/tap201i0") {
		t.Error("no tap on the bridge")
	}

	if err := os.MkdirAll(filepath.Join(disk.Tree(volume), "etc"), 0o755); err != nil {
		t.Fatal(err)
	}
	w.mustRun("qm", "stop", "201")
	w.mustRun("qm", "destroy", "201")
	for _, gone := range []string{"var/lib/vz/images/201", "run/qemu-server/201.pid", "sys/class/net/tap201i0", "etc/pve/qemu-server/201.conf"} {
		if w.exists(gone) {
			t.Errorf("%s is still there", gone)
		}
	}
}

func TestKVMIsStartedInASessionOfItsOwn(t *testing.T) {
	w := madeByAgent(t)
	w.mustRun("qm", "start", "201")
	pid := w.RunningPID("201")
	if pid == 0 {
		t.Fatal("not running")
	}
	if sid, err := sessionOf(pid); err != nil || sid != pid {
		t.Errorf("session = %d, %v, want %d", sid, err, pid)
	}

	env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
	w.check(err)
	if strings.Count(string(env), "=") != 1 {
		t.Errorf("environment = %q, want one variable", env)
	}
}

func sessionOf(pid int) (int, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	_, after, _ := strings.Cut(string(data), ") ")
	var state string
	var ppid, pgrp, sid int
	_, err = fmt.Sscan(after, &state, &ppid, &pgrp, &sid)
	return sid, err
}

func TestCallsAreLoggedWithoutSecrets(t *testing.T) {
	w := newWorld(t)
	w.mustRun("qm", "create", "101", "--cipassword", "hunter2")
	w.mustRun("qm", "set", "101", "--cipassword=hunter2")
	w.try("qm", "frobnicate")

	data, err := os.ReadFile(filepath.Join(w.dir, "calls.jsonl"))
	w.check(err)
	w.wantLacks(string(data), "hunter2")

	lines := strings.Split(strings.TrimSpace(string(data)), "\n")
	var last struct {
		Host string
		Argv []string
		Exit int
	}
	w.check(json.Unmarshal([]byte(lines[2]), &last))
	w.wantText("host of the last call", last.Host, "pve1")
	w.wantText("verb of the last call", last.Argv[1], "frobnicate")
	if last.Exit != 255 {
		t.Errorf("exit code of the last call = %d, want 255", last.Exit)
	}
}

func TestRealCostTakesTheMeasuredTime(t *testing.T) {
	w := newWorld(t, func(c *node.Config) { c.QMCost = "real" })
	begin := w.Now()
	w.mustRun("qm", "list")
	if took := w.Now().Sub(begin); took != 705*time.Millisecond {
		t.Errorf("qm list took %v, want 705ms", took)
	}

	begin = w.Now()
	w.mustRun("qm", "create", "101")
	if took := w.Now().Sub(begin); took != 813*time.Millisecond {
		t.Errorf("qm create took %v, want 813ms", took)
	}

	data, err := os.ReadFile(filepath.Join(w.dir, "waits.jsonl"))
	w.check(err)
	if got := strings.Count(string(data), "cost of qm"); got != 4 {
		t.Errorf("%d waits for qm, want 4:\n%s", got, data)
	}
}

func TestUnsimulatedCommandsFail(t *testing.T) {
	w := newWorld(t)
	for _, argv := range [][]string{
		{"qm", "importovf", "100", "x", "local"}, {"pvesh", "get", "/access/users"}, {"pvesm", "scan", "zfs"}, {"pveversion", "--verbose"},
		{"qm", "create", "100", "--live-restore", "1"},
	} {
		w.wantFailure("the lab does not simulate", argv...)
	}
}

func TestBlockStoragesNameVolumesWithoutExtension(t *testing.T) {
	w := madeByAgent(t, func(c *node.Config) {
		c.Storages = append(c.Storages,
			node.StorageConfig{Name: "local-zfs", Type: "zfspool", Pool: "rpool/data", TotalBytes: 100 << 30},
			node.StorageConfig{Name: "local-lvm", Type: "lvmthin", VG: "pve", ThinPool: "data", TotalBytes: 100 << 30})
	})

	for i, st := range []string{"local-zfs", "local-lvm"} {
		id := fmt.Sprint(301 + i)
		w.mustRun("qm", "create", id, "--bios", "ovmf", "--scsi0", st+":0,import-from=/root/img.raw", "--ide2", st+":cloudinit",
			"--efidisk0", st+":1,efitype=4m,pre-enrolled-keys=0")
		want := []string{"scsi0: " + st + ":vm-" + id + "-disk-0,size=64M", "ide2: " + st + ":vm-" + id + "-cloudinit,media=cdrom",
			"efidisk0: " + st + ":vm-" + id + "-disk-1,efitype=4m,pre-enrolled-keys=0,size=" + []string{"1M", "4M"}[i]}
		for _, line := range want {
			if !strings.Contains(w.conf(id), line+"\n") {
				t.Errorf("no %q in\n%s", line, w.conf(id))
			}
		}

		w.mustRun("qm", "disk", "resize", id, "scsi0", "+1G")
		w.mustRun("qm", "start", id)
		w.mustRun("qm", "stop", id)
		path := strings.TrimSpace(w.mustRun("pvesm", "path", st+":vm-"+id+"-disk-0"))
		w.wantText("path", path, []string{"/dev/zvol/rpool/data/", "/dev/pve/"}[i]+"vm-"+id+"-disk-0")
		w.wantExists(path, true)

		w.mustRun("qm", "create", "40"+fmt.Sprint(i), "--name", "holder")
		w.mustRun("qm", "disk", "move", id, "scsi0", "--target-vmid", "40"+fmt.Sprint(i), "--target-disk", "scsi1")
		w.mustRun("qm", "destroy", id)
		left := w.mustRun("pvesm", "list", st)
		w.wantLacks(left, "vm-"+id)
		w.wantContains(left, "vm-40"+fmt.Sprint(i)+"-disk-0")
	}
}

func TestFullStorageFailsACreateThatCleansUp(t *testing.T) {
	w := newWorld(t)
	w.write("/root/data.raw", strings.Repeat("data", 1<<18))
	if err := w.Update(func(c *node.Config) { c.Storages[0].ForeignBytes = c.Storages[0].TotalBytes }); err != nil {
		t.Fatal(err)
	}

	got := w.try("qm", "create", "101", "--scsi0", "local:0,import-from=/root/data.raw")
	w.wantExit(got, 255, "No space left on device")
	w.wantText("configuration", w.conf("101"), "")
	w.wantExists("var/lib/vz/images/101", false)
}

func TestVMIDsAreUniqueOverTheClusterAndContainers(t *testing.T) {
	w := newWorld(t, func(c *node.Config) { c.Cluster = "lab" })
	other := w.Config()
	other.Name = "pve2"
	other.NodeName = ""
	if err := NewHost(other); err != nil {
		t.Fatal(err)
	}
	w2 := openWorld(t, w.dir, "pve2")
	w2.mustRun("qm", "create", "201", "--name", "there")
	w.write("etc/pve/lxc/105.conf", "memory: 64\n")

	for id, where := range map[string]string{"201": "VM 201 already exists on node 'pve2'", "105": "CT 105 already exists on node 'pve1'"} {
		w.wantExit(w.try("qm", "create", id), 255, where)
	}

	data, _ := os.ReadFile(w.Path("etc/pve/.vmlist"))
	w.wantContains(string(data), `"105": { "node": "pve1", "type": "lxc"`, `"201": { "node": "pve2", "type": "qemu"`)

	if err := node.SetMembers(w.Pmxcfs(), map[string]bool{"pve2": false}, true); err != nil {
		t.Fatal(err)
	}
	data, _ = os.ReadFile(w.Path("etc/pve/.members"))
	var m struct {
		Nodename string
		Cluster  struct{ Quorate, Nodes int }
		Nodelist map[string]struct{ Online int }
	}
	w.check(json.Unmarshal(data, &m))
	w.wantText("nodename", m.Nodename, "pve1")
	if m.Cluster.Quorate != 1 {
		t.Errorf("quorate = %d, want 1", m.Cluster.Quorate)
	}
	for name, want := range map[string]int{"pve1": 1, "pve2": 0} {
		if got := m.Nodelist[name].Online; got != want {
			t.Errorf("%s: online = %d, want %d", name, got, want)
		}
	}
}

func TestRRDLines(t *testing.T) {
	for version, want := range map[string][]string{
		"9.2.11": {`^pve-node-9\.0/pve1:\d+::1795374091:[\d.]+:2:[\d.]+:[\d.]+:25769803776:\d+:0:0:270553174016:\d+:\d+:\d+:\d+(:[\d.]+){6}$`,
			`^pve-storage-9\.0/pve1/local:1795374091:270553174016:\d+$`,
			`^pve-vm-9\.0/101:0:a:stopped:0:1795374091:1:U:67108864:U:0:0(:U){11}$`,
			`^pve-vm-9\.0/201:\d+:k3s-1:running:0:1795374091:2:[\d.]+:1073741824:1073741824:67108864:0(:\d+){11}$`},
		"8.4.1": {`^pve2-node/pve1:\d+::1795374091:[\d.]+:2:[\d.]+:[\d.]+:25769803776:\d+:0:0:270553174016:\d+:\d+:\d+$`,
			`^pve2-storage/pve1/local:1795374091:270553174016:\d+$`,
			`^pve2\.3-vm/101:0:a:stopped:0:1795374091:1:U:67108864:U:0:0(:U){4}$`,
			`^pve2\.3-vm/201:\d+:k3s-1:running:0:1795374091:2:[\d.]+:1073741824:1073741824:67108864:0(:\d+){4}$`},
	} {
		w := madeByAgent(t, func(c *node.Config) { c.PVEVersion = version })
		w.mustRun("qm", "create", "101", "--name", "a", "--memory", "64")
		w.mustRun("qm", "start", "201")
		if err := w.WriteStat(time.Unix(1795374091, 0)); err != nil {
			t.Fatal(err)
		}

		data, _ := os.ReadFile(w.Path("etc/pve/.rrd"))
		for _, line := range want {
			if !regexp.MustCompile("(?m)" + line).Match(data) {
				t.Errorf("%s: no line %s in\n%s", version, line, data)
			}
		}

		w.mustRun("qm", "destroy", "101")
		_ = w.WriteStat(time.Unix(1795374101, 0))
		data, _ = os.ReadFile(w.Path("etc/pve/.rrd"))
		if !strings.Contains(string(data), "/101:0:a:") {
			t.Errorf("the line of the destroyed VM did not stay for a while")
		}

		_ = w.WriteStat(time.Unix(1795375000, 0))
		data, _ = os.ReadFile(w.Path("etc/pve/.rrd"))
		if strings.Contains(string(data), "/101:0:a:") {
			t.Errorf("the line of the destroyed VM stayed for good")
		}
	}
}

func TestVersionFileCounts(t *testing.T) {
	w := newWorld(t)
	read := func() (v struct {
		VMList  int `json:"vmlist"`
		Storage int `json:"storage.cfg"`
	}) {
		data, err := os.ReadFile(w.Path("etc/pve/.version"))
		if err == nil {
			err = json.Unmarshal(data, &v)
		}
		if err != nil {
			t.Fatal(err)
		}
		return v
	}

	before := read()
	w.mustRun("qm", "create", "101")
	w.mustRun("pvesm", "add", "dir", "second", "--path", "/mnt/second")
	after := read()
	if after.VMList <= before.VMList {
		t.Errorf("version of vmlist = %d, want more than %d", after.VMList, before.VMList)
	}
	if after.Storage <= before.Storage {
		t.Errorf("version of storage.cfg = %d, want more than %d", after.Storage, before.Storage)
	}
}

func TestLockFilesStay(t *testing.T) {
	w := newWorld(t)
	w.mustRun("qm", "create", "101", "--scsi0", "local:1")
	w.mustRun("qm", "destroy", "101")
	for _, f := range []string{"var/lock/qemu-server/lock-101.conf", "var/lock/pve-manager/pve-storage-local"} {
		if !w.exists(f) {
			t.Errorf("%s is gone", f)
		}
	}
}

func TestHookscriptRunsBeforeStart(t *testing.T) {
	w := newWorld(t)
	w.write("/var/lib/vz/snippets/hook.sh", "#!/bin/sh\necho hook $1 $2\ntouch /tmp/never\n[ $2 != pre-start ] || exit ${FAIL:-0}\n")
	w.mustRun("qm", "create", "101", "--hookscript", "local:snippets/hook.sh")
	w.wantExit(w.try("qm", "start", "101"), 255, "is not executable")

	expect.NoError(t, "chmod", os.Chmod(w.Path("/var/lib/vz/snippets/hook.sh"), 0o755))
	w.wantContains(w.mustRun("qm", "start", "101"), "hook 101 pre-start\n", "hook 101 post-start\n")

	w.mustRun("qm", "stop", "101")
	w.write("/var/lib/vz/snippets/hook.sh", "exit 3\n")
	w.wantExit(w.try("qm", "start", "101"), 255, "failed: exit code 3")
	w.wantRunning("101", false)
}

func TestStartNeedsItsDirectoryMapping(t *testing.T) {
	w := newWorld(t)
	w.mustRun("qm", "create", "101", "--virtiofs0", "media")
	w.wantExit(w.try("qm", "start", "101"), 255, "No directory mapping")
}

func TestTwoCreatesOfOneVMID(t *testing.T) {
	w := newWorld(t)
	var wg sync.WaitGroup
	results := make([]result, 2)
	for i := range results {
		wg.Go(func() { results[i] = w.try("qm", "create", "130", "--scsi0", "local:1") })
	}
	wg.Wait()

	ok := 0
	exists := 0
	for _, r := range results {
		switch {
		case r.code == 0:
			ok++
		case r.code == 255 && strings.Contains(r.stderr, "unable to create VM 130 - VM 130 already exists on node 'pve1'"):
			exists++
		}
	}
	if ok != 1 || exists != 1 {
		t.Errorf("results = %+v, want one success and one refusal because the VM exists", results)
	}
	if got := w.mustRun("pvesm", "list", "local"); strings.Count(got, "130/") != 1 {
		t.Errorf("want one volume of VM 130, got:\n%s", got)
	}
}

// startBlockedProcess starts a program of the host as one, with the storage's lock held, so
// that it waits in the middle of its create.
func (w *world) startBlockedProcess(argv ...string) (*exec.Cmd, func()) {
	w.Helper()
	unlock, err := node.LockFile(w.Path("var/lock/pve-manager/pve-storage-local"))
	if err != nil {
		w.Fatal(err)
	}
	cmd := exec.Command(w.Path("usr/sbin/qm"), argv...)
	cmd.Env = []string{}
	if err := cmd.Start(); err != nil {
		w.Fatal(err)
	}
	w.waitUntil("the create has claimed its VMID", func() bool { return strings.Contains(w.conf("138"), "lock: create") })
	return cmd, unlock
}

func (w *world) waitUntil(what string, done func() bool) {
	w.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !done(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			w.Fatal("never: ", what)
		}
	}
}

func TestKilledCreateLeavesItsLock(t *testing.T) {
	w := newWorld(t)
	cmd, unlock := w.startBlockedProcess("create", "138", "--scsi0", "local:1")
	w.waitUntil("its task is active", func() bool {
		list, _ := w.TasksOf("138", "qmcreate")
		return len(list) == 1 && list[0].PID == cmd.Process.Pid
	})
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	unlock()

	w.wantText("configuration", w.conf("138"), "lock: create\n")
	w.wantContains(w.try("qm", "create", "138").stderr, "already exists")
	w.wantContains(w.try("qm", "destroy", "138").stderr, "VM is locked (create)")

	w.wantContains(w.read("var/log/pve/tasks/active"), "qmcreate:138:root@pam: 1 ", "unexpected status")
	w.mustRun("qm", "unlock", "138")
	w.mustRun("qm", "destroy", "138")
}

func TestTerminatedCreateCleansUp(t *testing.T) {
	w := newWorld(t)
	cmd, unlock := w.startBlockedProcess("create", "138", "--scsi0", "local:1")
	_ = cmd.Process.Signal(syscall.SIGTERM)
	err := cmd.Wait()
	unlock()
	if err == nil {
		t.Error("qm create succeeded after SIGTERM, want a failure")
	}
	w.wantText("configuration", w.conf("138"), "")
}

func TestProgramOutlivesItsReader(t *testing.T) {
	w := newWorld(t)
	unlock, err := node.LockFile(w.Path("var/lock/pve-manager/pve-storage-local"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(w.Path("usr/sbin/qm"), "create", "138", "--scsi0", "local:1")
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}

	out.Close()
	unlock()
	w.check(cmd.Wait())
	w.wantContains(w.conf("138"), "vm-138-disk-0.raw")
}

// Proxmox derives the instance-id from the user-data and the network configuration, which includes the host's DNS settings.
// A snippet with meta-data overrides it.
func TestInstanceIDs(t *testing.T) {
	w := madeByAgent(t)
	id := func() string {
		w.mustRun("qm", "cloudinit", "update", "201")
		ci, err := disk.ReadCloudInit(w.Path("/var/lib/vz/images/201/vm-201-cloudinit.qcow2"))
		if err != nil {
			t.Fatal(err)
		}
		return ci.InstanceID
	}

	first := id()
	w.write("/etc/resolv.conf", "search lan\nnameserver 127.9.9.9\n")
	if second := id(); second == first || len(second) != 40 {
		t.Errorf("instance ID with another search domain = %s, want a hash other than %s", second, first)
	}

	w.write("/var/lib/vz/snippets/u.meta", "instance-id: \"mine\"\n")
	w.mustRun("qm", "set", "201", "--cicustom", "user=local:snippets/u.yaml,meta=local:snippets/u.meta")
	if got := id(); got != "mine" {
		t.Errorf("its meta-data says mine, it is %s", got)
	}

	w.write("/var/lib/vz/snippets/u.meta", "local-hostname: x\n")
	if got := id(); got != "nocloud" {
		t.Errorf("its meta-data says nothing, it is %s", got)
	}
}
