package health

import (
	"cmp"
	"encoding/json"
	"os"

	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// An idle disk is never asked. Its last verdict is therefore saved, so that a restart of the agent does not end the disk's problem.

// identifyDisk returns what a disk keeps through a reboot, in which its name may change. Without a WWID, it lasts only for this boot.
func (w *Watcher) identifyDisk(name string) string {
	folder := w.host.Path("sys/block", name)
	return cmp.Or(readWord(folder, "wwid"), readWord(folder, "device/wwid"), name+" "+w.host.BootID())
}

// saveVerdicts ignores a failure, because the host's own disk may be the one that fails.
func (w *Watcher) saveVerdicts() {
	byID := map[string]*homelabv1.DiskHealth{}
	for _, verdict := range w.disks.verdicts() {
		byID[w.identifyDisk(verdict.GetDevice())] = verdict
	}
	if data, err := json.Marshal(byID); err == nil {
		_ = durable.Write(w.verdictsFile, data)
	}
}

// loadVerdict returns the saved verdict of a disk, or nil.
func (w *Watcher) loadVerdict(name string) *homelabv1.DiskHealth {
	var byID map[string]*homelabv1.DiskHealth
	data, _ := os.ReadFile(w.verdictsFile) // without the file, each disk is unknown
	_ = json.Unmarshal(data, &byID)

	verdict := proto.CloneOf(byID[w.identifyDisk(name)])
	if verdict != nil {
		verdict.Device = name
	}
	return verdict
}
