package blocker

import (
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/oldtext"
)

// ReasonSuffix returns ": " and the fact's reason, or "" if the fact has no reason.
func ReasonSuffix(f *homelabv1.Fact) string {
	if r := f.GetReason(); r != "" {
		return ": " + r
	}
	return ""
}

// CauseOf returns the cause of a fact, also from an older agent.
func CauseOf(f *homelabv1.Fact) homelabv1.Cause { return oldtext.FactCause(f) }
