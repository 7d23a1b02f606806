// Package args builds the argument lists for Proxmox's programs, classifies calls as mutating or
// read-only, and masks their secrets. It does no I/O.
//
// It deliberately cannot build --destroy-unreferenced-disks, which would delete every volume of a
// VMID, no matter who created it.
package args

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Call is one invocation of a Proxmox program.
type Call struct {
	// Program is qm, pvesm, pvesh or vzdump.
	Program string
	// Args are the arguments, without the program name.
	Args []string
	// VMID is the VM that the call works on, or 0.
	VMID int32
	// Other is a second VM that the call works on, or 0.
	Other int32
	// Abortable is true if the program cleans up after SIGTERM, and gets that signal when its caller leaves.
	Abortable bool
}

// VMIDs returns the VMs that the call works on.
func (c Call) VMIDs() []int32 {
	return slices.DeleteFunc([]int32{c.VMID, c.Other}, func(id int32) bool { return id == 0 })
}

// Command returns the command line without its options, such as "qm start 201".
func (c Call) Command() string {
	words := []string{c.Program}
	for _, a := range c.Args {
		if strings.HasPrefix(a, "-") {
			break
		}
		words = append(words, a)
	}
	return strings.Join(words, " ")
}

func qm(vmid int32, verb string, rest ...string) Call {
	argv := append(strings.Fields(verb), strconv.Itoa(int(vmid)))
	return Call{Program: "qm", Args: append(argv, rest...), VMID: vmid}
}

func pvesm(argv ...string) Call { return Call{Program: "pvesm", Args: argv} }

// Start starts a VM.
func Start(vmid int32) Call { return qm(vmid, "start") }

// Stop cuts a VM's power.
func Stop(vmid int32) Call { return qm(vmid, "stop") }

// StopOverruling cuts a VM's power and aborts any shutdown in progress, which would hold the VM's
// lock until its timeout.
func StopOverruling(vmid int32) Call { return qm(vmid, "stop", "--overrule-shutdown", "1") }

// Reset presses a VM's reset button.
func Reset(vmid int32) Call { return qm(vmid, "reset") }

// Resume resumes a paused VM.
func Resume(vmid int32) Call { return qm(vmid, "resume") }

// Shutdown asks the guest to shut down, and waits up to the given seconds. It holds the VM's lock
// meanwhile, so no other call may run on the VM.
func Shutdown(vmid int32, seconds int) Call {
	return qm(vmid, "shutdown", "--timeout", strconv.Itoa(max(seconds, 1)))
}

// Unlock removes the configuration's lock.
func Unlock(vmid int32) Call { return qm(vmid, "unlock") }

// Destroy removes a stopped VM and the volumes that its configuration references, including unused
// ones. purge also removes the VM from backup jobs and similar; use it only to delete a guest
// permanently.
func Destroy(vmid int32, purge bool) Call {
	if purge {
		return qm(vmid, "destroy", "--purge", "1")
	}
	return qm(vmid, "destroy")
}

// domainName matches a DNS name. nodeName matches a single DNS label, the form of node names and of
// our VM names.
var domainName = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?$`)

var nodeName = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?$`)

// Migrate moves a VM and its local disks to another node. A running VM migrates live.
func Migrate(vmid int32, to *homelabv1.Destination) (Call, error) {
	if !nodeName.MatchString(to.GetNode()) {
		return Call{}, errdefs.Errorf(errdefs.ErrInvalid, "%q is not a valid node name", to.GetNode())
	}

	var storages []string
	for _, from := range slices.Sorted(maps.Keys(to.GetStorages())) {
		there := to.GetStorages()[from]
		if !storageID.MatchString(from) || !storageID.MatchString(there) {
			return Call{}, errdefs.Errorf(errdefs.ErrInvalid, "storage %q or %q", from, there)
		}
		storages = append(storages, from+":"+there)
	}

	argv := []string{to.GetNode(), "--online", "1", "--with-local-disks", "1"}
	if len(storages) > 0 {
		argv = append(argv, "--targetstorage", strings.Join(storages, ","))
	}
	return qm(vmid, "migrate", argv...), nil
}

// MoveToRaw replaces a disk file with a raw copy on the same storage, also while the VM runs.
func MoveToRaw(vmid int32, slot, storage, digest string) Call {
	return qm(vmid, "disk move", slot, storage, "--format", "raw", "--delete", "1", "--digest", digest)
}

// CopyDisk replaces a disk of a stopped VM with a full copy on the same storage. Proxmox detaches the old volume.
// options are the disk's settings without its volume and size.
func CopyDisk(vmid int32, slot, storage, volid string, options map[string]string, digest string) Call {
	value := storage + ":0,import-from=" + volid
	for _, name := range slices.Sorted(maps.Keys(options)) {
		value += "," + name + "=" + options[name]
	}
	return qm(vmid, "set", "--"+slot, value, "--digest", digest)
}

// FreeDetached frees the volume in a slot such as unused0.
func FreeDetached(vmid int32, slot, digest string) Call {
	return qm(vmid, "set", "--delete", slot, "--digest", digest)
}

// SetDescription sets the VM's description if the configuration still has the digest (Proxmox's
// compare-and-swap). The driver claims a VM by rewriting its unchanged description.
func SetDescription(vmid int32, description, digest string) Call {
	return qm(vmid, "set", "--description", description, "--digest", digest)
}

// SetMarker is like SetDescription, but also sets the VM's name unless that is empty, and onboot unless that is nil.
func SetMarker(vmid int32, description, name string, onboot *bool, digest string) (Call, error) {
	if name != "" && !nodeName.MatchString(name) {
		return Call{}, errdefs.Errorf(errdefs.ErrInvalid, "%q is not a valid VM name", name)
	}

	options := map[string]string{"name": name}
	if onboot != nil {
		options["onboot"] = map[bool]string{false: "0", true: "1"}[*onboot]
	}
	return qm(vmid, "set", append(appendOptions(nil, options), "--description", description, "--digest", digest)...), nil
}

// SetBootOrder sets a VM's boot order.
func SetBootOrder(vmid int32, devices []string, digest string) Call {
	return qm(vmid, "set", "--boot", "order="+strings.Join(devices, ";"), "--digest", digest)
}

// MoveDisk reassigns a disk to a slot of another VM, if both configurations still have their
// digests. Proxmox renames the volume for the new VM.
func MoveDisk(from int32, slot, fromDigest string, to int32, toSlot, toDigest string) Call {
	c := qm(from, "disk move", slot, "--target-vmid", strconv.Itoa(int(to)), "--target-disk", toSlot,
		"--digest", fromDigest, "--target-digest", toDigest)
	c.Other = to
	return c
}

// AttachVolume puts an existing volume into a slot. value is the volume with its options.
func AttachVolume(vmid int32, slot, value, digest string) Call {
	return qm(vmid, "set", "--"+slot, value, "--digest", digest)
}

// Resize sets a disk's size to bytes, rounded up to a KiB.
func Resize(vmid int32, slot string, bytes int64) Call {
	return qm(vmid, "disk resize", slot, FormatSize(bytes))
}

// RefreshDiskSize sets a disk to the value that it has. Proxmox then writes the volume's real size into the configuration.
func RefreshDiskSize(vmid int32, slot, value, digest string) Call {
	return qm(vmid, "set", "--"+slot, value, "--digest", digest)
}

// CPUs are the CPU settings to change. A zero field is left unchanged.
type CPUs struct {
	// Cores is the number of cores per socket.
	Cores, Sockets int32
	// Plugged is the number of vCPUs that are plugged in at start.
	Plugged int32
}

// SetCPUsAndMemory changes the CPUs and memory if the configuration still has the digest. A zero value is left
// unchanged.
func SetCPUsAndMemory(vmid int32, cpus CPUs, memoryBytes int64, digest string) Call {
	var rest []string
	for _, o := range []struct {
		name  string
		value int64
	}{
		{"--cores", int64(cpus.Cores)}, {"--sockets", int64(cpus.Sockets)}, {"--vcpus", int64(cpus.Plugged)},
		{"--memory", mebibytes(memoryBytes)},
	} {
		if o.value > 0 {
			rest = append(rest, o.name, strconv.FormatInt(o.value, 10))
		}
	}
	return qm(vmid, "set", append(rest, "--digest", digest)...)
}

// AddToPool puts a VM into a resource pool.
func AddToPool(vmid int32, pool string) Call {
	argv := []string{"set", "/pools/" + pool}
	if strings.Contains(pool, "/") { // a nested pool, which only newer releases support
		argv = []string{"set", "/pools", "--poolid", pool}
	}
	return Call{Program: "pvesh", Args: append(argv, "--vms", strconv.Itoa(int(vmid))), VMID: vmid}
}

// Pool is the option for a VM's resource pool. No call of qm has it.
const Pool = "pool"

// ChangePool moves a VM between two pools, of which one may be empty. It is one call, so no backup job finds the VM in neither.
func ChangePool(vmid int32, from, to string) Call {
	call := AddToPool(vmid, cmp.Or(to, from))
	switch {
	case to == "":
		call.Args = append(call.Args, "--delete", "1")
	case from != "":
		call.Args = append(call.Args, "--allow-move", "1")
	}
	return call
}

// GrantRoles grants roles on one VM to users, groups and API tokens.
func GrantRoles(vmid int32, users, groups, tokens, roles []string, propagate bool) Call {
	argv := []string{"set", "/access/acl", "--path", fmt.Sprintf("/vms/%d", vmid), "--roles", strings.Join(roles, ",")}
	for _, who := range []struct {
		option string
		names  []string
	}{{"--users", users}, {"--groups", groups}, {"--tokens", tokens}} {
		if len(who.names) > 0 {
			argv = append(argv, who.option, strings.Join(who.names, ","))
		}
	}
	below := "0"
	if propagate {
		below = "1"
	}
	return Call{Program: "pvesh", Args: append(argv, "--propagate", below), VMID: vmid}
}

// GuestExec runs a command through the guest agent, and waits up to the given seconds.
func GuestExec(vmid int32, seconds int, stdin bool, argv []string) Call {
	rest := []string{"--timeout", strconv.Itoa(max(seconds, 1))}
	if stdin {
		rest = append(rest, "--pass-stdin", "1")
	}
	return qm(vmid, "guest exec", append(append(rest, "--"), argv...)...)
}

// GuestExecStatus queries the status of a command in a guest. The guest agent reports a finished
// command only once.
func GuestExecStatus(vmid int32, pid int64) Call {
	return qm(vmid, "guest exec-status", strconv.FormatInt(pid, 10))
}

// ListStorages lists the status and space of all storages.
func ListStorages() Call { return pvesm("status") }

// SetContent sets the content types of a storage, if storage.cfg still has the digest.
func SetContent(storage string, content []string, digest string) Call {
	return pvesm("set", storage, "--content", strings.Join(content, ","), "--digest", digest)
}

// ListVolumes lists the volumes of a VMID (or all, if vmid is 0) on a storage.
func ListVolumes(storage string, vmid int32) Call {
	if vmid == 0 {
		return pvesm("list", storage)
	}
	return Call{Program: "pvesm", Args: []string{"list", storage, "--vmid", strconv.Itoa(int(vmid))}, VMID: vmid}
}

// FreeVolume removes one volume, by name.
func FreeVolume(volid string, vmid int32) Call {
	return Call{Program: "pvesm", Args: []string{"free", volid}, VMID: vmid}
}

// FormatSize formats a size for Proxmox. It rounds up to whole KiB, and uses the largest unit that
// divides the result.
func FormatSize(bytes int64) string {
	k := (bytes + 1023) / 1024
	switch {
	case k%(1<<20) == 0:
		return strconv.FormatInt(k>>20, 10) + "G"
	case k%(1<<10) == 0:
		return strconv.FormatInt(k>>10, 10) + "M"
	}
	return strconv.FormatInt(k, 10) + "K"
}

func mebibytes(bytes int64) int64 { return (bytes + 1<<20 - 1) >> 20 }

func gibibytes(bytes int64) int64 { return (bytes + 1<<30 - 1) >> 30 }

// readOnlyCalls lists the read-only calls by their first words. Every other call counts as mutating. "qm
// guest" is listed because only the caller knows what its command does.
var readOnlyCalls = map[string]bool{
	"qm config": true, "qm pending": true, "qm status": true, "qm list": true, "qm listsnapshot": true,
	"qm showcmd": true, "qm help": true, "qm cloudinit dump": true, "qm cloudinit pending": true,
	"qm agent": true, "qm guest": true, "qm wait": true,
	"pvesm status": true, "pvesm list": true, "pvesm path": true, "pvesm help": true, "pvesm extractconfig": true,
	"pvesh get": true, "pvesh ls": true, "pvesh usage": true, "pvesh help": true,
}

// IsMutating reports whether a call counts as a change, even if it fails. No other code classifies
// calls.
func (c Call) IsMutating() bool {
	for n := min(2, len(c.Args)); n > 0; n-- {
		if readOnlyCalls[c.Program+" "+strings.Join(c.Args[:n], " ")] {
			return false
		}
	}
	return true
}

var secretOption = regexp.MustCompile(`(?i)^--?(cipassword|password|secret|token|key)$`)
var secretPart = regexp.MustCompile(`(?i)((?:^|[,\s?&-])(?:cipassword|password|secret|token|passwd)=)[^,\s&]+`)

// Masked returns the arguments with secrets replaced by "***". For a command in a guest it shows
// only the program, because any of its arguments could be secret.
func (c Call) Masked() []string {
	out := make([]string, 0, len(c.Args))
	hide := false
	guest := 0
	for i, a := range c.Args {
		switch {
		case hide:
			a = "***"
			hide = false
		case guest == 1:
			guest = 2
		case guest == 2:
			return append(out, "***")
		case a == "--" && i > 1 && c.Args[0] == "guest":
			guest = 1
		case secretOption.MatchString(a):
			hide = true
		default:
			a = secretPart.ReplaceAllString(a, "${1}***")
		}
		out = append(out, a)
	}
	return out
}
