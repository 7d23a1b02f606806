package records

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

func TestRetainedDiskRestoresOnlyProvenMounts(t *testing.T) {
	mounts := map[string]string{"scsi1": "/srv"}
	for name, c := range map[string]struct {
		rec            Guest
		rollbackDiskVM string
		want           map[string]string
	}{
		"some":             {Guest{Mounts: mounts}, "k", mounts},
		"none":             {Guest{TrackedSinceCreation: true}, "k", map[string]string{}},
		"never seen":       {Guest{}, "k", nil},
		"from a backup":    {Guest{Mounts: mounts, Stale: true}, "k", nil},
		"kept again since": {Guest{Mounts: mounts}, "other", nil},
	} {
		c.rec.RollbackDiskVM.UUID = "k"
		c.rec.retainSystem(1, nil, time.Time{})

		text, err := json.Marshal(c.rec)
		if err != nil {
			t.Fatal(err)
		}
		var stored Guest
		if err := json.Unmarshal(text, &stored); err != nil {
			t.Fatal(err)
		}

		stored.restoreSystem(RollbackDiskVM{UUID: c.rollbackDiskVM, Generation: 1})
		if diff := cmp.Diff(c.want, stored.Mounts); diff != "" {
			t.Errorf("%s: mounts (-want +got):\n%s", name, diff)
		}
	}
}

func TestOlderCopyHasTheDiskThatItsGenerationEndedWith(t *testing.T) {
	undone := Guest{Name: "web", UUID: "u", Generation: 2, Disk: DiskOrigin{UUID: "u", Generation: 1}}
	vm := &homelabv1.VirtualMachine{Vmid: 201, Uuid: "u", Mark: "hl1:lab:web:2:" + strings.Repeat("0", 32)}
	run := NewRun("lab", &spec.Spec{}, Purpose{}, nil, map[string]*homelabv1.Observation{"pve1": {Vms: []*homelabv1.VirtualMachine{vm}}})

	step := &homelabv1.Step{Action: homelabv1.Action_ACTION_ADOPT, TakesBack: true, Guest: "web", Host: "pve1", Vmid: 201, Uuid: "u", Generation: 3}
	expect.Equal(t, "disk", run.AdoptionRecord(step, nextGeneration(undone, time.Time{})).Disk, undone.Disk)
}
