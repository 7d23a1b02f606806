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
