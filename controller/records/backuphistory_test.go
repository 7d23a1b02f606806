package records

import (
	"testing"
	"time"
)

func TestRestoredVMCountsFromTheStartOfItsRestore(t *testing.T) {
	created := time.Unix(100, 0)
	began := time.Unix(200, 0)
	observed := time.Unix(300, 0)
	lost := Generation{ID: "lost", Seen: created}

	want := Generation{ID: "restored", Seen: began, Previous: created}
	for name, got := range map[string]Generation{
		"observed after the step":  lost.AfterRestore(began).WithID("restored", observed),
		"observed during the step": lost.WithID("restored", observed).AfterRestore(began),
	} {
		if got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

func TestGenerationOfAVMWithoutVmgenidBeginsWhenItGetsOne(t *testing.T) {
	later := noon.Add(24 * time.Hour)
	got := Generation{}.AfterRestore(noon).WithID("", noon).WithID("added", later)
	if want := (Generation{ID: "added", Seen: later}); got != want {
		t.Errorf("generation = %+v, want %+v", got, want)
	}
}
