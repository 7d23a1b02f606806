//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

// commandsByLoss returns the commands in each row of the page "I have lost something".
func commandsByLoss(t *testing.T) map[string][]string {
	t.Helper()
	rows := map[string][]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| (.+?) \\| (`.+?) \\|").FindAllStringSubmatch(readGuidePage(t, "lost.md"), -1) {
		for _, code := range regexp.MustCompile("`(.+?)`").FindAllStringSubmatch(row[2], -1) {
			rows[row[1]] = append(rows[row[1]], code[1])
		}
	}
	return rows
}

// commandsOfTheLostPageWork causes each loss that one host can have, and types its row.
func commandsOfTheLostPageWork(l *lab) {
	const folder = k3s.StorageDir + "/pvc-album"
	const show = "cd " + folder + " && cat *"
	l.inGuest("k3s-1", "mkdir "+folder+" && echo beach >"+folder+"/beach.jpg")
	l.addVolume("k3s-1", "k3s-1", "album", folder)
	archive := l.awaitBackupOfClaim("apps/album")

	rows := commandsByLoss(l.t)
	here := strings.NewReplacer("apps/photos", "apps/album", "apps/database", "apps/album", "yesterday", archive, "homelab.yaml", l.spec)
	typeRow := func(loss string) {
		l.t.Helper()
		if len(rows[loss]) == 0 {
			l.t.Fatalf("the page has no command for %q", loss)
		}
		for _, command := range rows[loss] {
			args := strings.Fields(here.Replace(command))[1:]
			if args[0] != "backup" { // it asks no question
				args = append(args, "--yes")
			}
			l.mustSay(l.hlctl(args...), 0)
		}
		delete(rows, loss)
	}

	for _, c := range []struct{ loss, cause, want string }{
		{"a file", "rm beach.jpg; echo newer >data", "beach\nnewer"},
		{"some photos", "rm beach.jpg; echo sunset >sunset.jpg", "beach\nnewer\nsunset"},
		{"a claim", "rm *", "beach\nrows"},
		{"a database", "echo damaged >data; echo log >wal", "beach\nrows"},
	} {
		l.inGuest("k3s-1", "cd "+folder+"; "+c.cause)
		typeRow(c.loss)
		expect.Equal(l.t, "the files after the loss of "+c.loss, strings.TrimSpace(l.shellOutput("k3s-1", show)), c.want)
	}

	nas := l.path("exports", l.net+".60", "backup")
	for _, name := range []string{"dump", "homelab"} {
		expect.NoError(l.t, "RemoveAll", os.RemoveAll(filepath.Join(nas, name)))
	}
	expect.NoError(l.t, "Mkdir", os.Mkdir(nas+"/dump", 0o755)) // as Proxmox does when it activates a storage
	l.inGuest("web", "echo saved >/srv/after-the-nas")
	typeRow("the NAS")
	archives, _ := filepath.Glob(nas + "/dump/*.vma.zst") // the pattern is valid
	expect.Equal(l.t, "archives on the new NAS", len(archives), len(l.guests()))
	l.mustSay(l.hlctl("backup", "ls", "--from", nas+"/homelab"), 0, ".age")

	vmid := l.confOf("web").vmid
	l.qm("pve1", "stop", vmid)
	l.qm("pve1", "destroy", vmid)
	typeRow("a VM")
	l.mustAnswer("web", "cat /srv/after-the-nas", "saved")

	// The other rows need more hosts, or the root key. They have only commands that the tests of the guide and of the help type.
	typed := slices.Concat(codeOf(l.t, guideFolder+"volumes.md"), codeOf(l.t, guideFolder+"recovery.md"), examplesInHelp(l.t))
	for loss, commands := range rows {
		for _, command := range commands {
			if !slices.Contains(typed, command) {
				l.t.Errorf("%s: no test types %q", loss, command)
			}
		}
	}
	expect.Equal(l.t, "rows that other tests type", len(rows), 3)
}

// awaitBackupOfClaim runs the backup job until an archive counts for a new claim, and returns the name of that archive.
func (l *lab) awaitBackupOfClaim(claim string) (archive string) {
	l.t.Helper()
	l.eventually("a backup has "+claim, func() (bool, string) { // a backup counts from the second after homelab has seen the folder
		l.hlctl("volumes")
		l.fault("backup-job", "pve1")
		listed := l.hlctl("volumes", "ls", claim).stdout
		archive = regexp.MustCompile(`vzdump-\S+`).FindString(listed)
		return archive != "", listed
	})
	return archive
}
