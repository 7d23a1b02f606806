package health

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/prometheus/procfs/blockdevice"
	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const (
	diskInterval = time.Hour
	// activeFor is how long after a read or a write a disk may be asked. A later question could wake it, or delay its sleep.
	activeFor = time.Minute
)

var diskName = regexp.MustCompile(`^(sd[a-z]+|nvme\d+n\d+)$`)

// disks has the state of the host's disks.
type disks struct {
	counted time.Time
	byName  map[string]disk
}

type disk struct {
	sectors uint64 // read and written since it appeared; a question of smartctl moves none
	asked   time.Time
	verdict *homelabv1.DiskHealth // nil if it has given none
}

func (d *disks) verdicts() (all []*homelabv1.DiskHealth) {
	for _, name := range slices.Sorted(maps.Keys(d.byName)) {
		if verdict := d.byName[name].verdict; verdict != nil {
			all = append(all, verdict)
		}
	}
	return all
}

// readDisks asks at most one disk for its verdict, among those that are due and have just been in use.
func (w *Watcher) readDisks(ctx context.Context) {
	active := w.findActiveDisks()
	i := slices.IndexFunc(active, func(name string) bool { return isDue(w.disks.byName[name].asked, w.now(), diskInterval) })
	if i < 0 {
		return
	}

	name := active[i]
	d := w.disks.byName[name]
	d.asked = w.now()
	before := d.verdict
	d.verdict = cmp.Or(w.askSmartctl(ctx, name), before)
	w.disks.byName[name] = d

	if !proto.Equal(before, d.verdict) {
		w.saveVerdicts()
	}
}

// findActiveDisks returns the disks that have read or written since the last round. It forgets the disks that are gone.
func (w *Watcher) findActiveDisks() (active []string) {
	files, err := blockdevice.NewFS(w.host.Path("proc"), w.host.Path("sys"))
	if err != nil {
		return nil
	}
	stats, err := files.ProcDiskstats()
	if err != nil {
		return nil
	}

	now := w.now()
	isRecent := !isDue(w.disks.counted, now, activeFor)
	present := map[string]disk{}
	for _, s := range stats {
		if !diskName.MatchString(s.DeviceName) {
			continue
		}
		d, isKnown := w.disks.byName[s.DeviceName]
		sectors := s.ReadSectors + s.WriteSectors
		switch {
		case w.disks.byName == nil: // the agent has just started
			d.verdict = w.loadVerdict(s.DeviceName)
		case sectors < d.sectors: // another disk has taken the name
			d = disk{}
		case sectors > d.sectors && isKnown && isRecent:
			active = append(active, s.DeviceName)
		}
		d.sectors = sectors
		present[s.DeviceName] = d
	}

	w.disks = disks{counted: now, byName: present}
	return active
}

func (w *Watcher) askSmartctl(ctx context.Context, name string) *homelabv1.DiskHealth {
	args := []string{"-j", "-i", "-H", "-A"}
	if readWord(w.host.Path("sys/block", name, "queue/rotational")) != "0" { // some SSDs always claim to sleep
		args = append(args, "-n", "standby")
	}

	out, err := w.run(ctx, "smartctl", append(args, "/dev/"+name)...)
	if err != nil {
		return nil
	}
	return parseSmartctl(name, out)
}

// smartReport is the part of smartctl's JSON that counts. Other attributes, such as remapped sectors, also grow on disks that work for years.
type smartReport struct {
	Model  string `json:"model_name"`
	Serial string `json:"serial_number"`
	Status struct {
		Passed *bool `json:"passed"`
	} `json:"smart_status"`
	ATA struct {
		Table []struct {
			Name string `json:"name"`
			Raw  struct {
				Value int64 `json:"value"`
			} `json:"raw"`
		} `json:"table"`
	} `json:"ata_smart_attributes"`
	NVMe struct {
		Warnings    int `json:"critical_warning"`
		PercentUsed int `json:"percentage_used"`
	} `json:"nvme_smart_health_information_log"`
}

// reliabilityWarning is the bit of NVMe's warnings that many disks set as soon as their rated writes are used up.
const reliabilityWarning = 4

// parseSmartctl returns a disk's verdict, or nil if the output has none.
func parseSmartctl(device string, out []byte) *homelabv1.DiskHealth {
	var r smartReport
	if json.Unmarshal(out, &r) != nil {
		return nil
	}

	verdict := &homelabv1.DiskHealth{Device: device, Model: r.Model, Serial: r.Serial}
	verdict.Worn = r.NVMe.PercentUsed >= 100 && r.NVMe.Warnings&^reliabilityWarning == 0
	verdict.Failed = r.Status.Passed != nil && !*r.Status.Passed && !verdict.Worn
	for _, attribute := range r.ATA.Table {
		// The attribute's number means something else on some SSDs. Others show one pending sector now and then.
		if attribute.Name == "Current_Pending_Sector" && attribute.Raw.Value > 1 {
			verdict.PendingSectors = attribute.Raw.Value
		}
	}

	if r.Status.Passed == nil && verdict.PendingSectors == 0 {
		return nil
	}
	return verdict
}
