//go:build kubernetes

package kubernetes

import (
	"errors"
	"slices"
	"strings"

	"github.com/homeiac/homelab/test/expect"
)

// onHost returns the command that runs a line on the quick start's host.
func onHost(line string) []string {
	return []string{"ssh", "-n", "-F", "lab/hosts.ssh_config", "root@10.77.0.1", line}
}

func (c *cluster) vmidOf(guest string) string {
	c.t.Helper()
	return c.findInOutput(`(\d+) `+guest+` `, c.must(onHost("qm list")...))
}

// backUp replaces the backup of a running guest, and returns its archive. The lab's vzdump freezes no file system.
func (c *cluster) backUp(guest string) string {
	c.t.Helper()
	c.hlctl(0, "volumes") // a backup counts for the volumes that were seen before it
	vzdump := onHost("vzdump " + c.vmidOf(guest) + " --storage local --compress zstd --prune-backups keep-last=1")

	// The lab copies a system disk file by file, which fails if the guest deletes one meanwhile.
	var r result
	c.await("the backup", func() error {
		if r = c.try(vzdump...); r.exit != 0 {
			return errors.New(r.String())
		}
		return nil
	})
	return "local:backup/" + c.findInOutput(`creating vzdump archive '.*/(.+)'`, r.stdout)
}

// mustHaveNoRestoreLeftovers checks that the guest has no mount of a backup, and no copy on its disk.
func (c *cluster) mustHaveNoRestoreLeftovers(guest, mount string) {
	c.t.Helper()
	expect.Absent(c.t, c.mustInGuest(guest, "cat /proc/[0-9]*/mountinfo 2>&1 | cut -d ' ' -f 5 | sort -u"), "/run/hl-restore")
	expect.Absent(c.t, c.mustInGuest(guest, "ls "+mount+"/.hl-restore/*/"), "copy")
}

func (l ledger) claim() string { return "default/" + l.Name() }

// inClaim runs a script in the folder of a ledger's claim.
func (c *cluster) inClaim(l ledger, script string) string {
	c.t.Helper()
	return c.mustInGuest(l.Node, "set -e; cd "+volumesFolder+"/pvc-*_default_"+l.Name()+"; "+script)
}

func (c *cluster) countScheduledPods(l ledger) int {
	c.t.Helper()
	return strings.Count(c.kubectl("get events --field-selector=reason=Scheduled --no-headers -o custom-columns=:message"), l.claim()+"-")
}

// backUpUnderWrites backs up a ledger's guest while a program syncs new files in its claim. It returns those from before the backup.
func (c *cluster) backUpUnderWrites(l ledger) (synced []string) {
	const writer = `for n in $(seq 100000); do echo file-$n >synced/$n; sync synced/$n synced; echo file-$n >>/run/synced; sleep 0.02; done`
	c.inClaim(l, "rm -rf synced /run/synced; mkdir synced; echo '"+writer+"' >/run/writer; systemd-run --collect --same-dir --unit=writer sh /run/writer")
	defer c.inClaim(l, "systemctl stop writer")

	synced = strings.Fields(c.inClaim(l, "timeout 60 sh -c 'until grep -qsx file-20 /run/synced; do sleep 0.1; done'; cat /run/synced"))
	c.backUp(l.Node)
	return synced
}

// restoreFileAndClaim tests a backup, gets a file back, and then its whole claim. It undoes the latter. A client writes throughout.
func (c *cluster) restoreFileAndClaim() {
	l := workerLedger
	c.inClaim(l, "echo beach >beach.jpg; sync")
	synced := c.backUpUnderWrites(l)
	c.inClaim(l, "rm -r beach.jpg synced")
	pods := c.countScheduledPods(l)

	stop := c.startClient(l.url() + "write")
	c.findInOutput(`(`+l.claim()+` .* passed)`, c.must("hlctl", "volumes", "test", "--yes", l.Node))
	c.hlctl(0, "volumes restore --yes "+l.claim()+"/beach.jpg")
	early := stop()
	expect.Equal(c.t, "the files", c.inClaim(l, "cat beach.jpg; find . -name synced"), "beach\n")
	expect.None(c.t, "failed requests", failuresIn(early))
	expect.Equal(c.t, "new pods for a file", c.countScheduledPods(l)-pods, 0)

	stop = c.startClient(l.url() + "write")
	c.hlctl(0, "volumes restore --yes "+l.claim())
	restored := strings.Fields(c.inClaim(l, "grep -ah file- synced/*")) // those from during the backup may be incomplete
	expect.None(c.t, "synced files that are missing", slices.DeleteFunc(synced, func(file string) bool { return slices.Contains(restored, file) }))
	expect.Absent(c.t, c.awaitAnswer(l.url()), strings.Fields(early)[1])
	expect.Equal(c.t, "new pods for the claim", c.countScheduledPods(l)-pods, 1)

	c.hlctl(0, "volumes restore --yes --undo "+l.claim())
	c.awaitAnswer(l.url())
	late := stop()
	expect.Equal(c.t, "new pods with the undo", c.countScheduledPods(l)-pods, 2)

	// The writes to the restored claim are set aside with it.
	undone := c.inClaim(l, "cat ../.hl-restore/*/undone/ledger")
	kept := slices.DeleteFunc(strings.Split(late, "\n"), func(line string) bool { return strings.Contains(undone, strings.TrimPrefix(line, "ok ")) })
	c.mustHaveWrites(l, c.must("cat", l.Name()+".writes")+"\n"+early+strings.Join(kept, "\n"))

	c.mustHaveNoRestoreLeftovers(l.Node, volumesFolder)
	c.must("sh", "-c", c.findInOutput(`(hlctl exec \S+ -- sudo rm -rf .*)`, c.must("hlctl", "status")))
	expect.Absent(c.t, c.try("hlctl", "doctor", "-o", "json").stdout, "files-set-aside", "files-restore-unfinished")
}

// failuresIn returns the failed requests in a client's output.
func failuresIn(answers string) []string {
	return slices.DeleteFunc(slices.Collect(strings.Lines(answers)), func(line string) bool { return strings.HasPrefix(line, "ok") })
}

// restoreFolderOfPlainVM takes a folder of the guest docker back, undoes that, and then adds a missing file.
func (c *cluster) restoreFolderOfPlainVM() {
	const mount, folder = "/var/lib/docker", "/var/lib/docker/volumes"
	c.mustInGuest("docker", "mkdir "+folder+"; echo saved >"+folder+"/a; sync")
	c.backUp("docker")
	c.mustInGuest("docker", "echo changed >"+folder+"/a; echo added >"+folder+"/b")

	c.hlctl(1, "volumes restore --yes docker:"+folder)
	archive := c.findInOutput(`(vzdump-\S+)`, c.must("hlctl", "volumes", "ls", "docker:"+mount))
	c.hlctl(0, "volumes restore --yes docker:"+folder+" --from "+archive)
	expect.Equal(c.t, "the restored files", c.mustInGuest("docker", "cat "+folder+"/*"), "saved\n")

	c.hlctl(0, "volumes restore --yes --undo docker:"+folder)
	expect.Equal(c.t, "the files after the undo", c.mustInGuest("docker", "cat "+folder+"/*"), "changed\nadded\n")

	c.mustInGuest("docker", "rm "+folder+"/a")
	c.hlctl(0, "volumes restore --yes docker:"+folder)
	expect.Equal(c.t, "the files with the missing one", c.mustInGuest("docker", "cat "+folder+"/*"), "saved\nadded\n")
	c.mustHaveNoRestoreLeftovers("docker", mount)
}
