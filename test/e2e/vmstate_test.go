//go:build e2e

package e2e

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/test/expect"
)

// vmIdentity identifies a guest's VM, as read from its configuration on the host.
type vmIdentity struct {
	host, vmid, uuid string
	macs             []string
	generation       int
}

var (
	markLine = regexp.MustCompile(`(?m)^#(hl1.*)$`)
	uuidLine = regexp.MustCompile(`(?m)^smbios1: .*uuid=([0-9a-f-]+)`)
	macLine  = regexp.MustCompile(`(?m)^net\d+: \w+=([0-9A-Fa-f:]+)`)
)

func (l *lab) identityOf(guest string) vmIdentity {
	l.t.Helper()
	c := l.confOf(guest)
	p := vmIdentity{host: c.host, vmid: c.vmid}
	if m := uuidLine.FindStringSubmatch(c.text); m != nil {
		p.uuid = m[1]
	}
	for _, m := range macLine.FindAllStringSubmatch(c.text, -1) {
		p.macs = append(p.macs, m[1])
	}
	if m := markLine.FindStringSubmatch(c.text); m != nil {
		mark, _ := url.PathUnescape(m[1])
		if parts := strings.Split(mark, ":"); len(parts) == 5 {
			p.generation, _ = strconv.Atoi(parts[3])
		}
	}

	if p.uuid == "" || len(p.macs) == 0 || p.generation == 0 {
		l.t.Fatalf("%s has no uuid, MAC or mark:\n%s", guest, c.text)
	}
	return p
}

// mustBeRecreated checks that the guest has its old identity in the next generation. With several, it may be a later
// generation, because a kill can cost one.
func (p vmIdentity) mustBeRecreated(l *lab, guest string, several bool) {
	l.t.Helper()
	now := l.identityOf(guest)
	if now.host != p.host {
		l.t.Errorf("%s: now.host = %v, want %v", guest, now.host, p.host)
	}
	if now.vmid != p.vmid {
		l.t.Errorf("%s: now.vmid = %v, want %v", guest, now.vmid, p.vmid)
	}
	if now.uuid != p.uuid {
		l.t.Errorf("%s: now.uuid = %v, want %v", guest, now.uuid, p.uuid)
	}
	if !slices.Equal(now.macs, p.macs) {
		l.t.Errorf("%s: now.macs = %v, want %v", guest, now.macs, p.macs)
	}
	if now.generation <= p.generation || now.generation > p.generation+1 && !several {
		l.t.Errorf("%s has generation %d, want the one after %d", guest, now.generation, p.generation)
	}
}

// volumeFile returns where a volume is.
func (l *lab) volumeFile(host, volid string) string {
	storage, volume, _ := strings.Cut(volid, ":")
	return map[string]string{
		"local":     l.host(host, "var/lib/vz/images", volume),
		"local-zfs": l.host(host, "dev/zvol/rpool/data", volume),
		"local-lvm": l.host(host, "dev/pve", volume),
	}[storage]
}

var dataLine = regexp.MustCompile(`(?m)^scsi1: ([^,\n]+)`)

// dataFile returns the file of a guest's data disk.
func (l *lab) dataFile(guest string) string {
	l.t.Helper()
	c := l.confOf(guest)
	m := dataLine.FindStringSubmatch(c.text)
	if m == nil {
		l.t.Fatalf("%s has no data disk:\n%s", guest, c.text)
	}
	return l.volumeFile(c.host, m[1])
}

// Where on a data disk something is written: at its begin and far behind.
var dataPlaces = []int64{0, 700 << 20}

// dataText returns what is written on a guest's data disk, more than a block.
func dataText(guest string, place int64) []byte {
	return []byte(strings.Repeat(fmt.Sprintf("what %s must not lose at %d\n", guest, place), 500))
}

// writeData writes directly into the file of a guest's data disk.
func (l *lab) writeData(guest string) {
	l.t.Helper()
	l.writeDataOf(guest, guest)
}

// writeDataOf is like writeData for a guest that once had the name writer.
func (l *lab) writeDataOf(writer, guest string) {
	l.t.Helper()
	f, err := os.OpenFile(l.dataFile(guest), os.O_WRONLY, 0)
	if err != nil {
		l.t.Fatal(err)
	}
	defer f.Close()
	for _, place := range dataPlaces {
		if _, err := f.WriteAt(dataText(writer, place), place); err != nil {
			l.t.Fatal(err)
		}
	}
}

// mustHaveData wants a guest's data disk to be attached, as large as it was and
// with all that was written.
func (l *lab) mustHaveData(guests ...string) {
	l.t.Helper()
	for _, guest := range guests {
		l.mustHaveDataOf(guest, guest)
	}
}

// mustHaveDataOf is like mustHaveData for a guest that had the name writer when the data was written.
func (l *lab) mustHaveDataOf(writer, guest string) {
	l.t.Helper()
	file := l.dataFile(guest)
	f, err := os.Open(file)
	if err != nil {
		l.t.Errorf("the data disk of %s: %v", guest, err)
		return
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		l.t.Fatalf("the data disk of %s: Stat: %v", guest, err)
	}
	if got := info.Size(); got != 1<<30 {
		l.t.Errorf("the data disk of %s: size = %v, want %v", guest, got, 1<<30)
	}

	for _, place := range dataPlaces {
		want := dataText(writer, place)
		got := make([]byte, len(want))
		if _, err := f.ReadAt(got, place); err != nil {
			l.t.Fatalf("ReadAt: %v", err)
		}
		if string(got) != string(want) {
			l.t.Errorf("the data of %s at %d in %s is %.60q, want %.60q", guest, place, file, got, want)
		}
	}
}

// mustHaveNoPlaceholder wants all placeholder VMs to be gone.
func (l *lab) mustHaveNoPlaceholder() {
	l.t.Helper()
	for _, c := range l.confs() {
		if strings.HasPrefix(c.name, "hl-holder-") {
			l.t.Errorf("%s is left on %s:\n%s", c.name, c.host, c.text)
		}
	}
}

// guestFingerprints returns everything of the guests' VMs that must stay byte for byte: their
// configurations, and what was written on their data disks.
func (l *lab) guestFingerprints(guests ...string) map[string]string {
	l.t.Helper()
	all := map[string]string{}
	for _, guest := range guests {
		c := l.confOf(guest)
		all["configuration of "+guest] = c.text
		for _, volid := range l.volumes(c.host) {
			if !strings.Contains(c.text, volid) {
				continue
			}
			all["volume "+volid+" on "+c.host] = "there"
			if strings.Contains(c.text, "scsi1: "+volid) {
				data, err := readSparseFile(l.volumeFile(c.host, volid))
				if err != nil {
					l.t.Fatal(err)
				}
				all["data of "+guest] = string(data)
			}
		}
	}
	return all
}

// mustHaveFingerprints checks that the result of guestFingerprints has not changed.
func (l *lab) mustHaveFingerprints(before map[string]string, guests ...string) {
	l.t.Helper()
	now := l.guestFingerprints(guests...)
	for _, what := range slices.Sorted(maps.Keys(before)) {
		if now[what] != before[what] {
			l.t.Errorf("%s was touched: %.800q, was %.800q", what, now[what], before[what])
		}
	}
	if len(now) != len(before) {
		l.t.Errorf("there is more than before: %q, was %q", slices.Sorted(maps.Keys(now)), slices.Sorted(maps.Keys(before)))
	}
}

// guestsExcept returns the lab's guests but one.
func (l *lab) guestsExcept(guest string) []string {
	l.t.Helper()
	var list []string
	for _, c := range l.confs() {
		if c.name != guest && !strings.HasPrefix(c.name, "hl-") {
			list = append(list, c.name)
		}
	}
	return list
}

// etcdFiles returns the folder of the certificates of a server guest's etcd.
func (l *lab) etcdFiles(guest string) string {
	l.t.Helper()
	return filepath.Join(l.guestFiles(guest), "var/lib/rancher/k3s/server/tls/etcd")
}

// vmSnapshot has the configurations and the volume data of some VMs on all hosts.
type vmSnapshot map[string]string

// snapshotVMs looks at the VMs with the given VMIDs.
func (l *lab) snapshotVMs(vmids ...string) vmSnapshot {
	l.t.Helper()
	k := vmSnapshot{}
	for _, c := range l.confs() {
		if slices.Contains(vmids, c.vmid) {
			k["configuration "+c.host+"/"+c.vmid] = c.text
		}
	}

	for _, vmid := range vmids {
		for _, pattern := range []string{
			"var/lib/vz/images/" + vmid + "/*", "dev/zvol/rpool/data/*-" + vmid + "-*", "dev/pve/*-" + vmid + "-*",
		} {
			files, err := filepath.Glob(l.path("hosts/*/root", pattern))
			if err != nil {
				l.t.Fatal(err)
			}
			for _, file := range files {
				info, err := os.Stat(file)
				if err != nil {
					l.t.Fatal(err)
				}
				if info.IsDir() {
					continue // a guest's files, which keep changing
				}
				data, err := readSparseFile(file)
				if err != nil {
					l.t.Fatal(err)
				}
				k["volume "+strings.TrimPrefix(file, l.path("hosts"))] = fmt.Sprintf("%d bytes, %x", info.Size(), sha256.Sum256(data))
			}
		}
	}

	if len(k) == 0 {
		l.t.Fatalf("there is nothing of VMs %q", vmids)
	}
	return k
}

// mustBeAsBefore checks that the VMs match their vmSnapshot byte for byte, with nothing added.
func (l *lab) mustBeAsBefore(before vmSnapshot, after string, vmids ...string) {
	l.t.Helper()
	now := l.snapshotVMs(vmids...)
	for what, was := range before {
		if is, ok := now[what]; !ok {
			l.t.Errorf("%s: %s is gone", after, what)
		} else if is != was {
			l.t.Errorf("%s: %s was changed.\nbefore:\n%s\nnow:\n%s", after, what, was, is)
		}
	}
	for what := range now {
		if _, ok := before[what]; !ok {
			l.t.Errorf("%s: there is %s now", after, what)
		}
	}
}

// mustBeConfiguredAs wants the configuration of one VM, HOST/VMID, to be as it was;
// the disks of one that runs change.
func (l *lab) mustBeConfiguredAs(before vmSnapshot, vm string) {
	l.t.Helper()
	_, vmid, _ := strings.Cut(vm, "/")
	if was, is := before["configuration "+vm], l.snapshotVMs(vmid)["configuration "+vm]; is != was {
		l.t.Errorf("VM %s was changed.\nbefore:\n%s\nnow:\n%s", vm, was, is)
	}
}

// mustHave wants lines in the configuration of a guest's VM.
func (l *lab) mustHave(guest string, lines ...string) {
	l.t.Helper()
	text := l.confOf(guest).text
	for _, line := range lines {
		if !strings.Contains(text, line) {
			l.t.Errorf("%s lacks %q:\n%s", guest, line, text)
		}
	}
}

// mustBeUnchanged wants the guest to have the same VM as before.
func (p vmIdentity) mustBeUnchanged(l *lab, guest string) {
	l.t.Helper()
	expect.DeepEqual(l.t, "VM of "+guest, l.identityOf(guest), p)
}

// mustHavePower wants the VM of a guest to be "running" or "stopped".
func (l *lab) mustHavePower(guest, want string) {
	l.t.Helper()
	c := l.confOf(guest)
	expect.Equal(l.t, "power of "+guest, strings.TrimSpace(l.qm(c.host, "status", c.vmid)), "status: "+want)
}

// destroyByHand destroys the VMs of guests with qm.
func (l *lab) destroyByHand(guests ...string) {
	l.t.Helper()
	for _, guest := range guests {
		c := l.confOf(guest)
		l.qm(c.host, "stop", c.vmid)
		l.qm(c.host, "destroy", c.vmid, "--purge")
	}
}

func (l *lab) hasVMNamed(name string) bool {
	return slices.ContainsFunc(l.confs(), func(c conf) bool { return c.name == name })
}
