package records

import (
	"encoding/json"
	"testing"
)

func TestLifecycleOfStoredRecords(t *testing.T) {
	for stored, want := range map[string]Lifecycle{
		`{}`:                                 {VM: NoVM, Stop: NotStopped, Membership: NotJoined},
		`{"uuid":"u"}`:                       {VM: HasVM},
		`{"deleted":true}`:                   {VM: VMDeleted},
		`{"resting":true}`:                   {Stop: KeptOff},
		`{"resting":true,"restarting":true}`: {Stop: StoppedForRestart},
		`{"restarting":true}`:                {Stop: NotStopped},
		`{"joined":true}`:                    {Membership: Joined},
		`{"removed":true}`:                   {Membership: RemovedFromCluster},
		`{"removed":true,"joined":true}`:     {Membership: Joined},

		`{"uuid":"u","deleted":true,"resting":true,"joined":true}`: {VM: VMDeleted, Stop: KeptOff, Membership: Joined},
		`{"uuid":"u","recreating":true,"givenUp":true}`:            {VM: HasVM},
	} {
		var rec Guest
		if err := json.Unmarshal([]byte(stored), &rec); err != nil {
			t.Fatalf("Unmarshal(%s): %v", stored, err)
		}

		got := rec.Lifecycle()
		if got != want {
			t.Errorf("Lifecycle of %s = %+v, want %+v", stored, got, want)
		}
		if got.Stop.IsRecorded() != rec.StoppedByHomelab {
			t.Errorf("IsRecorded of %s = %t, want %t", stored, got.Stop.IsRecorded(), rec.StoppedByHomelab)
		}
	}
}
