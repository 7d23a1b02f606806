//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// byHand is the user-data that an administrator gives a VM: a login and the guest agent.
const byHand = `#cloud-config
hostname: Jellyfin
packages: [qemu-guest-agent]
runcmd:
- [systemctl, start, qemu-guest-agent]
users:
- {name: ubuntu, sudo: "ALL=(ALL) NOPASSWD:ALL"}
`

func TestAdoptManagesAVMThatWasCreatedByHand(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1})
	l.mustApply(l.spec, 0)

	l.stage("an imported VM", adoptImportedVM)
	l.stage("a stopped VM at a guest's VMID", adoptStoppedVM)
}

// A VM that somebody created with qm is put into the Spec as it is, and adopted. From then on it
// is like one that the product created.
func adoptImportedVM(l *lab) {
	expect.NoError(l.t, "os.WriteFile", os.WriteFile(l.host("pve1", "var/lib/vz/snippets/media.yaml"), []byte(byHand), 0o600))
	images, err := filepath.Glob(l.host("pve1", "var/lib/vz/template/homelab/*.raw"))
	if err != nil {
		l.t.Fatalf("filepath.Glob: %v", err)
	}
	if len(images) == 0 {
		l.t.Fatal("images is empty, want at least one")
	}

	address := strings.TrimSuffix(l.guests()["k3s-1"].Addresses[0], "101") + "117"
	l.qm("pve1", "create", "117", "--name", "media", "--cores", "3", "--memory", "2048", "--balloon", "1024", "--cpu", "x86-64-v2-AES", "--agent", "enabled=1",
		"--scsi0", "local:0,import-from=/var/lib/vz/template/homelab/"+filepath.Base(images[0])+",ssd=1", "--scsi1", "local:3,iothread=1", "--scsi30", "local:cloudinit",
		"--boot", "order=scsi0", "--net0", "virtio,bridge=vmbr0,firewall=1", "--ipconfig0", "ip="+address+"/24", "--ciuser", "ubuntu",
		"--cicustom", "user=local:snippets/media.yaml", "--tags", "prod;web", "--startup", "order=3,up=20", "--onboot", "1")
	l.qm("pve1", "disk", "resize", "117", "scsi0", "4G")
	l.qm("pve1", "start", "117")
	l.eventually("its guest agent answers", func() (bool, string) {
		r := run(l.t, "hl-lab", "qm", "--dir", l.dir, "pve1", "agent", "117", "ping")
		return r.exit == 0, r.String()
	})

	r := l.hlctl("import", "117", "-f", l.spec, "--write")
	r.mustExit(l.t, 0)
	r.wantStderr(l.t, "hlctl guests adopt media -f "+l.spec)

	before := l.snapshotVMs("117")
	l.mustDo(0, "guests", "adopt", "media", "-f", l.spec)
	l.mustChangeNothing(l.spec)
	conf := l.confOf("media")
	for line := range strings.SplitSeq(before["configuration pve1/117"], "\n") {
		if !strings.Contains(conf.text, line) {
			l.t.Errorf("%q was changed:\n%s", line, conf.text)
		}
	}

	text, err := os.ReadFile(l.spec)
	if err != nil {
		l.t.Fatal(err)
	}
	edited := strings.NewReplacer("cpus: 3", "cpus: 4", "tags: [prod, web]", "tags: [prod]", "balloon: 1024, ", "protection: 1, ").Replace(string(text))
	expect.NoError(l.t, "os.WriteFile", os.WriteFile(l.spec, []byte(edited), 0o600))

	l.mustApply(l.spec, 0)
	conf = l.confOf("media")
	expect.Contains(l.t, conf.text, "cores: 4", "tags: prod\n")
	expect.Absent(l.t, conf.text, "balloon")
	if !strings.Contains(conf.text, "protection: 1") {
		l.t.Errorf("it is not protected:\n%s", conf.text)
	}

	l.qm("pve1", "set", "117", "--protection", "0")
	l.mustDo(0, "guests", "stop", "media")
	l.mustDo(0, "guests", "start", "media")
	l.mustDo(0, "guests", "recreate", "media", "--destroy", "media")
	expect.DeepEqual(l.t, "addresses", l.awaitHealth("media", "healthy").Addresses, []string{address})
	l.mustApply(l.spec, 0) // protects the recreated VM
	l.mustChangeNothing(l.spec)
}

func adoptStoppedVM(l *lab) {
	l.qm("pve1", "create", "203", "--name", "old", "--memory", "4096", "--cores", "2", "--scsi0", "local:8", "--net0", "virtio,bridge=vmbr0", "--description", "by hand")
	_, settings, _ := strings.Cut(l.confOf("old").text, "\n")
	l.changeSpec(withGuestKeys("files", doc{"host": "pve1", "vmid": 203}), withGuestKeys("files", l.staticAddress(".103")))
	l.mustRefuse(l.spec, "files", "hlctl guests adopt")

	l.mustReport(l.mustDo(0, "guests", "adopt", "files"), "onUnhealthy")
	l.mustHave("old", "hl1%3Ahomelab%3Afiles%3A0%3A", settings)
	l.mustRefuse(l.spec, "files", "onUnhealthy", "hlctl guests start files")

	l.mustDo(0, "guests", "recreate", "files", "--destroy", "files")
	l.awaitHealth("files", "healthy")
}
