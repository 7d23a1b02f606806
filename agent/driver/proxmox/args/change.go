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
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/setting"
)

// change builds one qm set call. Several settings may be properties of the same key.
type change struct {
	hw   *homelabv1.Hardware
	have map[string]string // the current configuration, with pending changes applied
	next map[string]string // the wanted configuration
}

// Change sets the named settings to their values in hw, if the configuration still has the digest.
// have is the VM's configuration with pending changes applied. The call has no arguments if nothing
// differs. A setting with a dot (net0.firewall) changes one property of a disk or interface, and
// keeps the others. Change does not resize disks.
func Change(vmid int32, hw *homelabv1.Hardware, settings []string, have map[string]string, digest string) (Call, error) {
	c := &change{hw: hw, have: have, next: maps.Clone(have)}
	for _, name := range settings {
		if err := c.addSetting(name); err != nil {
			return Call{}, err
		}
	}

	var argv, remove []string
	for _, key := range slices.Sorted(maps.Keys(c.next)) {
		if c.next[key] != have[key] {
			argv = append(argv, "--"+key, c.next[key])
		}
	}
	for _, key := range slices.Sorted(maps.Keys(have)) {
		if _, stays := c.next[key]; !stays {
			remove = append(remove, key)
		}
	}

	if len(argv)+len(remove) == 0 {
		return Call{}, nil
	}
	if len(remove) > 0 {
		argv = append(argv, "--delete", strings.Join(remove, ","))
	}
	return qm(vmid, "set", append(argv, "--digest", digest)...), nil
}

// Revert discards the pending changes of the given keys.
func Revert(vmid int32, keys []string, digest string) Call {
	return qm(vmid, "set", "--revert", strings.Join(keys, ","), "--digest", digest)
}

// RenewCloudInit writes a running VM's cloud-init drive again. Proxmox does that by itself only at a start.
func RenewCloudInit(vmid int32) Call { return qm(vmid, "cloudinit update") }

// Keys returns the settings that a qm set call changes or removes.
func (c Call) Keys() []string { return slices.Sorted(maps.Keys(c.Values())) }

// Values returns what a qm set call sets, by key. A key that it removes has the value "".
func (c Call) Values() map[string]string {
	values := map[string]string{}
	for i := 2; i+1 < len(c.Args); i += 2 {
		switch name := strings.TrimPrefix(c.Args[i], "--"); name {
		case "digest":
		case "delete":
			for key := range strings.SplitSeq(c.Args[i+1], ",") {
				values[key] = ""
			}
		default:
			values[name] = c.Args[i+1]
		}
	}
	return values
}

func (c *change) addSetting(name string) error {
	hw := c.hw
	switch s := setting.ParseName(name); {
	case s.Is(setting.Options), s.IsOption(setting.Pool, Pool):
		return c.setOption(s.Option)
	case diskSlot.MatchString(s.Device):
		return c.setDisk(s.Device, s.Option)
	case netKey.MatchString(s.Device):
		return c.setNIC(s.Position(), s.Option)
	case s.IsDevice(setting.CPUs):
		c.setCPUs()
	case s.IsDevice(setting.Memory):
		c.put("memory", strconv.FormatInt(mebibytes(hw.GetMemoryBytes()), 10))
	case s.IsDevice(setting.Machine):
		c.put("machine", hw.GetMachine())
	case s.IsDevice(setting.Hookscript):
		c.put("hookscript", hw.GetHookscript())
	case s.IsDevice(setting.Startup):
		c.put("startup", startupValue(hw.GetStartup()))
	case s.IsDevice(setting.Tags):
		c.put("tags", tagsValue(hw.GetTags()))
	case s.IsDevice(setting.OnBoot):
		c.put("onboot", map[bool]string{true: "1"}[hw.GetOnboot()])
	case s.IsDevice(setting.Backup):
		for _, d := range diskslot.AllDisks(hw) {
			if err := c.setDisk(d.GetSlot(), "backup"); err != nil {
				return err
			}
		}
	case s.IsDevice(setting.PCI):
		c.setDevices("hostpci", hw.GetPci())
	case s.IsDevice(setting.USB):
		c.setDevices("usb", hw.GetUsb())
	default:
		return errdefs.Errorf(errdefs.ErrUnsupported, "this driver cannot change %q", name)
	}
	return nil
}

// put sets a key, or removes it if the value is empty.
func (c *change) put(key, value string) {
	if value == "" {
		delete(c.next, key)
	} else {
		c.next[key] = value
	}
}

// setCPUs divides the CPUs among the VM's sockets. It uses one socket if they do not divide evenly.
func (c *change) setCPUs() {
	want := int(c.hw.GetCpus())
	number := func(key string) int {
		n, _ := strconv.Atoi(c.have[key])
		return max(n, 1)
	}
	if number("sockets")*number("cores") == want {
		return
	}

	sockets := number("sockets")
	if want%sockets != 0 {
		sockets = 1
	}
	c.put("cores", strconv.Itoa(want/sockets))
	if c.have["sockets"] != "" {
		c.put("sockets", strconv.Itoa(sockets))
	}
	if c.have["vcpus"] != "" {
		c.put("vcpus", strconv.Itoa(want))
	}
}

var netKey = regexp.MustCompile(`^net\d+$`)

// setNIC changes the interface at a position, or one of its properties. The position may differ from
// the N in an existing netN key.
func (c *change) setNIC(position int, part string) error {
	numbers := c.nicNumbers()

	wanted := position < len(c.hw.GetNics())
	if wanted && !areValidProperties(c.hw.GetNics()[position].GetOptions()) {
		return errdefs.Errorf(errdefs.ErrInvalid, "options %v of net%d", c.hw.GetNics()[position].GetOptions(), position)
	}

	if position >= len(numbers) {
		n := 0
		for c.next[fmt.Sprintf("net%d", n)] != "" {
			n++
		}
		if wanted {
			c.put(fmt.Sprintf("net%d", n), nicValue(c.hw.GetNics()[position]))
			c.put(fmt.Sprintf("ipconfig%d", n), ipconfigValue(c.hw.GetNics()[position]))
		}
		return nil
	}

	key := fmt.Sprintf("net%d", numbers[position])
	addresses := fmt.Sprintf("ipconfig%d", numbers[position])
	if !wanted {
		c.put(key, "")
		c.put(addresses, "")
		return nil
	}

	want := c.hw.GetNics()[position]
	if part == "ip" {
		value := newProperties(c.next[addresses])
		for _, name := range []string{"", "ip", "gw"} { // keep ip6 and gw6, which somebody else may have set
			value.put(name, "")
		}
		given := newProperties(ipconfigValue(want))
		for _, name := range given.names {
			value.put(name, given.values[name])
		}
		c.put(addresses, value.String())
		return nil
	}

	value := newProperties(c.next[key])
	if part != "" {
		value.put(part, want.GetOptions()[part])
	} else {
		value.put("bridge", want.GetBridge())
		value.putNumber("tag", int64(want.GetVlan()))
		value.putNumber("mtu", int64(want.GetMtu()))
	}
	c.put(key, value.String())
	return nil
}

// nicNumbers returns the N of the VM's netN keys, in ascending order.
func (c *change) nicNumbers() []int {
	var numbers []int
	for key := range c.have {
		if netKey.MatchString(key) {
			n, _ := strconv.Atoi(key[len("net"):])
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers
}

// setDisk adds or removes a disk, or changes one of its options. A removed disk stays in the
// configuration as unused.
func (c *change) setDisk(slot, part string) error {
	disks := diskslot.AllDisks(c.hw)
	i := slices.IndexFunc(disks, func(d *homelabv1.Disk) bool { return d.GetSlot() == slot })
	if i < 0 {
		if part == "" {
			c.put(slot, "")
		}
		return nil
	}

	want := disks[i]
	if !areValidProperties(want.GetOptions()) {
		return errdefs.Errorf(errdefs.ErrInvalid, "options %v of disk %s", want.GetOptions(), slot)
	}

	have, there := c.next[slot]
	if !there {
		if !storageID.MatchString(want.GetStorage()) || want.GetSizeBytes() <= 0 {
			return errdefs.Errorf(errdefs.ErrInvalid, "disk %s of %d bytes on %q", slot, want.GetSizeBytes(), want.GetStorage())
		}
		have = fmt.Sprintf("%s:%d%s", want.GetStorage(), gibibytes(want.GetSizeBytes()), driveProperties(c.hw, want))
	}

	value := newProperties(have)
	switch {
	case part != "" && !there:
		return nil // changing an option never adds a disk
	case part == "backup":
		value.put("backup", backupProperty(c.hw, want))
	case part != "":
		value.put(part, want.GetOptions()[part])
	}
	c.put(slot, value.String())
	return nil
}

func (c *change) setDevices(key string, want []string) {
	for i, d := range want {
		if value, ok := c.next[fmt.Sprintf("%s%d", key, i)]; !ok || strings.TrimPrefix(value, "host=") != strings.TrimPrefix(d, "host=") {
			c.put(fmt.Sprintf("%s%d", key, i), d)
		}
	}
	for i := len(want); i < maxDevices; i++ {
		c.put(fmt.Sprintf("%s%d", key, i), "")
	}
}

// maxDevices is Proxmox's limit on the number of devices of one kind.
const maxDevices = 16

func (c *change) setOption(name string) error {
	value := c.hw.GetOptions()[name]
	if err := checkOption(name, value); err != nil || name == Pool {
		return err
	}
	if name == parse.FreezeOption {
		agent := newProperties(cmp.Or(c.have["agent"], "enabled=1"))
		agent.put("freeze-fs", "")
		agent.put(name, value)
		c.put("agent", agent.String())
		return nil
	}
	if value != "" && allocatingValue.MatchString(value) && c.have[name] != "" {
		return nil // the volume already exists
	}
	c.put(name, value)
	return nil
}

var (
	optionName = regexp.MustCompile(`^[a-z][a-z0-9_-]*$`)
	// allocatingValue matches a value that makes Proxmox create a volume, such as
	// local-lvm:1,version=v2.0.
	allocatingValue = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]*:\d+(,|$)`)
	// identitySetting matches the settings that identify a VM or control access to it.
	identitySetting = regexp.MustCompile(`^(description|smbios1|name|digest|delete|revert|force|skiplock|lock|template|cicustom|ciuser|cipassword|sshkeys|vmid)$`)
)

func checkOption(name, value string) error {
	if !optionName.MatchString(name) || identitySetting.MatchString(name) || strings.ContainsAny(value, "\r\n\x00") {
		return errdefs.Errorf(errdefs.ErrInvalid, "%s=%q cannot be changed", name, value)
	}
	return nil
}

// properties is a Proxmox property string that keeps its order, such as local:x,size=4G,ssd=1.
type properties struct {
	names  []string
	values map[string]string
}

func newProperties(text string) *properties {
	p := &properties{values: map[string]string{}}
	for part := range strings.SplitSeq(text, ",") {
		name, value, named := strings.Cut(part, "=")
		if !named {
			name = ""
			value = part
		}
		p.names = append(p.names, name)
		p.values[name] = value
	}
	return p
}

func (p *properties) putNumber(name string, value int64) {
	text := ""
	if value != 0 {
		text = strconv.FormatInt(value, 10)
	}
	p.put(name, text)
}

// put sets a property, or removes it if the value is empty.
func (p *properties) put(name, value string) {
	if value == "" {
		delete(p.values, name)
		p.names = slices.DeleteFunc(p.names, func(n string) bool { return n == name })
		return
	}
	if _, ok := p.values[name]; !ok {
		p.names = append(p.names, name)
	}
	p.values[name] = value
}

// putAll sets properties in the order of their names.
func (p *properties) putAll(values map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		p.put(name, values[name])
	}
}

func (p *properties) String() string {
	parts := make([]string, 0, len(p.names))
	for _, name := range p.names {
		if name == "" {
			parts = append(parts, p.values[name])
		} else {
			parts = append(parts, name+"="+p.values[name])
		}
	}
	return strings.Join(parts, ",")
}

// withOptions adds options to the arguments of qm create, overriding those already set.
func withOptions(argv []string, options map[string]string) []string {
	for _, name := range slices.Sorted(maps.Keys(options)) {
		if name == Pool || name == parse.FreezeOption {
			continue
		}
		if i := slices.Index(argv, "--"+name); i >= 0 {
			argv[i+1] = options[name]
		} else {
			argv = append(argv, "--"+name, options[name])
		}
	}
	return argv
}

// areValidProperties reports whether the options are valid properties of a disk or an interface.
func areValidProperties(options map[string]string) bool {
	for name, value := range options {
		namesVolume := name == "file" || name == "import-from"
		if !optionName.MatchString(name) || value == "" || strings.ContainsAny(value, ",\r\n\x00") || namesVolume {
			return false
		}
	}
	return true
}
