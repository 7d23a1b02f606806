package parse

import (
	"os"
	"testing"
)

// The files were written by the real pve-ha-lrm.
func TestWatchdogStaysArmedAfterResourceIsIgnored(t *testing.T) {
	for name, want := range map[string]LRM{"idle": {Idle: true}, "active": {}, "ignored": {}, "disarmed": {Idle: true, Disarmed: true}} {
		text, err := os.ReadFile("testdata/lrm/" + name + ".json")
		if err != nil {
			t.Fatalf("read the status: %v", err)
		}
		if got := LRMStatus(text); got != want {
			t.Errorf("%s: LRMStatus = %+v, want %+v", name, got, want)
		}
	}
}
