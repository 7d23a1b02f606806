package args_test

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

var update = flag.Bool("update", false, "write the golden files anew")

const gib = int64(1) << 30

func fullRequest() *driverv1.CreateRequest {
	return &driverv1.CreateRequest{
		Identity: &homelabv1.Identity{Fleet: "home", Guest: "k3s-1", Generation: 1, Vmid: 201,
			Uuid: "0c5a1c9e-5b0a-4a51-9d8e-3a3d5a9f7f10", Mark: "hl1:home:k3s-1:1:00112233445566778899aabbccddeeff"},
		ImagePath: "/var/lib/vz/template/homelab/noble-0011.img",
		UserData:  "local:snippets/hl-home-k3s-1-1.yaml",
		MetaData:  "local:snippets/hl-home-k3s-1-1.meta",
		User:      "ubuntu",
		Hardware: &homelabv1.Hardware{
			Name: "k3s-1", Cpus: 4, MemoryBytes: 8*gib + 1, Firmware: homelabv1.Firmware_FIRMWARE_OVMF, Machine: "q35",
			SystemDisk: &homelabv1.Disk{Slot: "scsi0", Storage: "local-zfs", SizeBytes: 40 * gib},
			DataDisks:  []*homelabv1.Disk{{Slot: "scsi1", Storage: "hdd", SizeBytes: 500*gib + 1}},
			Nics: []*homelabv1.Nic{
				{Bridge: "vmbr25gbe", Mac: "BC:24:11:00:00:01", Vlan: 30, Mtu: 9000, Address: "192.168.4.212/24", Gateway: "192.168.4.1"},
				{Bridge: "vmbr1", Mac: "BC:24:11:00:00:02", Network: "iot"},
				{Bridge: "vmbr2", Mac: "BC:24:11:00:00:03", Address: "10.0.0.5/24"},
				{Bridge: "vmbr0", Mac: "BC:24:11:00:00:04"},
			},
			Dns: []string{"192.168.4.53", "1.1.1.1"}, Pci: []string{"0000:b3:00.0,pcie=1"}, Usb: []string{"host=18d1:9302"},
			Hookscript: "local:snippets/hook.sh", Startup: &homelabv1.Startup{Order: 2, UpSeconds: 30, DownSeconds: 60},
			Tags: []string{"k3s", "homelab"}, Onboot: true, ExcludeFromBackup: true,
		},
	}
}

func minimalRequest() *driverv1.CreateRequest {
	r := fullRequest()
	r.UserData = ""
	r.MetaData = ""
	r.User = ""
	hw := r.GetHardware()
	r.Hardware = &homelabv1.Hardware{Name: hw.GetName(), Cpus: 1, MemoryBytes: gib, SystemDisk: hw.GetSystemDisk(), Nics: hw.GetNics()[1:2]}
	return r
}

func TestCreateSetsEverythingInOneCall(t *testing.T) {
	var b strings.Builder
	for _, r := range []*driverv1.CreateRequest{fullRequest(), minimalRequest()} {
		call, err := args.Create(r)
		if err != nil {
			t.Fatal(err)
		}
		b.WriteString(call.Program + " " + strings.Join(call.Args[:2], " ") + "\n")
		for i := 2; i < len(call.Args); i += 2 {
			b.WriteString("  " + call.Args[i] + " " + call.Args[i+1] + "\n")
		}
	}

	path := filepath.Join("testdata", "create.golden")
	if *update {
		if err := os.MkdirAll("testdata", 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), b.String()); diff != "" {
		t.Errorf("arguments (-want +got):\n%s", diff)
	}
}

// TestValuesThatProxmoxTakesInOneFormOnly: IPv6 has keys of its own, 0 is a place in the
// start order, and tags are in lower case.
func TestValuesThatProxmoxTakesInOneFormOnly(t *testing.T) {
	value := func(change func(*homelabv1.Hardware), option string) string {
		t.Helper()
		r := fullRequest()
		change(r.GetHardware())
		call, err := args.Create(r)
		if err != nil {
			t.Fatal(err)
		}
		if i := slices.Index(call.Args, option); i >= 0 {
			return call.Args[i+1]
		}
		return ""
	}

	for _, c := range []struct {
		nic  *homelabv1.Nic
		want string
	}{
		{&homelabv1.Nic{Address: "fd00::5/64", Gateway: "fe80::1"}, "ip6=fd00::5/64,gw6=fe80::1"},
		{&homelabv1.Nic{Address: "192.0.2.5/24", Gateway: "192.0.2.1", Address6: "fd00::5/64", Gateway6: "fd00::1"}, "ip=192.0.2.5/24,gw=192.0.2.1,ip6=fd00::5/64,gw6=fd00::1"},
		{&homelabv1.Nic{Address6: "fd00::5/64"}, "ip=dhcp,ip6=fd00::5/64"},
	} {
		c.nic.Bridge = "vmbr0"
		c.nic.Mac = "BC:24:11:00:00:01"
		if got := value(func(hw *homelabv1.Hardware) { hw.Nics = []*homelabv1.Nic{c.nic} }, "--ipconfig0"); got != c.want {
			t.Errorf("ipconfig0 %s, want %s", got, c.want)
		}
	}

	got := value(func(hw *homelabv1.Hardware) { hw.Startup = &homelabv1.Startup{Ordered: true} }, "--startup")
	if want := "order=0"; got != want {
		t.Errorf("startup = %q, want %q", got, want)
	}
	if got := value(func(hw *homelabv1.Hardware) { hw.Startup = &homelabv1.Startup{} }, "--startup"); got != "" {
		t.Errorf("startup = %q, want none", got)
	}
	got = value(func(hw *homelabv1.Hardware) { hw.Tags = []string{"Prod", "k3s", "prod"} }, "--tags")
	if want := "k3s;prod"; got != want {
		t.Errorf("tags = %q, want %q", got, want)
	}

	taken := func(hw *homelabv1.Hardware) { hw.DataDisks[0].Slot = "scsi30" }
	if got := value(taken, "--scsi29"); got != "local-zfs:cloudinit" {
		t.Errorf("the cloud-init drive leaves the data disk's slot: %q", got)
	}
}

func TestCreateReportsAllInvalidFieldsAtOnce(t *testing.T) {
	r := fullRequest()
	r.ImagePath = "noble.img"
	r.Identity.Uuid = "UPPER"
	r.Hardware.Nics[0].Mac = "bc:24:11:00:00:01"
	r.Hardware.DataDisks[0].Slot = "scsi0"
	_, err := args.Create(r)
	if !errors.Is(err, errdefs.ErrInvalid) {
		t.Fatalf("Create: got %v, want ErrInvalid", err)
	}
	for _, part := range []string{"noble.img", "UPPER", "bc:24:11:00:00:01", "two disks at scsi0"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q does not name %s", err, part)
		}
	}

	for name, spoil := range map[string]func(*driverv1.CreateRequest){
		"no mark":            func(r *driverv1.CreateRequest) { r.Identity.Mark = "" },
		"a mark of two":      func(r *driverv1.CreateRequest) { r.Identity.Mark += " x" },
		"VMID 99":            func(r *driverv1.CreateRequest) { r.Identity.Vmid = 99 },
		"no NIC":             func(r *driverv1.CreateRequest) { r.Hardware.Nics = nil },
		"no system disk":     func(r *driverv1.CreateRequest) { r.Hardware.SystemDisk = nil },
		"a comma in storage": func(r *driverv1.CreateRequest) { r.Hardware.SystemDisk.Storage = "a,import-from=/etc/shadow" },
		"a comma in image":   func(r *driverv1.CreateRequest) { r.ImagePath = "/x,y" },
		"a bad name":         func(r *driverv1.CreateRequest) { r.Hardware.Name = "a_b" },
	} {
		r := proto.Clone(fullRequest()).(*driverv1.CreateRequest)
		spoil(r)
		if _, err := args.Create(r); !errors.Is(err, errdefs.ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
}

// drawCalls makes every call this package can build, from drawn values.
func drawCalls(t *rapid.T) []args.Call {
	id := rapid.Int32Range(100, 999999999).Draw(t, "vmid")
	text := rapid.String().Draw(t, "text")
	n := rapid.Int64Range(0, 1<<50).Draw(t, "n")
	all := []args.Call{
		args.Start(id), args.Stop(id), args.Shutdown(id, int(n%1000)), args.Unlock(id), args.Destroy(id, false),
		args.StopOverruling(id), args.Reset(id), args.Resume(id), args.MoveDisk(id, "scsi1", "d", id+1, "scsi1", "e"),
		args.GuestExecStatus(id, n), args.ListVolumes("local", 0), args.SetDescription(id, text, "d"), args.Resize(id, "scsi0", n), args.SetCPUsAndMemory(id, args.CPUs{Cores: int32(n % 100)}, n, "d"),
		args.ListStorages(), args.ListVolumes("local", id), args.FreeVolume("local:"+text, id), args.GuestExec(id, 5, true, []string{"sh", "-c", "x"}),
	}

	r := fullRequest()
	r.Identity.Vmid = max(id, 102)
	create, err := args.Create(r)
	if err != nil {
		t.Fatal(err)
	}
	placeholder, err := args.CreatePlaceholder(&driverv1.CreateHolderRequest{Identity: r.Identity, Name: "hl-holder-x"})
	if err != nil {
		t.Fatal(err)
	}
	template, err := args.CreateTemplate(&driverv1.CreateTemplateRequest{
		Identity: r.GetIdentity(), Name: "hl-template-x", ImagePath: r.GetImagePath(), Storage: "local"})
	if err != nil {
		t.Fatal(err)
	}

	r.Template = &homelabv1.Identity{Vmid: 100 + id%2, Uuid: r.GetIdentity().GetUuid(), Mark: "hl1:x"}
	r.Linked = n%2 == 0
	r.Cdrom = "local:iso/x.iso"
	clone, err := args.Clone(r, "local")
	if err != nil {
		t.Fatal(err)
	}
	return append(all, create, placeholder, template, clone, args.ConvertToTemplate(id), args.ConvertDiskToTemplate(id, "scsi0"), args.Configure(r, "local:1/x.raw", "d"))
}

func cloneRequest(linked bool) *driverv1.CreateRequest {
	r := fullRequest()
	r.ImagePath = ""
	r.Linked = linked
	r.Cdrom = "local:iso/tools.iso"
	r.Template = &homelabv1.Identity{Fleet: "home", Guest: "template@0011", Vmid: 9000, Uuid: "0c5a1c9e-5b0a-4a51-9d8e-000000009000", Mark: "hl1:home:template@0011:1:00ff"}
	return r
}

// Together, qm clone and qm set get all the options of qm create, except the source of the system disk.
func TestCloneGetsSameSettingsAsCreate(t *testing.T) {
	for _, linked := range []bool{true, false} {
		r := cloneRequest(linked)
		clone, err := args.Clone(r, "hdd")
		if err != nil {
			t.Fatal(err)
		}
		want := "clone 9000 201 --name k3s-1 --description " + r.GetIdentity().GetMark() + " --full 1 --storage hdd"
		if linked {
			want = strings.Replace(want, "1 --storage hdd", "0", 1)
		}
		got := strings.Join(clone.Args, " ")
		if got != want {
			t.Errorf("clone args = %v, want %v", got, want)
		}
		if !clone.IsMutating() {
			t.Error("clone mutating = false, want true")
		}
		if got, want := clone.VMIDs(), []int32{201, 9000}; !slices.Equal(got, want) {
			t.Errorf("clone VMIDs = %v, want %v", got, want)
		}

		set := args.Configure(r, "local:9000/base-9000-disk-0.raw/201/vm-201-disk-0.qcow2", "aa")
		r.Template = nil
		r.ImagePath = "/x.img"
		create, err := args.Create(r)
		if err != nil {
			t.Fatal(err)
		}

		given := map[string]string{}
		for _, argv := range [][]string{clone.Args[3:], set.Args[2:]} {
			for i := 0; i < len(argv); i += 2 {
				given[argv[i]] = argv[i+1]
			}
		}
		for i := 2; i < len(create.Args); i += 2 {
			key, value := create.Args[i], create.Args[i+1]
			if key == "--scsi0" {
				value = "local:9000/base-9000-disk-0.raw/201/vm-201-disk-0.qcow2,discard=on,backup=0"
			}
			if given[key] != value {
				t.Errorf("%s %q, a create says %q", key, given[key], value)
			}
			delete(given, key)
		}

		delete(given, "--full")
		delete(given, "--storage")
		if len(given) != 1 {
			t.Fatalf("additional options = %v, want 1", given)
		}
		if given["--digest"] != "aa" {
			t.Errorf("given[--digest] = %q, want aa", given["--digest"])
		}
		if want := "local:iso/tools.iso,media=cdrom"; !slices.Contains(set.Args, want) {
			t.Errorf("set args = %q, want it to contain %q", set.Args, want)
		}
	}
}

func TestCloneRejectsInvalidRequests(t *testing.T) {
	for name, spoil := range map[string]func(*driverv1.CreateRequest){
		"the template of nobody": func(r *driverv1.CreateRequest) { r.Template.Mark = "" },
		"itself":                 func(r *driverv1.CreateRequest) { r.Template.Vmid = r.GetIdentity().GetVmid() },
		"two ISO files":          func(r *driverv1.CreateRequest) { r.Cdrom = "local:iso/a.iso,file=/etc/shadow" },
		"without a network":      func(r *driverv1.CreateRequest) { r.Hardware.Nics = nil },
	} {
		r := cloneRequest(true)
		spoil(r)
		if _, err := args.Clone(r, ""); !errors.Is(err, errdefs.ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
}

func TestTemplateHasOneDiskAndNoNetwork(t *testing.T) {
	id := cloneRequest(true).GetTemplate()
	req := &driverv1.CreateTemplateRequest{Identity: id, Name: "hl-template-noble", ImagePath: "/i.img", Storage: "local"}
	call, err := args.CreateTemplate(req)
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Join(call.Args, " ")
	want := "create 9000 --name hl-template-noble --description hl1:home:template@0011:1:00ff --smbios1 uuid=" + id.GetUuid() +
		" --ostype l26 --cores 1 --memory 512 --scsihw virtio-scsi-single --scsi0 local:0,import-from=/i.img,discard=on,backup=0" +
		" --boot order=scsi0 --serial0 socket --agent enabled=1 --onboot 0"
	if got != want {
		t.Errorf("arguments = %v, want %v", got, want)
	}
	if !args.ConvertToTemplate(9000).IsMutating() {
		t.Error("qm template counts as read-only, want mutating")
	}

	req.Name = "a_b"
	req.ImagePath = "i.img"
	_, err = args.CreateTemplate(req)
	expect.ErrorOf(t, "a bad one", err, errdefs.ErrInvalid, "a_b", "i.img")
}

func TestPlaceholderVMHasNeitherDisksNorNetwork(t *testing.T) {
	id := fullRequest().GetIdentity()
	id.Mark = "hl1:home:holder@k3s-1:2:00ff"
	call, err := args.CreatePlaceholder(&driverv1.CreateHolderRequest{Identity: id, Name: "hl-holder-k3s-1"})
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Join(append([]string{call.Program}, call.Args...), " ")
	want := fmt.Sprintf("qm create %d --name hl-holder-k3s-1 --description hl1:home:holder@k3s-1:2:00ff --smbios1 uuid=%s"+
		" --ostype l26 --cores 1 --memory 16 --scsihw virtio-scsi-single --onboot 0", id.GetVmid(), id.GetUuid())
	if got != want {
		t.Errorf("command = %v, want %v", got, want)
	}
	if !call.IsMutating() {
		t.Error("call mutating = false, want true")
	}
	if _, err := args.CreatePlaceholder(&driverv1.CreateHolderRequest{Identity: id, Name: "a_b"}); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("a bad name: %v", err)
	}
}

func TestMoveNamesBothVMsAndDigests(t *testing.T) {
	call := args.MoveDisk(201, "scsi1", "aa", 203, "scsi1", "bb")
	got := strings.Join(call.Args, " ")
	if want := "disk move 201 scsi1 --target-vmid 203 --target-disk scsi1 --digest aa --target-digest bb"; got != want {
		t.Errorf("call args = %q, want %q", got, want)
	}
	if !call.IsMutating() {
		t.Error("call mutating = false, want true")
	}
	if got, want := call.VMIDs(), []int32{201, 203}; !slices.Equal(got, want) {
		t.Errorf("call VMIDs = %v, want %v", got, want)
	}
	if args.GuestExecStatus(201, 7).IsMutating() {
		t.Error("qm guest exec-status counts as mutating, want read-only")
	}
	if !args.Reset(201).IsMutating() {
		t.Error("qm reset counts as read-only, want mutating")
	}
	if !args.Resume(201).IsMutating() {
		t.Error("qm resume counts as read-only, want mutating")
	}
	if !args.StopOverruling(201).IsMutating() {
		t.Error("qm stop counts as read-only, want mutating")
	}
}

func TestDestroyUnreferencedDisksIsNeverBuilt(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for _, c := range append(drawCalls(t), args.Destroy(100, true)) {
			for _, a := range c.Args {
				// A text given as a value may say anything; as an option it may not.
				if strings.HasPrefix(a, "--destroy-unreferenced") || strings.HasPrefix(a, "-destroy-unreferenced") {
					i := slices.Index(c.Args, a)
					if i == 0 || c.Args[i-1] != "--description" {
						t.Fatalf("arguments = %q, want no option %v", c.Args, a)
					}
				}
			}
		}
	})
}

func TestPurgeOnlyWhenAsked(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		for _, c := range drawCalls(t) {
			if i := slices.Index(c.Args, "--purge"); i > 0 && c.Args[i-1] != "--description" {
				t.Fatalf("arguments = %q, want no option --purge", c.Args)
			}
		}
	})
	if got := args.Destroy(201, true).Args; !slices.Contains(got, "--purge") {
		t.Errorf("Destroy = %q, want it to contain --purge", got)
	}
}

func TestMutatingCalls(t *testing.T) {
	for text, want := range map[string]bool{
		"qm create 201": true, "qm set 201 --x 1": true, "qm start 201": true, "qm stop 201": true, "qm shutdown 201": true,
		"qm destroy 201": true, "qm clone 9000 201": true, "qm template 9000": true, "qm unlock 201": true, "qm disk resize 201 scsi0 4G": true, "qm cloudinit update 201": true,
		"qm something-new 201": true, "pvesm free local:x": true, "pvesm alloc local 1 x 1G": true, "pvesh create /x": true, "pvesh set /x": true,
		"qm config 201": false, "qm list": false, "qm cloudinit dump 201 user": false, "qm guest exec 201 -- sh": false,
		"pvesm status": false, "pvesm list local": false, "pvesh get /x": false, "qm": true,
	} {
		f := strings.Fields(text)
		if got := (args.Call{Program: f[0], Args: f[1:]}).IsMutating(); got != want {
			t.Errorf("%s: Mutating = %v, want %v", text, got, want)
		}
	}
}

func TestSecretsAreMasked(t *testing.T) {
	for text, want := range map[string]string{
		"set 201 --cipassword geheim --name x":                  "set 201 --cipassword *** --name x",
		"set 201 --x a=1,password=geheim,b=2":                   "set 201 --x a=1,password=***,b=2",
		"guest exec 201 --timeout 5 -- sh -c geheim":            "guest exec 201 --timeout 5 -- sh ***",
		"create 201 --scsi0 local:0,import-from=/x --name key1": "create 201 --scsi0 local:0,import-from=/x --name key1",
	} {
		c := args.Call{Program: "qm", Args: strings.Fields(text)}
		if got := strings.Join(c.Masked(), " "); got != want {
			t.Errorf("%s\n got %s\nwant %s", text, got, want)
		}
		if !slices.Equal(c.Args, strings.Fields(text)) {
			t.Error("masking changed the arguments themselves")
		}
	}
}

func TestSizesAreWrittenInTheLargestUnit(t *testing.T) {
	for bytes, want := range map[int64]string{40 << 30: "40G", 1088 << 20: "1088M", 98 << 10: "98K", 1: "1K", (1 << 30) + 1: "1048577K"} {
		if got := args.FormatSize(bytes); got != want {
			t.Errorf("%d: Size = %v, want %v", bytes, got, want)
		}
	}
}
