package recovery

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/test/expect"
)

func TestNotificationsAreOffOnlyIfTheBackupHasNoURL(t *testing.T) {
	resultWith := func(ids ...string) string {
		var out strings.Builder
		r := &recovery{env: command.New(&terminal.Terminal{Out: &out, Columns: 80})}
		r.backups.contents.NotifyIDs = ids
		r.showSettingsResult()
		return out.String()
	}

	expect.Contains(t, resultWith(), "Notifications are off", "hlctl notify add URL")
	expect.Equal(t, "the result with a stored URL", resultWith("ntfy-1"), "")
}
