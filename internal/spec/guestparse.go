package spec

import (
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

// guestEntry is a parsed guest, plus the data that the checks across guests need.
type guestEntry struct {
	guest          *Guest
	key            *yaml.Node
	path           string
	node, defaults *yaml.Node // its entry, and the section defaults; each may be nil

	cloudInit userData
	hosts     []string // where it may be placed
}

// origin returns the entry that sets a key: the guest itself, or defaults. A mistake in defaults is
// then reported once, at its source.
func (e guestEntry) origin(key string) guestEntry {
	if !e.guest.Own[key] {
		e.path = "defaults"
		e.node = e.defaults
	}
	return e
}

// has reports whether the guest or defaults have a key, valid or not.
func (e guestEntry) has(key string) bool {
	return e.guest.Own[key] || valueAtPath(e.defaults, key) != nil
}

func (e guestEntry) isK3sNode() bool { return e.guest.K3s != nil }

// nodeAt returns the YAML node of the first of keys that the guest sets itself, or else the node of the
// guest's name.
func (e guestEntry) nodeAt(keys ...string) *yaml.Node {
	for _, key := range keys {
		if n := valueAtPath(e.node, key); n != nil {
			return n
		}
	}
	return e.key
}

// guestReader reads defaults and guests.
type guestReader struct {
	*reader
	*draft
	fitted map[userData]*Guest // the first guest with each cloudInit and login user
}

// perGuestKeys lists the keys that are not allowed in defaults.
var perGuestKeys = []string{"host", "count", "vmid", "dataDisks", "pci", "usb", "k3s", "was"}

// readDefaults reads the defaults section, which every guest inherits.
func (r *guestReader) readDefaults(top *mapping) guestEntry {
	base := guestEntry{path: "defaults", guest: &Guest{
		User: "ubuntu", Clone: CloneAuto, Firmware: FirmwareSeaBIOS, State: StateRunning, Backup: true, Keep: DefaultKeep,
		OnUnhealthy: PolicyRepair, OmitsPolicy: true,
		Timeouts: Timeouts{Boot: 5 * time.Minute, CloudInit: 10 * time.Minute, Join: 10 * time.Minute,
			UnwellAfter: 60 * time.Second, Soak: 30 * time.Second, Drain: time.Minute, Verify: DefaultVerifyTimeout},
	}}

	n := top.value("defaults")
	if n == nil {
		return base
	}

	m := r.readMapping(n, "defaults")
	for _, key := range perGuestKeys {
		if m.has(key) {
			r.addFault(m.by[key].key, m.pathOf(key), "belongs under a guest, not under defaults")
		}
	}
	r.readSharedKeys(m, &base)
	m.reportUnknownKeys()
	base.node = n
	return base
}

// inheritedBy returns a copy for the guest of another entry.
func (e guestEntry) inheritedBy(other entry, path string) guestEntry {
	g := *e.guest
	g.Name = other.key.Value
	g.SSHKeys = slices.Clone(g.SSHKeys)
	g.KeyFiles = slices.Clone(g.KeyFiles)
	g.NICs = slices.Clone(g.NICs)
	g.Tags = slices.Clone(g.Tags)
	g.Verify = slices.Clone(g.Verify)
	e.guest = &g
	e.key = other.key
	e.path = path
	e.node = other.value
	return e
}

// readGuest reads one guest on top of the defaults.
func (r *guestReader) readGuest(e entry, path string, base guestEntry) guestEntry {
	one := base.inheritedBy(e, path)
	g := one.guest
	m := r.readMapping(e.value, path)
	one.defaults = base.node
	g.DefaultsExclude = !base.guest.Backup
	g.Own = make(map[string]bool, len(m.order))
	m.known = append(m.known, "count") // countExpander has read it, but it may be misspelt
	for _, key := range m.order {
		g.Own[key] = true
	}

	m.setText("host", &g.Host)
	m.setText("was", &g.Was)
	m.setInteger("vmid", &g.VMID)
	r.readSharedKeys(m, &one)
	r.readDataDisks(m, g, one.cloudInit.config)
	g.PCI = readDevices(m, pciBus)
	g.USB = readDevices(m, usbBus)
	if n := m.value("k3s"); n != nil {
		g.K3s = readK3sNode(r.reader, n, m.pathOf("k3s"))
	}

	r.noteOpenGuest(one)
	r.fitCloudInit(one)
	m.reportUnknownKeys()

	if g.K3s == nil && !g.Own["onUnhealthy"] && g.OnUnhealthy == PolicyRecreate {
		g.OnUnhealthy = PolicyRestart // outside the cluster, its data has no other copy
	}
	if !one.has("onboot") {
		g.OnBoot = g.State == StateRunning
	}

	for _, need := range []string{"host", "image", "sshKeys", "networks", "cpus", "memory", "disk"} {
		if !one.has(need) && !r.mayLeaveOpen() && need != "sshKeys" { // the agent's key is enough for hlctl exec
			m.reportMissing(e.key, need, "")
		}
	}
	return one
}

var (
	userPattern = regexp.MustCompile(`^[a-z_][A-Za-z0-9_.-]{0,31}$`)
	hookPattern = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]*[A-Za-z0-9]:snippets/[A-Za-z0-9_][A-Za-z0-9_.-]*$`)
	tagPattern  = regexp.MustCompile(`^[a-z0-9_][a-z0-9_+.-]*$`)
)

// readSharedKeys reads the keys that both a guest and defaults can have. They override the entry's current
// values.
func (r *guestReader) readSharedKeys(m *mapping, e *guestEntry) {
	g := e.guest
	r.narrowHosts(m, e)
	m.setText("image", &g.Image)
	m.setText("cdrom", &g.CDROM)
	if n := m.by["clone"].value; m.has("clone") && templateHint(n.Value) != "" {
		r.addFault(n, m.pathOf("clone"), "sets the clone mode, not the source%s", templateHint(n.Value))
	} else if v, ok := readEnum[Clone](m, "clone"); ok {
		g.Clone = v
	}

	if v, ok := m.readText("user"); ok {
		switch {
		case v == "root":
			m.addFault("user", "root cannot log in on cloud images; choose another user, who will have sudo access")
		case !userPattern.MatchString(v):
			m.addFault("user", "%s is not a user name", showValue(v))
		}
		g.User = v
	}
	r.readSSHKeys(m, g)
	readCloudInit(m, e)

	if n := m.value("networks"); n != nil {
		r.readNICs(n, m.pathOf("networks"), g, m.path == "defaults")
	}
	m.setInteger("cpus", &g.CPUs)
	setParsed(m, "memory", &g.Memory, parseMemory)
	readSystemDisk(m, g)

	setWord(m, "firmware", &g.Firmware)
	readMachine(m, g)
	if v, ok := m.readText("hookscript"); ok {
		if !hookPattern.MatchString(v) {
			m.addFault("hookscript", "%s is not a snippet (e.g. local:snippets/NAME)", showValue(v))
		}
		g.HookScript = v
	}

	readStartup(m, g)
	if m.has("tags") {
		g.Tags = readTags(m)
	}
	options := readOptions(m, vmOptions)
	if options != nil {
		g.Options = mergeMaps(g.Options, options).withValues()
	}
	readPool(m, g, options)
	if m.has("verify") {
		g.Verify = readVerify(m)
	}

	m.setBoolean("onboot", &g.OnBoot)
	if v, ok := readEnum[Backup](m, "backup"); ok {
		g.Backup = v == BackupInclude
	}
	setWord(m, "state", &g.State)
	setWord(m, "onUnhealthy", &g.OnUnhealthy)
	g.OmitsPolicy = g.OmitsPolicy && !m.has("onUnhealthy")
	setParsed(m, "keep", &g.Keep, parseDaysOrDuration)

	if n := m.value("timeouts"); n != nil {
		t := r.readMapping(n, m.pathOf("timeouts"))
		t.readDuration("boot", &g.Timeouts.Boot, false)
		t.readDuration("cloudInit", &g.Timeouts.CloudInit, false)
		t.readDuration("join", &g.Timeouts.Join, false)
		t.readDuration("unwellAfter", &g.Timeouts.UnwellAfter, false)
		t.readDuration("soak", &g.Timeouts.Soak, true)
		t.readDuration("drain", &g.Timeouts.Drain, false)
		t.readDuration("verify", &g.Timeouts.Verify, true)
		t.reportUnknownKeys()
	}
}

// readSystemDisk reads the disk key: either a size, or a mapping with size, options and backup.
func readSystemDisk(m *mapping, g *Guest) {
	if n := m.value("disk"); n == nil || n.Kind != yaml.MappingNode {
		if v, ok := m.readSize("disk", parseDiskSize, MinDisk); ok {
			g.Disk = v
		}
		return
	}

	d := m.r.readMapping(m.by["disk"].value, m.pathOf("disk"))
	if v, ok := d.readSize("size", parseDiskSize, MinDisk); ok {
		g.Disk = v
	} else if !d.has("size") {
		d.reportMissing(d.node, "size", "")
	}
	g.DiskOptions = readOptions(d, diskOptions).withValues()
	g.DiskBackup, _ = readEnum[Backup](d, "backup")
	d.reportUnknownKeys()
}

// mergeMaps merges two maps. Entries of top override those of base.
func mergeMaps[M ~map[string]V, V any](base, top M) M {
	if len(base) == 0 {
		return top
	}
	all := maps.Clone(base)
	maps.Copy(all, top)
	return all
}

func readStartup(m *mapping, g *Guest) {
	n := m.value("startup")
	if n == nil {
		return
	}

	s := m.r.readMapping(n, m.pathOf("startup"))
	read := func(key string, into **int) {
		if s.has(key) && isNull(s.by[key].value) {
			*into = nil // not inherited
		} else if v, ok := s.readInt(key); ok {
			*into = &v
		}
	}
	read("order", &g.Startup.Order)
	read("up", &g.Startup.Up)
	read("down", &g.Startup.Down)
	s.reportUnknownKeys()
}

func readTags(m *mapping) []string {
	all, nodes := m.readTexts("tags")
	var tags []string
	for i, tag := range all {
		lower := strings.ToLower(tag) // Proxmox compares tags case-insensitively
		if !tagPattern.MatchString(lower) {
			m.r.addFault(nodes[i], m.pathOf("tags"), "%s is not a tag (letters, digits, _ + . and -)", showValue(tag))
		}
		tags = append(tags, lower)
	}
	slices.Sort(tags)
	return slices.Compact(tags)
}

// readNICs reads a guest's networks. Each entry is a network name or a mapping.
func (r *guestReader) readNICs(n *yaml.Node, path string, g *Guest, defaults bool) {
	g.NICs = nil
	items := r.readList(n, path)
	if n.Kind == yaml.SequenceNode && len(items) == 0 {
		r.addFault(n, path, "is empty, but a guest without a network cannot be reached")
	}

	for i, item := range items {
		at := indexPath(path, i)
		if item.Kind != yaml.MappingNode {
			if s, ok := r.readText(item, at); ok {
				g.NICs = append(g.NICs, NIC{Network: s})
			}
			continue
		}

		m := r.readMapping(item, at)
		var nic NIC
		if v, ok := m.readText("network"); ok {
			nic.Network = v
		} else if !m.has("network") {
			m.reportMissing(item, "network", "")
		}
		if n := m.value("ip"); n != nil {
			if s, ok := r.readScalar(n, m.pathOf("ip")); ok {
				nic.Address = readNICAddress(r.reader, s, n, m.pathOf("ip"), r.spec.Networks[nic.Network])
			}
		}
		if n := m.value("mac"); n != nil {
			nic.MAC = readMAC(r.reader, n, m.pathOf("mac"))
		}
		nic.Options = readOptions(m, nicOptions).withValues()

		for _, key := range []string{"ip", "mac"} {
			if defaults && m.has(key) {
				r.addFault(m.by[key].key, m.pathOf(key), "belongs under a guest, not under defaults")
			}
		}
		m.reportUnknownKeys()
		g.NICs = append(g.NICs, nic)
	}
}

// readNICAddress reads 192.0.2.212/24, a bare address, or dhcp. It reports a fault at n. network is nil if the Spec lacks it.
func readNICAddress(r *reader, s string, n *yaml.Node, path string, network *Network) netip.Prefix {
	if strings.EqualFold(s, "dhcp") {
		return netip.Prefix{}
	}

	var subnet netip.Prefix
	var gateway netip.Addr
	if network != nil {
		subnet = network.Subnet
		gateway = network.Gateway
	}

	prefix, err := netip.ParsePrefix(s)
	if err != nil {
		a, err := netip.ParseAddr(s)
		if err != nil || a.Zone() != "" {
			r.addFault(n, path, "%s is neither an address (e.g. 192.0.2.212/24) nor dhcp", showValue(s))
			return netip.Prefix{}
		}
		if !subnet.IsValid() {
			return netip.PrefixFrom(a, a.BitLen())
		}
		prefix = netip.PrefixFrom(a, subnet.Bits())
	}
	if !subnet.IsValid() {
		return prefix // the subnet is open, or its fault is already reported
	}

	switch reason := whyUnusable(subnet, prefix.Addr()); {
	case reason != "":
		r.addFault(n, path, "%s %s", prefix.Addr(), reason)
	case prefix.Addr() == gateway:
		r.addFault(n, path, "%s is the gateway of %s: choose another address", prefix.Addr(), network.Name)
	case prefix.Bits() != subnet.Bits() && prefix.Bits() < 8: // Proxmox refuses it
		r.addFault(n, path, "%s has a different prefix length than the subnet %s", prefix, subnet)
	case prefix.Bits() != subnet.Bits():
		r.warn(n, path, "%s has a different prefix length than the subnet %s, so the guest may not reach other machines", prefix, subnet)
		return prefix
	default:
		return prefix
	}
	return netip.Prefix{}
}

var macPattern = wholeMatchPattern(strings.Repeat(`([0-9A-F]{2})[-:.]?`, 5) + `([0-9A-F]{2})`)

func readMAC(r *reader, n *yaml.Node, path string) string {
	s, ok := r.readScalar(n, path)
	if !ok {
		return ""
	}

	var mac string
	if pairs := macPattern.FindStringSubmatch(strings.ToUpper(s)); pairs != nil {
		mac = strings.Join(pairs[1:], ":")
	}

	switch {
	case mac == "":
		r.addFault(n, path, "%s is not a MAC (e.g. BC:24:11:00:00:01)", showValue(s))
	case strings.IndexByte("13579BDF", mac[1]) >= 0:
		r.addFault(n, path, "%s is a multicast MAC: the second digit must be even", showValue(s))
	case mac == "00:00:00:00:00:00":
		r.addFault(n, path, "%s is not a usable MAC", showValue(s))
	default:
		return mac
	}
	return ""
}
