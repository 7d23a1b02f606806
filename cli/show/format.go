package show

import (
	"fmt"
	"time"

	"github.com/homeiac/homelab/cli/terminal"
)

// IsAre returns the verb for n things.
func IsAre(n int) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

// ShortDuration formats a duration as "0.3 s" if it is short, else as "1:07".
func ShortDuration(d time.Duration) string {
	if d < 10*time.Second {
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return terminal.FormatElapsed(d)
}

// LabelledCount is a count with its label.
type LabelledCount struct {
	N    int
	Word string
}

// FormatCounts formats the parts whose count is not zero.
func FormatCounts(list ...LabelledCount) []string {
	var texts []string
	for _, p := range list {
		if p.N > 0 {
			texts = append(texts, fmt.Sprintf("%d %s", p.N, p.Word))
		}
	}
	return texts
}

// ShortDigest returns the first 12 digits of a digest.
func ShortDigest(sha256 string) string { return sha256[:min(12, len(sha256))] }
