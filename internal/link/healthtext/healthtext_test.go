package healthtext

import "testing"

func TestObservationsKeepTheirStoredForm(t *testing.T) {
	for stored, want := range map[string]Observation{
		"healthy":                           {Health: "healthy"},
		"booting: waiting for SSH":          {Health: "booting", Reason: "waiting for SSH"},
		"unwell (stopped): stopped: qmstop": {Health: "unwell", Signal: "stopped", Reason: "stopped: qmstop"},
		"run 7 by admin@laptop: start":      {Reason: "run 7 by admin@laptop: start"},
	} {
		if got := ParseObservation(stored); got != want {
			t.Errorf("ParseObservation(%q) = %+v, want %+v", stored, got, want)
		}
		if got := want.StoredText(); got != stored {
			t.Errorf("%+v is stored as %q, want %q", want, got, stored)
		}
	}
}
