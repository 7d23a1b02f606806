package years

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/test/years/oracle"
)

const (
	mainSpec  = "home"
	otherSpec = "staging"

	dataSlot   = "scsi1"
	systemSlot = "scsi0"
	k3sStorage = "/var/lib/rancher/k3s/storage"

	// jobTime is the default of backups.schedule.
	jobTime      = 2 * time.Hour
	windowOpens  = 4 * time.Hour
	windowCloses = 6 * time.Hour
)

var (
	defaultRetention = oracle.Retention{Days: 3, Weeks: 2}
	storageRetention = oracle.Retention{Days: 7, Weeks: 4}
	retentions       = []oracle.Retention{{Days: 2, Weeks: 1}, defaultRetention, storageRetention}

	// image is a disk with only a boot sector's signature.
	image = slices.Concat(make([]byte, 510), []byte{0x55, 0xaa}, make([]byte, 3584))
)

type role string

const (
	plain  role = ""
	server role = "server"
	worker role = "agent"
)

// entry is a guest as the user has written it into a Spec.
type entry struct {
	name, spec, host, address string
	role                      role
	// mount is where the data disk is mounted; empty for a guest without one.
	mount     string
	memoryGiB int
	// ownVMID is the VMID of a VM that the owner has created, and that homelab adopts; zero for any other guest.
	ownVMID int32
	// vmid is the VMID in the Spec; zero if homelab chooses one.
	vmid int32
	// hasUnnamedDisk says that the Spec lacks the data disk.
	hasUnnamedDisk bool
	// recreations counts the commands that recreate the guest now.
	recreations int
	// wasAskedToLeave says that the user has typed `k3s remove` for the guest at some time.
	wasAskedToLeave bool
}

func (e *entry) isAdopted() bool { return e.ownVMID != 0 }

func (e *entry) ownMAC() string { return fmt.Sprintf("BC:24:11:00:01:%02d", e.ownVMID%100) }

// hostNames returns the hosts. The first one runs the controller.
func (s start) hostNames() []string {
	switch {
	case s.hosts == oneHost:
		return []string{"pve1"}
	case s.hosts == standalone && s.servers < 3:
		return []string{"pve1", "pve2"}
	}
	return []string{"pve1", "pve2", "pve3"}
}

// entries returns the guests. With k3s, photos is a worker with a claim.
func (s start) entries() []*entry {
	hosts := s.hostNames()
	last := hosts[len(hosts)-1]
	all := []*entry{{name: "photos", host: last, mount: "/srv"}}
	if s.servers == 0 {
		all = append(all, &entry{name: "files", host: hosts[0], mount: "/srv", hasUnnamedDisk: s.has(unnamedDisks)})
	} else {
		all[0].role = worker
		all[0].mount = k3sStorage
	}

	for i := range s.servers {
		all = append(all, &entry{name: fmt.Sprint("server-", i+1), host: hosts[i%len(hosts)], role: server})
	}
	if s.has(adoptedVM) {
		all = append(all, &entry{name: "media", host: hosts[0], mount: "/srv", ownVMID: 117})
	}
	if s.has(secondSpec) {
		all = append(all, &entry{name: "notes", spec: otherSpec, host: last, mount: "/srv", hasUnnamedDisk: s.has(unnamedDisks)})
	}

	for i, e := range all {
		e.address = fmt.Sprint(subnet, 20+i)
		e.memoryGiB = 2
		if e.spec == "" {
			e.spec = mainSpec
		}
		if e.role != plain && s.has(foreignCluster) {
			e.ownVMID = int32(120 + i)
			e.vmid = e.ownVMID
		}
	}
	return all
}

func (s start) specNames() []string {
	if s.has(secondSpec) {
		return []string{otherSpec, mainSpec}
	}
	return []string{mainSpec}
}

func (e *entry) String() string {
	keys := []string{"host: " + e.host, fmt.Sprintf("memory: %dGiB", e.memoryGiB)}
	nic := fmt.Sprintf("network: lan, ip: %s/24", e.address)
	if e.role != plain {
		keys = append(keys, fmt.Sprintf("k3s: {role: %s}", e.role))
	}
	if e.vmid != 0 {
		keys = append(keys, fmt.Sprint("vmid: ", e.vmid))
		nic += fmt.Sprintf(", mac: %q", e.ownMAC())
	}
	keys = append(keys, "networks: [{"+nic+"}]")

	switch {
	case e.mount == "", e.hasUnnamedDisk:
	case e.isAdopted():
		keys = append(keys, "dataDisks: [{slot: scsi1, size: 32GiB}]")
	default:
		keys = append(keys, fmt.Sprintf("dataDisks: [{slot: scsi1, size: 32GiB, mount: %s}]", e.mount))
	}
	return fmt.Sprintf("  %s: {%s}\n", e.name, strings.Join(keys, ", "))
}

// writeSpec writes the file of a Spec as the user wants it now, and returns its path.
func (w *world) writeSpec(name string) string {
	var b strings.Builder
	fmt.Fprintf(&b, `apiVersion: homelab/v1
name: %s
networks:
  lan: {subnet: %s0/24, gateway: %[2]s254, dns: [%[2]s254]}
images:
  noble: {url: "file://%s", sha256: %x}
defaults:
  image: noble
  user: ubuntu
  sshKeys: [%q]
  disk: 10GiB
hosts:
`, name, subnet, w.Path("files/noble.img"), sha256.Sum256(image), w.userKey)
	for _, h := range w.hosts {
		if !h.isRemoved {
			fmt.Fprintf(&b, "  %s: {bridges: {lan: vmbr0}, storage: {disks: local, images: local, snippets: local}}\n", h.Name)
		}
	}

	b.WriteString("guests:\n")
	for _, e := range w.entries {
		if e.spec == name {
			b.WriteString(e.String())
		}
	}

	b.WriteString("backups:\n  storage: nas\n")
	if !w.start.has(weeklyTest) {
		b.WriteString("  test: \"off\"\n")
	}
	if name == mainSpec && w.retention != (oracle.Retention{}) {
		fmt.Fprintf(&b, "  retention: %v\n", w.retention)
	}

	if w.start.has(autoHeal) {
		b.WriteString("heal: auto\n")
	}
	if w.start.has(updateWindow) {
		fmt.Fprintf(&b, "updates: {window: \"daily %02.0f:00-%02.0f:00 UTC\"}\n", windowOpens.Hours(), windowCloses.Hours())
	}
	if name == mainSpec && w.start.servers > 0 {
		fmt.Fprintf(&b, "k3s:\n  version: %s\n  snapshots: {keep: 2}\n  source: {script: %q, binary: %q}\n",
			w.offerK3s(), w.Path("files/install.sh"), w.Path("files/k3s"))
	}

	w.Write(name+".yaml", []byte(b.String()))
	return w.Path(name + ".yaml")
}

// offerK3s returns the version of k3s that the user wants, and writes a binary that passes for it and for all earlier ones.
func (w *world) offerK3s() (version string) {
	var binary []byte
	for patch := range w.k3sPatch + 1 {
		version = fmt.Sprintf("v1.35.%d+k3s1", patch)
		binary = append(binary, version...)
	}
	w.Write("files/k3s", binary)
	return version
}
