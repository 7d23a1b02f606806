package parse_test

import (
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/test/expect"
)

// TestConfigurationsGolden reads every configuration that the real qm left in a
// transcript.
func TestConfigurationsGolden(t *testing.T) {
	var b strings.Builder
	for _, tr := range allTranscripts(t) {
		for i, text := range []*string{tr.After.Conf, tr.After.Conf2} {
			if text == nil {
				continue
			}
			c := parse.VM([]byte(*text))
			fmt.Fprintf(&b, "%s #%d: name=%s uuid=%s mark=%s lock=%s half-built=%v template=%v protection=%v onboot=%v agent=%v memory=%d cpus=%d tags=%v snapshots=%v pending=%v description=%q\n",
				tr.Name, i+1, c.Name(), c.UUID(), c.Mark(), c.Lock(), c.HalfBuilt(), c.IsTemplate(), c.Protection(), c.OnBoot(), c.HasGuestAgent(),
				c.MemoryBytes()>>20, c.CPUs(), c.Tags(), c.SnapshotNames(), c.Pending.Keys, c.Main.Description)
			for _, d := range c.Main.Drives() {
				fmt.Fprintf(&b, "  %s %s size=%d cdrom=%v owner=%d base=%q\n", d.Slot, d.Volid, d.SizeBytes, d.CDROM, parse.Owner(d.Volid), parse.Base(d.Volid))
			}
			for _, n := range c.NICs() {
				fmt.Fprintf(&b, "  net%d %s %s %s\n", n.Index, n.Model, n.MAC, n.Bridge)
			}
			fmt.Fprintf(&b, "  all volumes: %v\n", c.Volumes())
		}
	}
	checkGolden(t, "configurations.golden", b.String())
}

// TestFailuresGolden checks the kind and the reason of every recorded failure.
func TestFailuresGolden(t *testing.T) {
	var b strings.Builder
	for _, tr := range allTranscripts(t) {
		if tr.Exit == nil || (*tr.Exit == 0 && strings.TrimSpace(tr.Stderr) == "") || (tr.Argv[0] != "qm" && tr.Argv[0] != "pvesm") {
			continue
		}
		kind := string(parse.Kind(tr.Stdout, tr.Stderr))
		if kind == "" {
			kind = "-"
		}
		fmt.Fprintf(&b, "%s exit %d: %s: %s\n", tr.Name, *tr.Exit, kind, parse.Reason(tr.Stdout, tr.Stderr))
	}
	checkGolden(t, "failures.golden", b.String())
}

func TestDigestIsSHA1OfFile(t *testing.T) {
	before := *transcriptByNumber(t, "724").After.Conf
	sum := sha1.Sum([]byte(before))
	if got := parse.VM([]byte(before)).Digest; got != hex.EncodeToString(sum[:]) {
		t.Errorf("digest %s", got)
	}
}

func TestDescriptionKeepsMarkThroughProxmoxEncoding(t *testing.T) {
	c := parse.VM([]byte(*transcriptByNumber(t, "724").After.Conf))
	if got := c.Mark(); got != "hl1:fleet:guest:1:abcd" {
		t.Errorf("mark %q", got)
	}
	c = parse.VM([]byte("#made by hl-agent, see docs\n#hl1%3Af%3Ag%3A2%3A00ff and more\nname: x\n"))
	if got := c.Mark(); got != "hl1:f:g:2:00ff" {
		t.Errorf("mark among other words: %q", got)
	}
	c = parse.VM([]byte("[snap]\n#hl1%3Af%3Ag%3A2%3A00ff\n"))
	if got := c.Mark(); got != "" {
		t.Errorf("a snapshot's description is not the VM's: %q", got)
	}
}

func TestHalfBuiltMeansConfigWithoutSettings(t *testing.T) {
	for text, want := range map[string]bool{
		"lock: create\n":                    true,
		"":                                  true, // what qm unlock leaves of it
		"lock: destroyed\n":                 true,
		"lock: destroyed\nname: x\n":        false,
		"lock: backup\n":                    false,
		"lock: create\nname: x\n":           false,
		"name: x\n":                         false,
		"#hl1%3Aa%3Ab%3A1%3Ac\n":            false,
		"lock: create\n\n[snap]\nname: x\n": false,
		"lock: create\n\n[PENDING]\nmemory: 300\n": false,
		"\x00\x01damaged\n":                        false,
	} {
		if got := parse.VM([]byte(text)).HalfBuilt(); got != want {
			t.Errorf("%q: half-built %v", text, got)
		}
	}
}

func TestPendingValuesAreNotInForce(t *testing.T) {
	c := parse.VM([]byte(*transcriptByNumber(t, "457").After.Conf))
	if got, want := c.MemoryBytes(), int64(64<<20); got != want {
		t.Errorf("memory = %v, want %v", got, want)
	}
	if want := "128"; c.Pending.Keys["memory"] != want {
		t.Errorf("pending memory = %q, want %q", c.Pending.Keys["memory"], want)
	}

	next := c.AtNextStart()
	if got, want := next.MemoryBytes(), int64(128<<20); got != want {
		t.Errorf("memory at the next start = %v, want %v", got, want)
	}
	if got := next.Name(); got != "" {
		t.Errorf("name at the next start = %q, want none", got)
	}
}

func TestPVE8AndOddSettingsAreRead(t *testing.T) {
	c := parse.VM([]byte("memory: current=2048\nagent: enabled=1,fstrim_cloned_disks=1\ncores: 2\nsockets: 2\n" +
		"net1: model=virtio,macaddr=bc:24:11:00:00:02,bridge=vmbr1,tag=30\nnet0: virtio=BC:24:11:00:00:01,bridge=vmbr0\n" +
		"scsi0: file=local-zfs:vm-9-disk-0,size=1.5G\nide2: none,media=cdrom\nsata0: /dev/sdb,size=10G\n" +
		"smbios1: base64=1,uuid=AE0E5A9C-50F7-42B1-BA0E-D9372582BAC3\ntags: b;a,c\n"))

	if got, want := c.MemoryBytes(), int64(2048<<20); got != want {
		t.Errorf("MemoryBytes = %v, want %v", got, want)
	}
	if !c.HasGuestAgent() {
		t.Error("Agent = false, want true")
	}
	if got := c.CPUs(); got != 4 {
		t.Errorf("CPUs = %v, want 4", got)
	}
	if diff := cmp.Diff([]parse.NIC{{Index: 0, Model: "virtio", MAC: "BC:24:11:00:00:01", Bridge: "vmbr0"},
		{Index: 1, Model: "virtio", MAC: "BC:24:11:00:00:02", Bridge: "vmbr1", VLAN: 30}}, c.NICs()); diff != "" {
		t.Errorf("NICs (-want +got):\n%s", diff)
	}

	d, ok := c.Drive("scsi0")
	if !ok {
		t.Fatal("drive scsi0 is missing")
	}
	if want := int64(3 << 29); d.SizeBytes != want {
		t.Errorf("size of scsi0 = %v, want %v", d.SizeBytes, want)
	}
	if want := "local-zfs:vm-9-disk-0"; d.Volid != want {
		t.Errorf("volume of scsi0 = %q, want %q", d.Volid, want)
	}
	if diff := cmp.Diff([]string{"local-zfs:vm-9-disk-0"}, c.Volumes()); diff != "" {
		t.Errorf("Volumes (-want +got):\n%s", diff)
	}

	if got, want := c.UUID(), "ae0e5a9c-50f7-42b1-ba0e-d9372582bac3"; got != want {
		t.Errorf("UUID = %q, want %q", got, want)
	}
	if diff := cmp.Diff([]string{"a", "b", "c"}, c.Tags()); diff != "" {
		t.Errorf("Tags (-want +got):\n%s", diff)
	}
}

func TestVolumeOwner(t *testing.T) {
	for volid, want := range map[string]int32{
		"local:201/vm-201-disk-0.raw":                             201,
		"local:201/vm-201-cloudinit.qcow2":                        201,
		"local:110/base-110-disk-0.qcow2/114/vm-114-disk-0.qcow2": 114,
		"local-zfs:vm-7-disk-12":                                  7,
		"local-zfs:base-9-disk-0/vm-201-disk-0":                   201,
		"local:120/vm-120-state-liveram.raw":                      120,
		"local:iso/small.iso":                                     0,
		// The folder names the owner, whatever the file is called.
		"local:100/foo.raw":           100,
		"local:100/vm-300-disk-0.raw": 100,
		"local-lvm:vm-201-data":       201,
		"local-zfs:subvol-7-disk-0":   7,
		"local:100/notes.txt":         0,
		// The backing file of a disk after a snapshot, with snapshot-as-volume-chain.
		"local:100/snap-before-vm-100-disk-0.qcow2":                0,
		"lvm:snap_vm-100-disk-0_before.qcow2":                      0,
		"local:backup/vzdump-qemu-201-2026_12_01-01_00_00.vma.zst": 0,
		"san:0.0.1.scsi-36001405":                                  0,
		"none":                                                     0,
	} {
		if got := parse.Owner(volid); got != want {
			t.Errorf("Owner(%q) = %d, want %d", volid, got, want)
		}
	}

	for volid, want := range map[string]bool{
		"local:201/vm-201-disk-0.raw": true, "local:9/base-9-disk-0.raw/201/vm-201-disk-0.qcow2": true, "local-lvm:vm-201-cloudinit": true,
		"local:201/vm-300-disk-0.raw": false, "local:201/old.raw": false, "local-lvm:vm-201-data": false, "none": false,
	} {
		if got := parse.HasGeneratedName(volid); got != want {
			t.Errorf("HasGeneratedName(%q) = %t, want %t", volid, got, want)
		}
	}
}

func TestStorageConfiguration(t *testing.T) {
	got := parse.Storages([]byte(`# comment
dir: local
	path /var/lib/vz
	content iso,vztmpl,images,snippets

zfspool: local-zfs
	pool rpool/data
	sparse
	content images,rootdir

lvmthin: local-lvm
	thinpool data
	vgname pve
	nodes pve1,pve2

nfs: backup
	server 10.0.0.9
	export /x
	disable

dir: usb
	path /mnt/usb
	is_mountpoint 1
	shared 1
	content-dirs images=disks,iso=isos

lvm: thick
	vgname data

cephfs: ceph
	path /mnt/pve/ceph
`))
	want := []parse.StorageConfig{
		{Name: "local", Type: "dir", Thin: true, Path: "/var/lib/vz", Content: []string{"iso", "vztmpl", "images", "snippets"}},
		{Name: "local-zfs", Type: "zfspool", Thin: true, Pool: "rpool/data", Content: []string{"images", "rootdir"}},
		{Name: "local-lvm", Type: "lvmthin", Thin: true, VG: "pve", ThinPool: "data", Content: []string{"images", "rootdir"}, Nodes: []string{"pve1", "pve2"}},
		{
			Name: "backup", Type: "nfs", Thin: true, Path: "/mnt/pve/backup", Content: []string{"images"}, Disabled: true,
			Server: "10.0.0.9", Servers: []string{"10.0.0.9"}, Export: "/x", Shared: true,
		},
		{Name: "usb", Type: "dir", Thin: true, Path: "/mnt/usb", MountPoint: "/mnt/usb", Content: []string{"images", "rootdir"}, Shared: true,
			Folders: map[string]string{"images": "disks", "iso": "isos"}},
		{Name: "thick", Type: "lvm", VG: "data", Content: []string{"images"}},
		{Name: "ceph", Type: "cephfs", Path: "/mnt/pve/ceph", Content: []string{"backup"}, Shared: true},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("storages (-want +got):\n%s", diff)
	}

	folders := []string{got[0].Folder("iso"), got[4].Folder("iso"), got[4].Folder("snippets"), got[1].Folder("iso")}
	if diff := cmp.Diff([]string{"/var/lib/vz/template/iso", "/mnt/usb/isos", "/mnt/usb/snippets", ""}, folders); diff != "" {
		t.Errorf("folders (-want +got):\n%s", diff)
	}

	if got[5].SupportsTemplates() {
		t.Error("thick LVM has templates, want none")
	}
	if !got[5].SupportsRename() {
		t.Error("thick LVM cannot rename volumes")
	}
	if !got[2].SupportsTemplates() {
		t.Error("thin LVM has no templates")
	}

	if got[2].IsEnabledOn("pve3") {
		t.Error("a storage is for a node that it does not name")
	}
	if !got[2].IsEnabledOn("pve1") {
		t.Error("a storage is not for a node that it names")
	}
	if got[3].IsEnabledOn("pve1") {
		t.Error("a disabled storage is for a node")
	}
}

func TestStorageLocalAlwaysExistsAtItsDefaultPath(t *testing.T) {
	for text, content := range map[string]string{"": "snippets", "dir: local\n\tpath /srv\n\tcontent iso\n": "images"} {
		all := parse.Storages([]byte(text))
		if len(all) != 1 {
			t.Fatalf("Storages(%q) = %+v, want only local", text, all)
		}
		if want := "/var/lib/vz"; all[0].Path != want {
			t.Errorf("%q: path = %q, want %q", text, all[0].Path, want)
		}
		if !all[0].Allows(content) {
			t.Errorf("%q: content = %q, want %s in it", text, all[0].Content, content)
		}
	}
}

func TestAccessOfAVM(t *testing.T) {
	pool, permissions := parse.Access([]byte(`user:root@pam:1:0:::::
user:ann@pve:1:0:::::
pool:other::2010,101::
pool:prod:our things:101,201:local:
acl:1:/vms/201:ann@pve,@staff:PVEVMUser,PVEAuditor:
acl:0:/vms/201:ann@pve!backup:PVEVMAdmin:
acl:1:/vms/2010:ann@pve:PVEVMAdmin:
acl:1:/vms:ann@pve:PVEVMAdmin:
`), 201)

	want := []parse.Permission{
		{Propagate: true, Users: []string{"ann@pve"}, Groups: []string{"staff"}, Roles: []string{"PVEVMUser", "PVEAuditor"}},
		{Tokens: []string{"ann@pve!backup"}, Roles: []string{"PVEVMAdmin"}},
	}
	if diff := cmp.Diff(want, permissions); diff != "" {
		t.Errorf("permissions (-want +got):\n%s", diff)
	}
	if want := "prod"; pool != want {
		t.Errorf("pool = %q, want %q", pool, want)
	}
}

// After an upgrade of Proxmox, the lines of the older release remain for minutes.
func TestLatestLineOfGuestCounts(t *testing.T) {
	running := parse.RunningGuests([]byte("pve2.3-vm/101:9:a:running:0:1795379477:1\npve-vm-9.0/101:0:a:stopped:0:1795379487:1\n" +
		"pve-vm-9.0/102:9:b:running:0:1795379487:1\npve2.3-vm/102:0:b:stopped:0:1795379477:1\npve2.3-vm/103:9:c:running:0:1795379477:1:0.1:2048:700\n"))
	if !maps.Equal(running, map[int32]int64{102: 0, 103: 700}) {
		t.Errorf("running: %v", running)
	}
}

func TestStorageStatus(t *testing.T) {
	got := parse.PvesmStatus(transcriptByNumber(t, "570").Stdout)
	want := []parse.StorageStatus{
		{Name: "local", Type: "dir", Status: "active", TotalBytes: 264212084 << 10, UsedBytes: 26022068 << 10, AvailableBytes: 69479196 << 10},
		{Name: "offline", Type: "dir", Status: "inactive"},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("storages (-want +got):\n%s", diff)
	}

	if got := parse.PvesmStatus(transcriptByNumber(t, "135").Stdout); len(got) != 2 || got[1].Status != "disabled" {
		t.Errorf("storages = %+v, want two, the second disabled", got)
	}

	// The header of PVE 8.
	got = parse.PvesmStatus("Name             Type     Status           Total            Used       Available        %\n" +
		"local-zfs     zfspool     active       100000000        40000000        60000000   40.00%\n")
	if len(got) != 1 || got[0].AvailableBytes != 60000000<<10 {
		t.Errorf("storages of PVE 8 = %+v, want one with 60000000 KiB available", got)
	}
}

func TestVolumeList(t *testing.T) {
	got := parse.PvesmList(transcriptByNumber(t, "112").Stdout)
	if len(got) != 8 {
		t.Fatalf("got %d volumes, want 8", len(got))
	}
	if diff := cmp.Diff(parse.ListedVolume{Volid: "local:100/vm-101-disk-0.raw", Format: "raw", Type: "images", SizeBytes: 67108864, VMID: 100}, got[4]); diff != "" {
		t.Errorf("fifth volume (-want +got):\n%s", diff)
	}
	if got[6].VMID != 0 {
		t.Errorf("an ISO has no owner: %+v", got[6])
	}
}

func TestClusterFiles(t *testing.T) {
	guests, err := parse.VMList([]byte(transcriptByNumber(t, "018").Stdout))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]parse.ClusterGuest{{VMID: 100, Node: "pve1", Type: "qemu"}}, guests); diff != "" {
		t.Errorf("guests (-want +got):\n%s", diff)
	}
	if guests, err := parse.VMList([]byte(transcriptByNumber(t, "002").Stdout)); err != nil || len(guests) != 0 {
		t.Errorf("VMList without guests = %v, %v, want none and no error", guests, err)
	}
	for _, bad := range []string{"", "{}", "null", "[]", `{"version": 1, "ids": {"x": {}}}`} {
		if _, err := parse.VMList([]byte(bad)); err == nil {
			t.Errorf("%q is no empty list", bad)
		}
	}

	m, err := parse.ReadMembers([]byte(transcriptByNumber(t, "019").Stdout))
	if err != nil {
		t.Fatalf("ReadMembers: %v", err)
	}
	if want := "pve1"; m.NodeName != want {
		t.Errorf("NodeName = %q, want %q", m.NodeName, want)
	}
	if m.Cluster != "" {
		t.Errorf("cluster of a standalone host = %q, want none", m.Cluster)
	}

	m, err = parse.ReadMembers([]byte(`{"nodename": "pve2","version": 5,"cluster": { "name": "lab", "version": 3, "nodes": 2, "quorate": 0 },
		"nodelist": { "pve2": { "id": 2, "online": 1, "ip": "10.0.0.2"}, "pve1": { "id": 1, "online": 0, "ip": "10.0.0.1"}}}`))
	if err != nil {
		t.Fatal(err)
	}
	want := parse.Members{NodeName: "pve2", Cluster: "lab", Nodes: []parse.ClusterNode{{Name: "pve1", Address: "10.0.0.1"}, {Name: "pve2", Online: true, Address: "10.0.0.2"}}}
	if diff := cmp.Diff(want, m); diff != "" {
		t.Errorf("members (-want +got):\n%s", diff)
	}

	ha := parse.HAManaged([]byte("vm: 201\n\tgroup all\n\tstate started\n\nct: 300\n\tstate ignored\n"))
	if ha[201] != parse.ManagedByHA {
		t.Errorf("HA state of 201 = %v, want %v", ha[201], parse.ManagedByHA)
	}
	if ha[300] != parse.IgnoredByHA {
		t.Errorf("HA state of 300 = %v, want %v", ha[300], parse.IgnoredByHA)
	}
	if ha[202] != parse.NotInHA {
		t.Errorf("HA state of 202 = %v, want %v", ha[202], parse.NotInHA)
	}

	if running := parse.RunningGuests([]byte(transcriptByNumber(t, "727").Stdout + "pve2-vm/9:50:x:running:0:1\n")); !maps.Equal(running, map[int32]int64{9: 0}) {
		t.Errorf("RunningGuests = %v, want only 9, with unknown memory", running)
	}
}

func TestTasks(t *testing.T) {
	_, active, _ := strings.Cut(transcriptByNumber(t, "568").Stdout, "--active\n")
	running := "UPID:pve1:00006210:0006A864:6B034342:qmcreate:120:root@pam: 0\nUPID:pve1:00006211:10006A864:6B034342:imgdel:121@local:root@pam:\n"
	got := parse.ActiveTasks([]byte(running + active))
	if len(got) != 2 {
		t.Fatalf("%d tasks run: %+v", len(got), got)
	}
	if got[0].PID != 0x6210 || got[0].PStart != 0x6A864 {
		t.Errorf("process = %#x from %#x, want 0x6210 from 0x6a864", got[0].PID, got[0].PStart)
	}
	if want := "qmcreate"; got[0].Type != want {
		t.Errorf("Type = %q, want %q", got[0].Type, want)
	}
	if diff := cmp.Diff([][]int32{{120}, {121}}, [][]int32{got[0].VMIDs(), got[1].VMIDs()}); diff != "" {
		t.Errorf("VMIDs (-want +got):\n%s", diff)
	}

	if ticks, ok := parse.StartTime("12 (a (b) c) S 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 434276 20\n"); !ok || ticks != 434276 {
		t.Errorf("StartTime = %d, %t, want 434276", ticks, ok)
	}
	if _, ok := parse.StartTime("12 (x) Z 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 434276 20\n"); ok {
		t.Error("a zombie is dead")
	}
}

func TestKVMOfVM(t *testing.T) {
	cmdline := []byte(strings.Join(transcriptByNumber(t, "322").After.KVMCmdline, "\x00"))
	if !parse.IsKVMProcess(cmdline, 120) {
		t.Error("it is the kvm of VM 120")
	}
	if parse.IsKVMProcess(cmdline, 20) {
		t.Error("the kvm of VM 120 counts as that of VM 20")
	}
	for _, other := range [][]byte{[]byte("sleep\x00100\x00"), nil} {
		if parse.IsKVMProcess(other, 120) {
			t.Errorf("%q counts as the kvm of VM 120", other)
		}
	}
}

func TestProgress(t *testing.T) {
	out := transcriptByNumber(t, "167").Stdout
	var last string
	for line := range strings.Lines(out) {
		if done, whole, percent, ok := parse.Progress(line); ok {
			last = fmt.Sprintf("%s of %s %.2f", done, whole, percent)
		}
	}
	if last != "64.0 MiB of 64.0 MiB 100.00" {
		t.Errorf("last progress %q", last)
	}
}

func TestGuestExecAnswers(t *testing.T) {
	wantGuestResult(t, transcriptByNumber(t, "347").Stdout, parse.GuestResult{Stdout: "hello\n"})
	wantGuestResult(t, transcriptByNumber(t, "352").Stdout, parse.GuestResult{Running: true, PID: 152})

	got, err := parse.GuestExec(transcriptByNumber(t, "348").Stdout)
	if err != nil {
		t.Fatalf("GuestExec: %v", err)
	}
	if got.Exit == 0 {
		t.Errorf("result of a failed command = %+v, want an exit code other than 0", got)
	}

	if _, err = parse.GuestExec(""); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("no answer: %v", err)
	}
}

func wantGuestResult(t *testing.T, stdout string, want parse.GuestResult) {
	t.Helper()
	got, err := parse.GuestExec(stdout)
	if err != nil {
		t.Fatalf("GuestExec(%q): %v", stdout, err)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("GuestExec(%q) (-want +got):\n%s", stdout, diff)
	}
}

func TestGuestOutputIsKeptByteForByte(t *testing.T) {
	for text, want := range map[string]string{
		"caf\xe9 \xc3\xa9 \xff\x80": "caf\xe9 \xc3\xa9 \xff\x80",
		`\u2019\u003c\n\t\"`:        "\u2019<\n\t\"",
		"日本":                        "日本",
	} {
		wantGuestResult(t, `{"exited":1,"exitcode":0,"out-data":"`+text+`","err-data":"`+text+`"}`, parse.GuestResult{Stdout: want, Stderr: want})
	}

	wantGuestResult(t, `{"exited":1,"signal":9,"err-truncated":1}`, parse.GuestResult{Exit: 137, Truncated: true})
}

func TestTasksNameTheirVMs(t *testing.T) {
	for id, want := range map[string][]int32{
		"120": {120}, "121@local": {121}, "171-scsi1": {171}, "171-scsi1>172-scsi1": {171, 172}, "171-scsi1%3E172-scsi1": {171, 172}, "": nil, "storage": nil,
	} {
		u, ok := parse.ReadUPID("UPID:pve1:00006210:0006A864:6B034342:qmmove:" + id + ":root@pam:")
		if !ok {
			t.Fatalf("ReadUPID rejects the id %q", id)
		}
		if got := u.VMIDs(); !slices.Equal(got, want) {
			t.Errorf("%q: VMIDs = %v, want %v", id, got, want)
		}
		if want := "root@pam"; u.User != want {
			t.Errorf("%q: User = %q, want %q", id, u.User, want)
		}
	}
}

func TestLatestStopTask(t *testing.T) {
	index, _, _ := strings.Cut(transcriptByNumber(t, "568").Stdout, "--active\n")
	ended := parse.EndedTasks([]byte(index + "torn line\nUPID:pve1:1:2:3 OK\n"))
	last := parse.LastStops(ended)
	stop := last[100]
	if diff := cmp.Diff([]string{"qmstop", "OK", "root@pam"}, []string{stop.Type, stop.Status, stop.User}); diff != "" {
		t.Errorf("last stop of VM 100 (-want +got):\n%s", diff)
	}
	if got, want := stop.End.Unix(), int64(0x6B0338BF); got != want {
		t.Errorf("end of the last stop = %v, want %v", got, want)
	}

	task := func(kind string, id int, status string) string {
		return fmt.Sprintf("UPID:pve1:00006210:0006A864:6B034342:%s:%d:admin@pve!token: 6B034400 %s\n", kind, id, status)
	}
	old := parse.EndedTasks([]byte(task("qmshutdown", 7, "OK") + task("qmstop", 8, "OK") + task("qmstop", 9, "OK")))
	now := parse.EndedTasks([]byte(task("qmstart", 8, "OK") + task("qmstart", 9, "start failed: QEMU exited with code 1") +
		task("qmsuspend", 6, "WARNINGS: 1") + task("vzdump", 5, "OK") + task("qmshutdown", 5, "VM quit/powerdown failed - got timeout")))
	last = parse.LastStops(old, now)
	expect.Equal(t, "VMs with a start, even a failed one", fmt.Sprint(slices.Sorted(maps.Keys(parse.LastStarts(old, now)))), "[8 9]")

	var got []string
	for _, id := range []int32{5, 6, 7, 8, 9} {
		got = append(got, last[id].Type+" "+last[id].Status)
	}
	want := []string{"qmshutdown VM quit/powerdown failed - got timeout", "qmsuspend WARNINGS: 1", "qmshutdown OK", " ", "qmstop OK"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("last stops (-want +got):\n%s", diff)
	}
}

func TestBootTime(t *testing.T) {
	if at, ok := parse.BootTime([]byte("cpu  1 2 3\nintr 5\nbtime 1795374472\nprocesses 9\n")); !ok || at.Unix() != 1795374472 {
		t.Errorf("BootTime = %d, %t, want 1795374472", at.Unix(), ok)
	}
	if _, ok := parse.BootTime([]byte("cpu 1\n")); ok {
		t.Error("there is none")
	}
}

func TestDescriptionIsDecodedLikeProxmox(t *testing.T) {
	c := parse.VM([]byte("#100% sure %3A %zz%C3%BC\n#hl1%3Aa%3Ab%3A1%3Ac hl1:d:e:0:f\n"))
	if got, want := c.Main.Description, "100% sure : %zzü\nhl1:a:b:1:c hl1:d:e:0:f"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if got := c.Marks(); !slices.Equal(got, []string{"hl1:a:b:1:c", "hl1:d:e:0:f"}) {
		t.Errorf("marks %q", got)
	}
}

func FuzzVM(f *testing.F) {
	f.Add([]byte("#x%\nname: a\nscsi0: ,\n[PENDING]\ndelete: \n[s]\nnet0: ,,=\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		c := parse.VM(text)
		_ = c.Main.Drives()
		_ = c.NICs()
		_ = c.Volumes()
		_ = c.HalfBuilt()
		_ = c.AtNextStart()
		_ = c.Paths()
		_ = c.Marks()
		_ = parse.LastStops(parse.EndedTasks(text))
		_ = parse.LXC(text)
		_ = parse.Storages(text)
		_ = parse.ActiveTasks(text)
	})
}

// FuzzOutputs fuzzes the parsers of Proxmox's command output and other files, and of the QEMU guest agent's responses.
func FuzzOutputs(f *testing.F) {
	for _, s := range []string{
		"Name Type Status Total Used Available %\nlocal dir active 100 1 99 1.00%\n", "Volid Format Type Size VMID\nlocal:1/x.raw raw images 1 100\n",
		`{"exitcode":0,"out-data":"x","exited":1}`, `{"pid":7}`, `{"version":1,"ids":{"100":{"node":"a","type":"qemu","version":1}}}`,
		`{"nodename":"pve1","cluster":{"quorate":1},"nodelist":{}}`, "transferred 1.0 GiB of 2.0 GiB (50.00%)", "scsi0: successfully created disk 'local:1/x,size=1G'\n",
		"TASK ERROR: VM is locked (backup)\nWARN: x\n", "btime 1\n", "1 (a) S 1", "/usr/bin/kvm\x00-id\x00201\x00", "UPID:pve1:0000:0000:65000000:qmstop:201:root@pam:",
	} {
		f.Add(s)
	}

	f.Fuzz(func(_ *testing.T, s string) {
		_ = parse.PvesmStatus(s)
		_ = parse.PvesmList(s)
		_, _ = parse.GuestExec(s)
		_, _ = parse.VMList([]byte(s))
		_, _ = parse.ReadMembers([]byte(s))
		_ = parse.HAManaged([]byte(s))
		_ = parse.RunningGuests([]byte(s))
		_, _, _, _ = parse.Progress(s)
		_ = parse.Reason(s, s)
		_ = parse.Warnings(s)
		_ = parse.Kind(s, s)
		_, _ = parse.ReadUPID(s)
		_, _ = parse.BootTime([]byte(s))
		_, _ = parse.StartTime(s)
		_ = parse.IsKVMProcess([]byte(s), 201)
		_ = parse.Options(s, "x")
		_ = parse.Storage(s)
		_ = parse.Owner(s)
		_ = parse.Base(s)
		_ = parse.BaseVolume(s)
		_, _ = parse.Size(s)
	})
}

func TestThinStorageDetection(t *testing.T) {
	for text, thin := range map[string]bool{
		"dir: s\n\tpath /x\n":                       true,
		"dir: s\n\tpath /x\n\tpreallocation full\n": false,
		"nfs: s\n\tpreallocation metadata\n":        true,
		"lvmthin: s\n":                              true,
		"lvm: s\n":                                  false,
		"zfspool: s\n":                              false,
		"zfspool: s\n\tsparse\n":                    true,
		"zfspool: s\n\tsparse 1\n":                  true,
		"zfspool: s\n\tsparse 0\n":                  false,
		"of-a-vendor: s\n":                          false,
	} {
		if got := parse.Storages([]byte(text))[0]; got.Name != "s" || got.Thin != thin {
			t.Errorf("%q: storage %s has Thin = %t, want s with %t", text, got.Name, got.Thin, thin)
		}
	}
}
