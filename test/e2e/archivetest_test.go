//go:build e2e

package e2e

import (
	"regexp"
	"strings"

	"github.com/homeiac/homelab/test/expect"
)

// lastGoodBackupIsKept empties a claim, and lets the backup job run for a month. It ends with the files back, and in a new backup.
func lastGoodBackupIsKept(l *lab, messages func() []string) {
	l.awaitOnline("pve1")
	l.mustSay(l.hlctl("volumes", "test", "--yes"), 0, "apps/photos", "web:/srv", "1 file restored")

	l.inGuest("k3s-1", "rm "+restoredFolder+"/data")
	l.fault("backup-job", "pve1", "30")
	l.awaitNewBackup()
	l.mustSay(l.hlctl("volumes", "test", "k3s-1", "--yes"), 3, "empty, but had 1 file")
	l.eventually("the owner is notified", func() (bool, string) { return len(messages()) > 0, "" })
	failed := l.hlctl("volumes", "test", "k3s-1", "--yes")
	l.mustSay(failed, 3, "empty, but had 1 file")

	goBack := regexp.MustCompile(`hlctl (volumes restore \S+ --from [^\s;,]+)`).FindStringSubmatch(inOneLine(failed.stdout))
	if goBack == nil {
		l.t.Fatalf("no command goes back\n%s", failed)
	}
	l.mustDo(0, strings.Fields(goBack[1])...)
	l.mustAnswer("k3s-1", "cat "+restoredFolder+"/data", "rows")
	expect.Equal(l.t, "notifications", len(messages()), 1)
	expect.Contains(l.t, messages()[0], goBack[0])

	l.awaitNewBackup()
	l.mustSay(l.hlctl("volumes", "test", "k3s-1", "--yes"), 0)
}

// awaitNewBackup runs the backup job until the claim has a newer backup. The name of an archive has only seconds.
func (l *lab) awaitNewBackup() {
	before := l.hlctl("volumes", "ls", "apps/photos").stdout
	l.eventually("a newer backup", func() (bool, string) {
		l.fault("backup-job", "pve1")
		listed := l.hlctl("volumes", "ls", "apps/photos").stdout
		archive := regexp.MustCompile(`nas:backup/\S+`).FindString(listed)
		return !strings.Contains(before, archive), listed
	})
}
