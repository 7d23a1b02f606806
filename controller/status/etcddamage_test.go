package status

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

func TestDamagedEtcdNamesTheNewestSnapshotOnlyIfItIsUsable(t *testing.T) {
	st := &assess.State{Quorum: &assess.Quorum{Damaged: blocker.Refused("damaged").With(remediation.RestoreSnapshot("to restore"))}}
	for unusable, want := range map[string]string{"": "hlctl k3s restore nightly", "wrong checksum": remediation.Snapshots.To("").Line()} {
		snapshots := Snapshots{At: time.Unix(1, 0), Newest: NewestSnapshot{Snapshot: &homelabv1.Snapshot{Name: "nightly"}, Unusable: unusable}}
		note := explainDamagedEtcd(Spec{Assessed: st, Snapshots: snapshots})
		if got := remediation.FromProtos(note.GetWaysOut())[0].Line(); got != want {
			t.Errorf("unusable %q: fix = %q, want %q", unusable, got, want)
		}
	}
}
