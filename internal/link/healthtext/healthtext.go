// Package healthtext writes and reads the entries of a guest's history that describe its health. Their text is stored, and
// scripts read it in JSON, so its form must not change.
package healthtext

import (
	"regexp"
	"strings"

	"github.com/homeiac/homelab/internal/text/human"
)

// Observation is an entry of the kind "seen" in a guest's history. It is stored and sent as one text, such as
// "unwell (stopped): stopped: qmstop by root@pam".
type Observation struct {
	Health string // as in JSON; empty if the entry is no observation
	Signal string // only for an unhealthy guest
	Reason string
}

// StoppedOnPurpose is the Reason after hlctl has stopped a guest.
const StoppedOnPurpose = "stopped on purpose"

// StoredText returns the text of the entry.
func (o Observation) StoredText() string {
	state := o.Health
	if o.Signal != "" {
		state += " (" + o.Signal + ")"
	}
	return human.Join(": ", state, o.Reason)
}

var storedHealth = regexp.MustCompile(`^(healthy|booting|unwell|standby|unknown)(?: \(([^)]*)\))?(?:: |$)`)

// ParseObservation is the inverse of StoredText. Any other text becomes the Reason.
func ParseObservation(text string) Observation {
	match := storedHealth.FindStringSubmatch(text)
	if match == nil {
		return Observation{Reason: text}
	}
	return Observation{Health: match[1], Signal: match[2], Reason: text[len(match[0]):]}
}

// IsPlannedStop reports whether somebody asked for the stop.
func (o Observation) IsPlannedStop() bool {
	return o.Signal == "stopped" && strings.HasPrefix(o.Reason, StoppedOnPurpose)
}
