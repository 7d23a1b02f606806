package qm

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/pve/schema"
	"github.com/homeiac/homelab/lab/pve/storage"
)

// localVolume is a volume that a migration copies.
type localVolume struct {
	*storage.Volume
	drive drive
	// attached says that the running guest writes to it, snapshots that a snapshot refers to it.
	attached, snapshots bool
}

// checkPreconditions makes the checks of PVE::QemuMigrate before anything is sent, and returns the volumes to send.
func (m *migration) checkPreconditions(c *conf) ([]localVolume, error) {
	if m.jobRemoved {
		return nil, errors.New("refusing to migrate replicated VM whose replication job is marked for removal")
	}
	if err := m.checkDevices(c.main); err != nil {
		return nil, err
	}
	local, err := m.scanLocalVolumes(c)
	if err != nil {
		return nil, fmt.Errorf("Problem found while scanning volumes - %w", err) //nolint:staticcheck // Proxmox's text
	}
	return local, nil
}

var deviceKey = regexp.MustCompile(`^(usb|hostpci|serial|parallel|virtiofs)\d+$|^ivshmem$`)

// mappingFiles has the file below /etc/pve/mapping for each kind of device.
var mappingFiles = map[string]string{"usb": "usb.cfg", "hostpci": "pci.cfg", "virtiofs": "directory.cfg"}

var mappingOf = regexp.MustCompile(`(?:^|,)(?:mapping|dirid)=([^,]+)`)

// checkDevices refuses devices of the host, unless the VM is stopped and the other node has their mappings.
func (m *migration) checkDevices(s section) error {
	var local, missing, mapped []string
	for _, key := range slices.Sorted(maps.Keys(s)) {
		value := s[key]
		bus := schema.BusOf(key)
		if bus == "virtiofs" && !strings.Contains(value, "dirid=") {
			value = "dirid=" + value
		}
		switch name := mappingOf.FindStringSubmatch(value); {
		case !deviceKey.MatchString(key), value == "socket", strings.Contains(value, "spice"):
		case name == nil:
			local = append(local, key)
		case !m.there.hasMapping(mappingFiles[bus], name[1]):
			missing = append(missing, key)
		default:
			mapped = append(mapped, key+":"+name[1])
		}
	}

	switch {
	case len(local) > 0 && (m.running || !m.params.On("force")):
		return fmt.Errorf("can't migrate VM which uses local devices: %s", strings.Join(local, ", "))
	case len(missing) > 0:
		return fmt.Errorf("can't migrate to '%s': missing mapped devices %s", m.there.Config().NodeName, strings.Join(missing, ", "))
	case len(mapped) > 0 && m.running:
		return fmt.Errorf("can't live migrate running VM which uses following mapped devices: %s", strings.Join(mapped, ", "))
	}
	return nil
}

// hasMapping reports whether a resource mapping has an entry for this node.
func (r *VMs) hasMapping(file, name string) bool {
	text, _ := os.ReadFile(r.Path("etc/pve/mapping", file))
	entry := fmt.Sprintf(`(?m)^%s\n(\t.*\n)*?\tmap (.*,)?node=%s(,|$)`, regexp.QuoteMeta(name), regexp.QuoteMeta(r.Config().NodeName))
	return regexp.MustCompile(entry).Match(text)
}

// referencedVolumes lists every volume that the configuration names, each once.
func referencedVolumes(c *conf) []localVolume {
	var all []localVolume
	add := func(drives []drive, attached, snapshots bool) {
		for _, d := range drives {
			i := slices.IndexFunc(all, func(v localVolume) bool { return v.drive.file == d.file })
			if i < 0 {
				i = len(all)
				all = append(all, localVolume{drive: d, attached: attached && !d.isCDROM() && d.key != "tpmstate0"})
			}
			if snapshots && !d.isCDROM() {
				all[i].snapshots = true
			}
		}
	}

	add(c.main.drives(), true, false)
	add(slices.Concat(c.main.unusedVolumes(), c.pending.drives()), false, false)
	for _, name := range slices.Sorted(maps.Keys(c.snapshots)) {
		s := c.snapshots[name]
		add(s.drives(), false, true)
		if s["vmstate"] != "" {
			add([]drive{{key: "vmstate", file: s["vmstate"]}}, false, false)
		}
	}
	return all
}

// scanLocalVolumes sorts out the volumes on shared storage, and refuses those that cannot be sent.
func (m *migration) scanLocalVolumes(c *conf) (local []localVolume, err error) {
	refused := false
	for _, v := range referencedVolumes(c) {
		switch copied, err := m.scanOne(&v); {
		case err != nil:
			m.Printf("can't migrate local disk '%s': %v\n", v.drive.file, err)
			refused = true
		case copied:
			m.Printf("found local disk '%s'\n", v.ID)
			local = append(local, v)
		}
	}
	if refused {
		return nil, errors.New("can't migrate VM - check log")
	}

	for _, v := range local {
		if base := v.Base(); base != "" {
			return nil, fmt.Errorf("can't migrate '%s' as it's a clone of '%s'", v.ID, base)
		}
	}
	return local, nil
}

func (m *migration) scanOne(v *localVolume) (copied bool, err error) {
	switch file := v.drive.file; {
	case file == "none", strings.HasPrefix(file, "/") && v.drive.opts["shared"] == "1":
		return false, nil
	case strings.HasPrefix(file, "/"):
		return false, errors.New("local file/device")
	case file == "cdrom":
		return false, errors.New("can't migrate local cdrom drive")
	}

	if v.Volume, err = m.ExistingVolume(v.drive.file); err != nil {
		return false, err
	}
	id := v.Store.ID
	if !v.Store.Shared() {
		id = m.storeThere(id)
	}
	to, err := m.there.EnabledStorage(id)
	switch {
	case err != nil:
		return false, err
	case !to.SupportsContent(v.Content):
		return false, fmt.Errorf("content type '%s' is not available on storage '%s'", v.Content, id)
	case v.Store.Shared():
		return false, nil
	}
	return true, m.checkLocal(v)
}

func (m *migration) checkLocal(v *localVolume) error {
	switch zfs := v.Store.Type == "zfspool"; {
	case v.drive.cloudInit():
	case v.drive.isCDROM():
		return errors.New("local cdrom image")
	case v.VMID != m.vmid:
		return fmt.Errorf("owned by other VM (owner = VM %s)", v.VMID)
	case v.snapshots && m.running && !(m.replicated && zfs):
		return errors.New("online storage migration not possible if non-replicated snapshot exists")
	case v.snapshots && !zfs && (v.Format != "qcow2" || v.Store.UsesVolumeChain()):
		return errors.New("non-migratable snapshot exists")
	case v.attached && m.running && !m.params.On("with-local-disks"):
		return errors.New("can't live migrate attached local disks without with-local-disks option")
	}
	return nil
}

// checkExchange refuses a volume that one storage cannot export in a form that the other imports.
func (v localVolume) checkExchange(to *storage.Storage) error {
	switch from := v.Store.Type; {
	case v.Format != "raw" && !to.IsFileBased():
		return fmt.Errorf("unsupported format '%s' for storage type %s", v.Format, to.Type)
	case (from == "zfspool") != (to.Type == "zfspool"):
		return fmt.Errorf("cannot migrate from storage type '%s' to '%s'", from, to.Type)
	}
	return nil
}
