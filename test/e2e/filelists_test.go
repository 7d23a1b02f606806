//go:build e2e

package e2e

import "strings"

// awaitListedBackup backs up the guest web, and waits until the list of that backup says whether it has a file.
func (l *lab) awaitListedBackup(file, exists string) {
	l.onHost("pve1", "vzdump "+l.confOf("web").vmid+" --storage nas")
	l.eventually("the newest backup has a list", func() (bool, string) {
		listed := l.hlctl("volumes", "ls", "web:"+file, "-o", "json").stdout
		_, backups, _ := strings.Cut(listed, `"backups"`)
		newest, _, _ := strings.Cut(backups, "}")
		return strings.Contains(newest, `"exists": "`+exists+`"`), listed
	})
}

func deletedFileComesBack(l *lab) {
	l.inGuest("web", "echo sand >/srv/beach.jpg")
	l.awaitListedBackup("/srv/beach.jpg", "yes")
	l.inGuest("web", "rm /srv/beach.jpg")
	l.awaitListedBackup("/srv/beach.jpg", "no")

	l.mustSay(l.hlctl("volumes", "ls", "web:/srv/"), 0, "beach.jpg", "deleted; last in the backup of")
	l.mustSay(l.hlctl("volumes", "restore", "web:/srv/beach.jpg", "--yes"), 0, "do not have web:/srv/beach.jpg")
	l.mustAnswer("web", "cat /srv/beach.jpg", "sand")
}

func missingFilesComeBack(l *lab) {
	const quoted = `"caf\xe9\n"`
	l.inGuest("web", `mkdir -p /srv/album/trip /opt/stack; cd /srv/album; echo mine >/opt/stack/compose.yaml
echo 1 >1.jpg; echo 2 >trip/2.jpg; echo 3 >3.jpg; echo odd >/srv/caf$'\351\n'`)
	l.awaitListedBackup("/srv/album", "yes")
	l.inGuest("web", "cd /srv/album; rm -r 1.jpg trip /srv/caf* /opt/stack/compose.yaml; mv 3.jpg /srv; echo 4 >4.jpg")

	l.mustSay(l.hlctl("volumes", "restore", "web:/srv/album", "--yes"), 0, "2 files", "no existing file")
	l.mustAnswer("web", "cd /srv/album; cat *.jpg trip/*", "1\n4\n2")
	l.mustDo(0, "volumes", "restore", "web:/srv/album", "--undo")
	l.mustAnswer("web", "ls /srv/album", "4.jpg")

	l.mustSay(l.hlctl("volumes", "ls", "web:/srv/"), 0, quoted)
	l.mustDo(0, "volumes", "restore", "web:/srv/"+quoted, "web:/opt/stack")
	l.mustAnswer("web", "cat /srv/caf* /opt/stack/compose.yaml", "odd\nmine")
	l.mustDo(0, "volumes", "restore", "web:/srv/"+quoted, "--undo")
}
