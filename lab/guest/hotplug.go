package guest

import (
	"encoding/json"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/guest/system"
)

// message is what the machine says to its running guest OS.
type message struct {
	Do   string          `json:"do"` // powerdown, plug, unplug, or medium for the cloud-init drive
	Disk system.DataDisk `json:"disk,omitzero"`
}

// send does nothing if no guest OS runs.
func (v *vm) send(m message) {
	v.mu.Lock()
	ch := v.child
	v.mu.Unlock()
	if ch != nil {
		_ = ch.control.SetWriteDeadline(time.Now().Add(time.Second))
		_ = json.NewEncoder(ch.control).Encode(m) // a guest that hangs misses it
	}
}

// drives returns the machine's drives as they are now.
func (v *vm) drives() []drive {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clone(v.c.drives)
}

// Plug implements qmp.VM.
func (v *vm) Plug(arguments json.RawMessage) error {
	node, file, err := parseBlockdev(string(arguments))
	id := strings.TrimPrefix(node, "drive-")
	if err != nil || !strings.HasPrefix(id, "scsi") {
		return err
	}
	v.mu.Lock()
	v.c.drives = append(v.c.drives, drive{id: id, file: file, boot: math.MaxInt})
	v.mu.Unlock()
	v.send(message{Do: "plug", Disk: v.dataDisk(id, file)})
	return nil
}

// Unplug implements qmp.VM.
func (v *vm) Unplug(id string) error {
	v.mu.Lock()
	v.c.drives = slices.DeleteFunc(v.c.drives, func(d drive) bool { return d.id == id })
	v.mu.Unlock()
	v.send(message{Do: "unplug", Disk: system.DataDisk{ID: id}})
	return nil
}

func (v *vm) dataDisk(id, file string) system.DataDisk {
	volume := filepath.Join(v.c.root, file)
	return system.DataDisk{ID: id, Volume: volume, Dir: disk.Tree(volume)}
}

// ChangeMedium implements qmp.MediumChanger.
func (v *vm) ChangeMedium(id, file string) {
	v.mu.Lock()
	v.c.drives = slices.DeleteFunc(v.c.drives, func(d drive) bool { return d.id == id })
	if file != "" {
		v.c.drives = append(v.c.drives, drive{id: id, file: file, cdrom: true, boot: math.MaxInt})
	}
	v.mu.Unlock()
	v.send(message{Do: "medium", Disk: system.DataDisk{Volume: v.cloudInitVolume()}})
}

// cloudInitVolume returns the real path of the volume in the cloud-init drive, or "".
func (v *vm) cloudInitVolume() string {
	for _, d := range v.drives() {
		if !d.cdrom {
			continue
		}
		file := filepath.Join(v.c.root, d.file)
		if _, err := disk.ReadCloudInit(file); err == nil || strings.Contains(filepath.Base(file), "-cloudinit") {
			return file
		}
	}
	return ""
}
