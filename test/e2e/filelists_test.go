//go:build e2e

package e2e

import "strings"

func deletedFileComesBack(l *lab) {
	awaitBackup := func(exists string) {
		l.onHost("pve1", "vzdump "+l.confOf("web").vmid+" --storage nas")
		l.eventually("the newest backup has a list", func() (bool, string) {
			listed := l.hlctl("volumes", "ls", "web:/srv/beach.jpg", "-o", "json").stdout
			_, backups, _ := strings.Cut(listed, `"backups"`)
			newest, _, _ := strings.Cut(backups, "}")
			return strings.Contains(newest, `"exists": "`+exists+`"`), listed
		})
	}

	l.inGuest("web", "echo sand >/srv/beach.jpg")
	awaitBackup("yes")
	l.inGuest("web", "rm /srv/beach.jpg")
	awaitBackup("no")

	l.mustSay(l.hlctl("volumes", "ls", "web:/srv/"), 0, "beach.jpg", "deleted; last in the backup of")
	l.mustSay(l.hlctl("volumes", "restore", "web:/srv/beach.jpg", "--yes"), 0, "do not have web:/srv/beach.jpg")
	l.mustAnswer("web", "cat /srv/beach.jpg", "sand")
}
