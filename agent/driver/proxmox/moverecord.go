package proxmox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// qm disk move renames the volume, then writes the source's configuration, and then the target's. If it is killed in
// between, no configuration names the disk. So each move is recorded first.
//
// Until such a move is finished, observations show the disk in the placeholder VM, whatever the direction.
// The guest is then not started without the disk, and the placeholder does not count as empty.

// moveRecord describes a move of a disk that was not seen to end.
type moveRecord struct {
	From   recordedVM `json:"from"`
	To     recordedVM `json:"to"`
	Slot   string     `json:"slot"`
	ToSlot string     `json:"toSlot"`
	Boots  bool       `json:"boots,omitempty"`
	Volid  string     `json:"volid"`
	// Value is the disk's setting in the source, with its options.
	Value string `json:"value"`
	// SizeBytes is the volume's size as its storage lists it.
	SizeBytes int64 `json:"sizeBytes"`
	// Before names the volumes that the target's VMID had on that storage. None of them is the disk.
	Before []string `json:"before,omitempty"`
}

// recordedVM is the identity of a VM in a moveRecord.
type recordedVM struct {
	Fleet string `json:"fleet"`
	Guest string `json:"guest"`
	VMID  int32  `json:"vmid"`
	UUID  string `json:"uuid"`
	Mark  string `json:"mark"`
}

func newRecordedVM(id *homelabv1.Identity) recordedVM {
	return recordedVM{Fleet: id.GetFleet(), Guest: id.GetGuest(), VMID: id.GetVmid(), UUID: id.GetUuid(), Mark: id.GetMark()}
}

func (v recordedVM) identity() *homelabv1.Identity {
	return &homelabv1.Identity{Fleet: v.Fleet, Guest: v.Guest, Vmid: v.VMID, Uuid: v.UUID, Mark: v.Mark}
}

// isPlaceholder reports whether the VM is a placeholder for data disks, or retains an old system disk.
func (v recordedVM) isPlaceholder() bool {
	_, kept := mark.ParseRetainedDisk(v.Guest)
	return kept || strings.HasPrefix(v.Guest, vmconfig.PlaceholderPrefix)
}

func (r moveRecord) involves(vmid int32) bool { return r.From.VMID == vmid || r.To.VMID == vmid }

// valueWith returns the disk's setting with another volume.
func (r moveRecord) valueWith(volid string) string {
	return strings.Replace(r.Value, r.Volid, volid, 1)
}

func (d *Driver) movePath(r moveRecord) string {
	return filepath.Join(d.state, "moves", fmt.Sprintf("%d-%s.json", r.From.VMID, r.Slot))
}

func (d *Driver) writeMove(r moveRecord) error {
	data, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(d.movePath(r)), 0o700); err != nil {
		return err
	}
	d.goneVolumes.Delete(r.Volid)
	return durable.Write(d.movePath(r), data)
}

// openMoves returns the recorded moves that involve one of the VMs, or all if none is given. A record that cannot be
// parsed proves nothing, and is skipped.
func (d *Driver) openMoves(vmids ...int32) ([]moveRecord, error) {
	paths, err := filepath.Glob(filepath.Join(d.state, "moves", "*.json"))
	var all []moveRecord
	for _, path := range paths {
		data, readErr := os.ReadFile(path)
		if readErr != nil && !errors.Is(readErr, fs.ErrNotExist) {
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "read the record of a disk's move: %w", readErr)
		}
		var r moveRecord
		if json.Unmarshal(data, &r) == nil && (len(vmids) == 0 || slices.ContainsFunc(vmids, r.involves)) {
			all = append(all, r)
		}
	}
	return all, err
}

// moveState is what the two configurations show of a recorded move.
type moveState struct {
	// source and target are nil if the VM is gone, or has become another one.
	source, target *parse.Config
	inSource       bool // the source still has the old volume in its slot
	inTarget       bool // the target has a disk in its slot
	// replaced is true if somebody has detached or replaced the source's disk, so that the record no longer applies.
	replaced bool
}

func (d *Driver) stateOf(r moveRecord) (st moveState, err error) {
	if st.source, err = d.configOf(r.From); err != nil {
		return st, err
	}
	if st.target, err = d.configOf(r.To); err != nil {
		return st, err
	}

	if st.source != nil {
		disk, has := st.source.Drive(r.Slot)
		st.inSource = disk.Volid == r.Volid
		st.replaced = !st.inSource && (has || slices.Contains(st.source.Volumes(), r.Volid))
	}
	if st.target != nil {
		_, st.inTarget = st.target.Drive(r.ToSlot)
	}
	return st, nil
}

func (d *Driver) configOf(v recordedVM) (*parse.Config, error) {
	c, err := d.host.Config(v.VMID)
	switch {
	case errors.Is(err, errdefs.ErrNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	case c.UUID() != strings.ToLower(v.UUID), c.Mark() != v.Mark:
		return nil, nil
	}
	return c, nil
}

// shownSlot is a slot that an observation shows differently from the configuration. An empty value hides its disk.
type shownSlot struct {
	vmid        int32
	slot, value string
}

// interruptedMoves returns how observations show the disks of interrupted moves.
func (d *Driver) interruptedMoves(ctx context.Context, vmids ...int32) ([]shownSlot, error) {
	open, err := d.openMoves(vmids...)
	if err != nil {
		return nil, err
	}

	var shown []shownSlot
	for _, r := range open {
		st, err := d.stateOf(r)
		if err != nil {
			return nil, err
		}
		if st.replaced || (st.inSource && !d.isVolumeGone(ctx, r)) {
			continue
		}

		if st.inSource {
			shown = append(shown, shownSlot{vmid: r.From.VMID, slot: r.Slot})
		}
		switch {
		case st.inTarget:
		case r.From.isPlaceholder() && st.source != nil:
			shown = append(shown, shownSlot{r.From.VMID, r.Slot, r.Value})
		case r.To.isPlaceholder() && st.target != nil:
			shown = append(shown, shownSlot{r.To.VMID, r.ToSlot, r.valueWith(r.expectedVolid())})
		}
	}
	return shown, nil
}

// expectedVolid returns the id that Proxmox gives the volume: the first free one of the target's VMID.
func (r moveRecord) expectedVolid() string {
	old := parse.VolumeName(r.Volid)
	folder := strings.TrimSuffix(r.Volid, old)
	if base, isFile := strings.CutSuffix(folder, fmt.Sprint(r.From.VMID, "/")); isFile {
		folder = fmt.Sprint(base, r.To.VMID, "/")
	}
	for n := 0; ; n++ {
		if name := fmt.Sprintf("vm-%d-disk-%d%s", r.To.VMID, n, filepath.Ext(old)); !slices.Contains(r.Before, name) {
			return folder + name
		}
	}
}

// configAsObserved returns a VM's configuration as observations show it. It does not change c, which may be cached.
func configAsObserved(shown []shownSlot, vmid int32, c *parse.Config) *parse.Config {
	for _, s := range shown {
		if s.vmid != vmid {
			continue
		}
		c = new(*c)
		c.Main.Keys = maps.Clone(c.Main.Keys)
		c.Main.Keys[s.slot] = s.value
		if s.value == "" {
			delete(c.Main.Keys, s.slot)
		}
	}
	return c
}

// An observation waits volumeCheckTimeout for pvesm's answer whether a volume exists, and uses that answer for volumeCheckMaxAge.
const (
	volumeCheckTimeout = 3 * time.Second
	volumeCheckMaxAge  = 30 * time.Second
)

// goneAnswer is an entry of Driver.goneVolumes.
type goneAnswer struct {
	gone bool
	at   time.Time
}

// isVolumeGone reports whether the volume of a move provably no longer has its old name. It asks pvesm only about a
// volume without a file or device, which an inactive LVM volume is too.
func (d *Driver) isVolumeGone(ctx context.Context, r moveRecord) bool {
	storage, err := d.storage(parse.Storage(r.Volid))
	if err != nil {
		return false
	}
	if _, visible := findVolume(d.host.ListAllVisibleVolumes([]parse.StorageConfig{storage}), r.Volid); visible {
		return false
	}
	if last, ok := d.goneVolumes.Load(r.Volid); ok && time.Since(last.(goneAnswer).at) < volumeCheckMaxAge {
		return last.(goneAnswer).gone
	}

	ctx, cancel := context.WithTimeout(ctx, volumeCheckTimeout)
	defer cancel()
	listed, err := d.volumesOn(ctx, storage, r.From.VMID, discardEvent)
	_, exists := findVolume(listed, r.Volid)
	answer := goneAnswer{gone: err == nil && !exists, at: time.Now()}
	d.goneVolumes.Store(r.Volid, answer)
	return answer.gone
}

// findVolume looks for a volume in the listing of its storage. A listing may omit the base of a linked clone.
func findVolume(listed []parse.ListedVolume, volid string) (parse.ListedVolume, bool) {
	for _, v := range listed {
		if parse.VolumeName(v.Volid) == parse.VolumeName(volid) {
			return v, true
		}
	}
	return parse.ListedVolume{}, false
}
