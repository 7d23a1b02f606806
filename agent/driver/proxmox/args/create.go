package args

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// cloudInitSlot returns the slot for a new VM's cloud-init drive: the last free SCSI slot. Some
// images cannot see IDE or SATA drives on a q35 machine.
func cloudInitSlot(req *driverv1.CreateRequest) string {
	taken := slices.Clone(req.GetFreeSlots())
	for _, d := range diskslot.AllDisks(req.GetHardware()) {
		taken = append(taken, d.GetSlot())
	}
	return LastFreeSCSISlot(taken)
}

// LastFreeSCSISlot returns the last slot that is not taken. If all are, Proxmox rejects the result.
func LastFreeSCSISlot(taken []string) string {
	n := 30
	for n == 0 || slices.Contains(taken, fmt.Sprintf("scsi%d", n)) { // scsi0 is for the system disk
		n--
	}
	return fmt.Sprintf("scsi%d", n)
}

// CloudInitBytes is the size of the cloud-init volume that Proxmox allocates during a create.
const CloudInitBytes = 4 << 20

var (
	diskSlot   = regexp.MustCompile(`^(scsi([0-9]|[12][0-9]|30)|virtio([0-9]|1[0-5])|sata[0-5]|ide[0-3])$`)
	unusedSlot = regexp.MustCompile(`^unused\d{1,3}$`)
	macText    = regexp.MustCompile(`^[0-9A-F]{2}(:[0-9A-F]{2}){5}$`)
	guestName  = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?(\.[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?)*$`)
	uuidText   = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
	storageID  = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]*$`)
	bridgeID   = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]*$`)
	volumeID   = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]*:(?:iso|snippets)/[A-Za-z0-9_][A-Za-z0-9_.+-]*$`)
	userName   = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.-]*$`)
	tagName    = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_+.-]*$`)
	// qm validates machine and device properties. These patterns only exclude paths: a ROM file is
	// read relative to /usr/share/kvm and handed to the guest.
	machineText = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.+-]*(?:,[a-z0-9-]+=[A-Za-z0-9_.-]+)*$`)
	deviceText  = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.:;=-]*(?:,[a-z0-9-]+=[A-Za-z0-9_.:-]+)*$`)
)

// Create builds a single qm create for a complete VM: system disk imported from the image, data
// disks, cloud-init drive, user-data, addresses and identity. Only the system disk's size is
// missing, because an import uses the image's size. Create returns ErrInvalid for errors that
// Proxmox would notice only halfway, or when the VM starts.
func Create(req *driverv1.CreateRequest) (Call, error) {
	id := req.GetIdentity()
	hw := req.GetHardware()
	if err := checkCreate(req); err != nil {
		return Call{}, err
	}
	system := fmt.Sprintf("%s:0,import-from=%s", hw.GetSystemDisk().GetStorage(), req.GetImagePath())
	argv := append([]string{"--name", hw.GetName(), "--description", id.GetMark()}, newVMArgs(req, system)...)
	return qm(id.GetVmid(), "create", argv...), nil
}

// newVMArgs returns a new VM's arguments, apart from its name and mark. system is the volume or
// import source of its system disk.
func newVMArgs(req *driverv1.CreateRequest, system string) []string {
	id := req.GetIdentity()
	hw := req.GetHardware()
	slot := hw.GetSystemDisk().GetSlot()
	storage := hw.GetSystemDisk().GetStorage()
	argv := []string{
		"--smbios1", "uuid=" + id.GetUuid(),
		"--ostype", "l26",
		// The default CPU model hides AES from k3s. With "host", a VM can migrate live only between
		// hosts with the same CPU features.
		"--cpu", "host",
		"--cores", strconv.Itoa(int(hw.GetCpus())),
		"--memory", strconv.FormatInt(mebibytes(hw.GetMemoryBytes()), 10),
		"--scsihw", scsiController,
		"--" + slot, system + driveProperties(hw, hw.GetSystemDisk()),
	}

	for _, d := range hw.GetDataDisks() {
		argv = append(argv, "--"+d.GetSlot(), fmt.Sprintf("%s:%d%s", d.GetStorage(), gibibytes(d.GetSizeBytes()), driveProperties(hw, d)))
	}
	argv = append(argv, "--"+cloudInitSlot(req), storage+":cloudinit")
	if req.GetCdrom() != "" {
		argv = append(argv, "--"+diskslot.CDROM, req.GetCdrom()+",media=cdrom")
	}

	argv = append(argv,
		"--boot", "order="+slot,
		"--serial0", "socket",
		"--agent", guestAgentValue(hw),
	)
	if hw.GetFirmware() == homelabv1.Firmware_FIRMWARE_OVMF {
		argv = append(argv, "--bios", "ovmf", "--efidisk0", storage+":1,efitype=4m,pre-enrolled-keys=0")
	}
	if hw.GetMachine() != "" {
		argv = append(argv, "--machine", hw.GetMachine())
	}

	for i, n := range hw.GetNics() {
		argv = append(argv, fmt.Sprintf("--net%d", i), nicValue(n))
		// A recreation keeps an interface that the Spec lacks. With DHCP, it could put the guest on the WAN.
		if isUnmanaged := i > 0 && n.GetNetwork()+n.GetAddress()+n.GetAddress6() == ""; !isUnmanaged {
			argv = append(argv, fmt.Sprintf("--ipconfig%d", i), ipconfigValue(n))
		}
	}
	if len(hw.GetDns()) > 0 {
		argv = append(argv, "--nameserver", strings.Join(hw.GetDns(), " "))
	}
	if len(hw.GetSearch()) > 0 {
		argv = append(argv, "--searchdomain", strings.Join(hw.GetSearch(), " "))
	}

	if req.GetUser() != "" {
		argv = append(argv, "--ciuser", req.GetUser())
	}
	if req.GetUserData() != "" {
		custom := "user=" + req.GetUserData()
		if req.GetMetaData() != "" {
			custom += ",meta=" + req.GetMetaData()
		}
		if req.GetNetworkData() != "" {
			custom += ",network=" + req.GetNetworkData()
		}
		argv = append(argv, "--cicustom", custom)
	}

	for i, dev := range hw.GetPci() {
		argv = append(argv, fmt.Sprintf("--hostpci%d", i), dev)
	}
	for i, dev := range hw.GetUsb() {
		argv = append(argv, fmt.Sprintf("--usb%d", i), dev)
	}

	if hw.GetHookscript() != "" {
		argv = append(argv, "--hookscript", hw.GetHookscript())
	}
	if s := startupValue(hw.GetStartup()); s != "" {
		argv = append(argv, "--startup", s)
	}
	if len(hw.GetTags()) > 0 {
		argv = append(argv, "--tags", tagsValue(hw.GetTags()))
	}
	if hw.GetOnboot() {
		argv = append(argv, "--onboot", "1")
	}
	return withOptions(argv, hw.GetOptions())
}

func guestAgentValue(hw *homelabv1.Hardware) string {
	p := newProperties("enabled=1")
	p.putAll(hw.GetAgentOptions())
	p.put(parse.FreezeOption, hw.GetOptions()[parse.FreezeOption])
	return p.String()
}

// driveProperties returns the properties that follow the volume of a new disk.
func driveProperties(hw *homelabv1.Hardware, d *homelabv1.Disk) string {
	p := newProperties("discard=on")
	p.put("backup", backupProperty(hw, d))
	p.putAll(d.GetOptions())
	return "," + p.String()
}

// backupProperty returns a disk's property backup: 0, or nothing for a disk that backups have.
func backupProperty(hw *homelabv1.Hardware, d *homelabv1.Disk) string {
	excludedWithVM := d.GetBackup() == homelabv1.Backup_BACKUP_UNSPECIFIED && hw.GetExcludeFromBackup()
	if d.GetBackup() == homelabv1.Backup_BACKUP_EXCLUDE || excludedWithVM {
		return "0"
	}
	return ""
}

func tagsValue(list []string) string {
	tags := strings.Split(strings.ToLower(strings.Join(list, ";")), ";")
	slices.Sort(tags)
	return strings.Join(slices.Compact(tags), ";")
}

// scsiController is the SCSI controller of all our VMs, so a disk that moves between them keeps its
// controller type.
const scsiController = "virtio-scsi-single"

// CreatePlaceholder creates a VM that only holds disks temporarily. It has no disks yet, no network and
// the minimum memory that Proxmox allows, and does not start at boot.
func CreatePlaceholder(req *driverv1.CreateHolderRequest) (Call, error) {
	id := req.GetIdentity()
	faults := namedVMFaults(id, req.GetName())
	if len(faults) > 0 {
		return Call{}, errdefs.Errorf(errdefs.ErrInvalid, "cannot create a placeholder VM with %s", strings.Join(faults, ", "))
	}

	return qm(id.GetVmid(), "create",
		"--name", req.GetName(),
		"--description", id.GetMark(),
		"--smbios1", "uuid="+id.GetUuid(),
		"--ostype", "l26",
		"--cores", "1",
		"--memory", "16",
		"--scsihw", scsiController,
		"--onboot", "0",
	), nil
}

// namedVMFaults lists what is wrong with the identity and the name of a new VM.
func namedVMFaults(id *homelabv1.Identity, name string) []string {
	faults := identityFaults(id)
	if !guestName.MatchString(name) {
		faults = append(faults, fmt.Sprintf("name %q", name))
	}
	return faults
}

// identityFaults lists the parts of an identity that are not valid in a configuration.
func identityFaults(id *homelabv1.Identity) []string {
	var faults []string
	if id.GetVmid() < 100 || id.GetVmid() > 999999999 {
		faults = append(faults, fmt.Sprintf("VMID %d", id.GetVmid()))
	}
	if !uuidText.MatchString(id.GetUuid()) {
		faults = append(faults, fmt.Sprintf("uuid %q", id.GetUuid()))
	}
	if !IsValidMark(id.GetMark()) {
		faults = append(faults, fmt.Sprintf("mark %q", id.GetMark()))
	}
	return faults
}

// IsValidMark reports whether text can be written into a description as a mark.
func IsValidMark(text string) bool {
	return strings.HasPrefix(text, "hl1:") && strings.IndexFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }) < 0
}

// IsDiskSlot reports whether text is a disk slot, such as scsi1.
func IsDiskSlot(text string) bool { return diskSlot.MatchString(text) }

// IsUnusedSlot reports whether text is the slot of a detached disk, such as unused0.
func IsUnusedSlot(text string) bool { return unusedSlot.MatchString(text) }

func nicValue(n *homelabv1.Nic) string {
	p := newProperties("virtio=" + n.GetMac() + ",bridge=" + n.GetBridge())
	p.putNumber("tag", int64(n.GetVlan()))
	p.putNumber("mtu", int64(n.GetMtu()))
	p.put("firewall", map[bool]string{true: "1"}[n.GetFirewall()])
	p.putAll(n.GetOptions())
	return p.String()
}

// ipconfigValue returns a NIC's ipconfigN value for cloud-init, with IPv4 in ip and gw, and IPv6 in ip6
// and gw6.
func ipconfigValue(n *homelabv1.Nic) string {
	var parts []string
	if n.GetAddress() == "" {
		parts = append(parts, "ip=dhcp")
	}
	for _, a := range [][2]string{{n.GetAddress(), n.GetGateway()}, {n.GetAddress6(), n.GetGateway6()}} {
		if a[0] == "" {
			continue
		}
		family := ""
		if strings.Contains(a[0], ":") {
			family = "6"
		}
		parts = append(parts, "ip"+family+"="+a[0])
		if a[1] != "" {
			parts = append(parts, "gw"+family+"="+a[1])
		}
	}
	return strings.Join(parts, ",")
}

func startupValue(s *homelabv1.Startup) string {
	var parts []string
	for _, p := range []struct {
		key   string
		value int32
		zero  bool // write the value even if it is 0
	}{{"order", s.GetOrder(), s.GetOrdered()}, {"up", s.GetUpSeconds(), false}, {"down", s.GetDownSeconds(), false}} {
		if p.value > 0 || p.zero {
			parts = append(parts, fmt.Sprintf("%s=%d", p.key, p.value))
		}
	}
	return strings.Join(parts, ",")
}

// isMalformed reports whether text is set and does not match form.
func isMalformed(form *regexp.Regexp, text string) bool { return text != "" && !form.MatchString(text) }

func isAddress(s string) bool {
	a, err := netip.ParseAddr(s)
	return err == nil && a.Zone() == ""
}

// checkCreate validates a create request, and reports all faults at once.
func checkCreate(req *driverv1.CreateRequest) error {
	id := req.GetIdentity()
	hw := req.GetHardware()
	faults := namedVMFaults(id, hw.GetName())
	fault := func(is bool, format string, a ...any) {
		if is {
			faults = append(faults, fmt.Sprintf(format, a...))
		}
	}

	fault(hw.GetCpus() < 1, "%d cores", hw.GetCpus())
	fault(hw.GetMemoryBytes() < 16<<20, "%d bytes of memory", hw.GetMemoryBytes())
	if req.GetTemplate() == nil {
		fault(!isImagePath(req.GetImagePath()), "image path %q", req.GetImagePath())
	} else {
		faults = append(faults, templateFaults(id, req.GetTemplate())...)
	}

	fault(isMalformed(volumeID, req.GetCdrom()), "ISO file %q", req.GetCdrom())
	fault(isMalformed(volumeID, req.GetUserData()), "user-data %q", req.GetUserData())
	fault(isMalformed(volumeID, req.GetMetaData()), "meta-data %q", req.GetMetaData())
	fault(isMalformed(volumeID, req.GetNetworkData()), "network data %q", req.GetNetworkData())
	fault(isMalformed(volumeID, hw.GetHookscript()), "hook script %q", hw.GetHookscript())
	fault(isMalformed(userName, req.GetUser()), "user %q", req.GetUser())
	fault(isMalformed(machineText, hw.GetMachine()), "machine %q", hw.GetMachine())

	for _, d := range slices.Concat(hw.GetPci(), hw.GetUsb()) {
		fault(!deviceText.MatchString(d), "device %q", d)
	}
	for name, value := range hw.GetOptions() {
		fault(checkOption(name, value) != nil || value == "", "option %s=%q", name, value)
	}
	for _, tag := range hw.GetTags() {
		fault(!tagName.MatchString(tag), "tag %q", tag)
	}
	for _, server := range hw.GetDns() {
		fault(!isAddress(server), "DNS server %q", server)
	}
	for _, domain := range hw.GetSearch() {
		fault(!domainName.MatchString(domain), "search domain %q", domain)
	}

	fault(len(hw.GetNics()) == 0, "no network interface")
	slots := map[string]bool{}
	for _, d := range diskslot.AllDisks(hw) {
		fault(!diskSlot.MatchString(d.GetSlot()), "disk slot %q", d.GetSlot())
		fault(slots[d.GetSlot()], "two disks at %s", d.GetSlot())
		fault(!storageID.MatchString(d.GetStorage()), "storage %q of disk %s", d.GetStorage(), d.GetSlot())
		fault(d.GetSizeBytes() <= 0, "disk %s of %d bytes", d.GetSlot(), d.GetSizeBytes())
		fault(!areValidProperties(d.GetOptions()), "options %v of disk %s", d.GetOptions(), d.GetSlot())
		slots[d.GetSlot()] = true
	}

	for i, n := range hw.GetNics() {
		// A NIC without a fixed MAC address would get a new one at each create.
		fault(!macText.MatchString(n.GetMac()), "net%d: hardware address %q (upper case, with colons)", i, n.GetMac())
		fault(!bridgeID.MatchString(n.GetBridge()), "net%d: bridge %q", i, n.GetBridge())
		fault(!areValidProperties(n.GetOptions()), "net%d: options %v", i, n.GetOptions())
		fault(n.GetVlan() < 0 || n.GetVlan() > 4094, "net%d: VLAN %d", i, n.GetVlan())
		for _, address := range []string{n.GetAddress(), n.GetAddress6()} {
			_, err := netip.ParsePrefix(address)
			fault(address != "" && err != nil, "net%d: address %q with its prefix length", i, address)
		}
		for _, gateway := range []string{n.GetGateway(), n.GetGateway6()} {
			fault(gateway != "" && !isAddress(gateway), "net%d: gateway %q", i, gateway)
		}
		hasBoth := n.GetAddress() != "" && n.GetAddress6() != ""
		sameFamily := strings.Contains(n.GetAddress(), ":") == strings.Contains(n.GetAddress6(), ":")
		fault(hasBoth && sameFamily, "net%d: two addresses of one family, %s and %s", i, n.GetAddress(), n.GetAddress6())
	}

	if len(faults) > 0 {
		return errdefs.Errorf(errdefs.ErrInvalid, "cannot create a VM with %s", strings.Join(faults, ", "))
	}
	return nil
}
