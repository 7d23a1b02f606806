package goal

import (
	"time"

	"github.com/homeiac/homelab/internal/text/human"
)

const (
	// ResumeTimeout is how long after the start of its stage an interrupted goal still resumes automatically.
	ResumeTimeout = 24 * time.Hour
	// untouchedResumeTimeout replaces ResumeTimeout for a restore that has not touched the cluster yet, because people may have
	// used the cluster since.
	untouchedResumeTimeout = 15 * time.Minute
)

// WhyExpired says why the approval of an interrupted goal is no longer valid, or returns "". specDigest is that of the stored Spec.
// untouched is true if the goal would discard a cluster that still works.
func (g *Goal) WhyExpired(specDigest string, untouched bool, now time.Time) string {
	age := now.Sub(g.Since)
	switch {
	case specDigest != g.SpecDigest:
		return "the Spec has changed in the meantime"
	case age > ResumeTimeout, untouched && age > untouchedResumeTimeout:
		return "it was confirmed " + human.Span(age) + " ago"
	}
	return ""
}
