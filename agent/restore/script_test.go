package restore

import (
	"flag"
	"fmt"
	"path"
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/filename"
	"github.com/homeiac/homelab/test/expect"
)

func TestFilesAreRestoredOnARealDisk(t *testing.T) {
	_, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	if !inNamespaces(t, "^"+t.Name()+"$/"+subtests) {
		return
	}
	run := func(name string, test func(*realGuest)) {
		t.Run(name, func(t *testing.T) { test(newRealGuest(t)) })
	}

	for name, s := range shapes {
		run("undo of "+name, s.restoreAndUndo)
		if s.killed {
			run("kill in "+name, s.killAtEachChange)
		}
	}
	for name, r := range refusals {
		run("refusal of "+name, r.changesNothing)
	}
	for _, tool := range []string{"sort", "find", "sha256sum"} {
		run("failure of "+tool, func(g *realGuest) { g.compareWithBroken(tool) })
	}
	run("two restores", (*realGuest).undoTwoRestores)
	run("missing parent", (*realGuest).restoreBelowMissingFolder)
	run("system disk", (*realGuest).restoreOnSystemDisk)
	run("running pod", (*realGuest).restoreUnderPod)
	run("no freeze", (*realGuest).restoreUnfrozenBackup)
	run("newer files", (*realGuest).keepFilesCreatedMeanwhile)
	run("removed parent", (*realGuest).finishWithoutParent)
	run("undo after deletion", (*realGuest).undoDeletedRestore)
	run("undo without its files", (*realGuest).undoWithoutSetAsideFiles)
	run("undo to an empty folder", (*realGuest).undoToEmptyFolder)
	run("failed swap", (*realGuest).restoreBesideFailedSwap)
}

// shape is a kind of target. after runs after the backup.
type shape struct {
	volume, path, after string
	killed              bool // whether its kills are tested
}

var shapes = map[string]shape{
	"a file":                {claim, "2026/beach.jpg", damage, true},
	"a deleted link":        {claim, "2026/link", damage, true},
	"a folder":              {claim, "2026", damage, false},
	"an odd file":           {claim, oddName + "/" + oddName, damage, false},
	"an odd folder":         {claim, oddName, damage, false},
	"a quoted name":         {claim, `2026/"new\nline"`, `rm "$claim"/2026/new*`, false},
	"a link to the outside": {claim, "2026", `rm -r "$claim/2026"; ln -s /run/outside "$claim/2026"`, false},
	"a claim":               {claim, "", damage, true},
	"a deleted claim":       {claim, "", `rm -r "$claim"`, false},
	"a folder of a disk":    {disk, "pvc-1", damage, false},
	"a disk":                {disk, "", damage + `; touch "$disk/.new"`, true},
}

// prepare returns the target's files in the backup, and all files of the disk afterwards.
func (s shape) prepare(g *realGuest) (saved, present []string) {
	saved = g.files(path.Join(s.volume, filename.Unquote(s.path)))
	g.backUp()
	g.sh(s.after)
	return saved, g.files(disk)
}

func (s shape) restoreAndUndo(g *realGuest) {
	saved, present := s.prepare(g)
	full := path.Join(s.volume, s.path)
	replaced := g.files(filename.Unquote(full))
	t := g.target(s.volume, s.path)

	g.restore(t)
	g.must(t, verbSwap)
	expect.DeepEqual(g.t, "the restored files", g.files(filename.Unquote(full)), saved)
	expect.DeepEqual(g.t, "the files set aside", g.files(g.setAside()[0].GetFiles()), replaced)
	expect.Equal(g.t, "the target", g.setAside()[0].GetTarget(), full)

	g.must(t, verbUndo, verbUndo)
	expect.DeepEqual(g.t, "the disk after the undo", g.files(disk), present)
	expect.DeepEqual(g.t, "the files that the undo has set aside", g.files(g.setAside()[0].GetFiles()), saved)
	expect.Equal(g.t, "the file outside", g.sh("cat /run/outside/*"), "secret\n")
}

func (s shape) killAtEachChange(g *realGuest) {
	saved, present := s.prepare(g)
	full := path.Join(s.volume, s.path)

	for n, more := 0, true; more; n++ {
		t := g.target(s.volume, s.path)
		g.must(t, verbCopy)
		more = g.killAt(n, verbSwap, t)
		g.must(t, verbSwap, verbDiscard)
		expect.DeepEqual(g.t, fmt.Sprint("the files after kill ", n), g.files(full), saved)

		// A person can only repeat an undo that is listed as not done.
		more = g.killAt(n, verbUndo, t) || more
		if !g.setAside()[0].GetUndone() {
			g.must(t, verbUndo)
		}
		expect.DeepEqual(g.t, fmt.Sprint("the disk after kill ", n, " of the undo"), g.files(disk), present)
		expect.DeepEqual(g.t, "the files set aside", g.files(g.setAside()[0].GetFiles()), saved)
		g.sh(`rm -r "$disk/.hl-restore"`)
	}
}

// refusal is a restore that must not happen. before and after run around the backup, and holder remains as a process.
type refusal struct {
	volume, path          string
	before, after, holder string
	cp, find              string // replace those tools
	says                  string
}

const bindOdd = `exec unshare -m sh -ec 'mount --bind "$claim/$odd" /run/outside; exec "$@"' sh`

var refusals = map[string]refusal{
	"a missing path":           {volume: claim, path: "2026/nope/x", says: "in apps/photos/2026, it has:\n  beach.jpg\n  empty/\n"},
	"a name with an escape":    {volume: claim, path: "2026/nope", before: `touch "$claim/2026/$(printf 'a\033b')"`, says: `a\x1bb`},
	"an empty claim":           {volume: claim, before: `rm -r "$claim"; mkdir "$claim"`, says: "is empty"},
	"an empty disk":            {volume: disk, before: `rm -r "$claim"`, after: `touch "$disk/new"`, says: "is empty"},
	"a live link":              {volume: claim, path: "2026/file", before: `touch "$claim/2026/file"`, after: `rm -r "$claim/2026"; ln -s /run/outside "$claim/2026"`, says: "is a link"},
	"a link in the backup":     {volume: claim, path: "out/file", before: `ln -s /run/outside "$claim/out"`, after: `rm "$claim/out"`, says: "is a link"},
	"a link as the store":      {volume: claim, after: `ln -s /run/outside "$disk/.hl-restore"`, says: "is a link"},
	"an open file":             {volume: claim, path: "2026/beach.jpg", holder: `exec 3<"$claim/2026/beach.jpg"`, says: "in use by tail"},
	"a busy folder":            {volume: claim, path: "2026", holder: `exec 3<"$claim/2026/beach.jpg"`, find: `$real "$@"; exit 1`, says: "in use by tail"},
	"a working directory":      {volume: disk, holder: `cd "$claim"; exec`, says: "in use by tail"},
	"a mounted folder":         {volume: claim, path: oddName, holder: bindOdd, says: "in use by tail"},
	"a disk with such a mount": {volume: disk, holder: bindOdd, says: "in use by tail"},
	"a mount inside":           {volume: claim, after: `mount -t tmpfs other "$claim/$odd"`, says: "mounted inside"},
	"a mount on the way":       {volume: claim, path: "2026/beach.jpg", after: `mount --bind "$claim/$odd" "$claim/2026"`, says: "another file system"},
	"a mount point":            {volume: claim, path: ".hidden", after: `mount --bind /run/outside/file "$claim/.hidden"`, says: "another file system"},
	"an unmounted disk":        {volume: claim, after: `umount "$disk"`, says: "no disk is mounted"},
	"SQLite in the backup":     {volume: claim, path: "2026/db", before: `touch "$claim/2026/db" "$claim/2026/db-wal"`, after: `rm "$claim"/2026/db*`, says: "restore apps/photos/2026"},
	"the log of SQLite":        {volume: claim, path: "db-wal", before: `touch "$claim/db" "$claim/db-wal"`, says: "part of a database"},
	"SQLite beside an old log": {volume: claim, path: "db", before: `touch "$claim/db"`, after: `mv "$claim/db" "$claim/db-wal"`, says: "part of a database"},
	"a file of PostgreSQL":     {volume: claim, path: "2026/empty", before: `touch "$claim/2026/PG_VERSION"`, says: "part of a database"},
	"a file of LevelDB":        {volume: claim, path: "2026/beach.jpg", before: `cd "$claim/2026"; touch CURRENT MANIFEST-02`, says: "part of a database"},
	"a full disk":              {volume: claim, before: `head -c 15M /dev/zero >"$claim/large"`, says: "the disk has only"},
	"a disk without inodes": {volume: claim, before: `cd "$claim"; seq $(($(df -Pi . | awk 'END { print $4 }') * 3 / 5)) | xargs touch`,
		says: "inodes beside the present files"},
	"a wrong copy": {volume: claim, cp: corruptingCopy, says: "differs"},
}

// corruptingCopy changes the owner of one file.
const corruptingCopy = `$real "$@"; for to; do :; done; chown 1 "$to/.hidden"`

func (r refusal) changesNothing(g *realGuest) {
	g.sh(r.before)
	g.backUp()
	g.sh(r.after)
	if r.holder != "" {
		g.hold(r.holder)
	}
	for tool, script := range map[string]string{"cp": r.cp, "find": r.find} {
		if script != "" {
			g.replaceTool(tool, script)
		}
	}
	present := g.files(disk)
	t := g.target(r.volume, r.path)

	err := g.try(verbCheck, t)
	if err == nil {
		err = g.try(verbCopy, t)
	}
	expect.Error(g.t, err, errdefs.ErrRefused, r.says)
	expect.Error(g.t, g.try(verbSwap, t), errdefs.ErrRefused)
	expect.DeepEqual(g.t, "the disk", g.files(disk), present)
	expect.Equal(g.t, "the folder outside", g.sh("ls -A /run/outside"), "file\n")
}

func (g *realGuest) compareWithBroken(tool string) {
	g.backUp()
	g.replaceTool("cp", corruptingCopy)
	g.replaceTool(tool, `case $* in *-maxdepth*) exec $real "$@" ;; esac; exit 1`)
	t := g.target(claim, "")

	expect.Error(g.t, g.try(verbCopy, t), errdefs.ErrRefused, "the copy has failed")
	expect.Error(g.t, g.try(verbSwap, t), errdefs.ErrRefused, "is gone")
}

func (g *realGuest) undoTwoRestores() {
	g.backUp()
	first := g.target(claim, "")
	second := g.target(claim, "")
	g.sh(damage)
	beforeFirst := g.files(disk)
	g.restore(first)
	g.sh(`echo later >"$claim/later"`)
	beforeSecond := g.files(disk)
	g.restore(second)

	g.must(second, verbUndo)
	expect.DeepEqual(g.t, "the disk after one undo", g.files(disk), beforeSecond)
	g.must(first, verbUndo)
	expect.DeepEqual(g.t, "the disk after both", g.files(disk), beforeFirst)
	expect.Equal(g.t, "the later file", g.sh(`cat "$disk/.hl-restore/r-1/undone/later"`), "later\n")
}

func (g *realGuest) restoreBelowMissingFolder() {
	const describe = `cd "$claim"; stat -c '%n %a %u' 2026 2026/*`
	g.sh(`chmod 00710 "$claim/2026"`)
	g.backUp()
	g.sh(`rm -r "$claim/2026"`)
	t := g.target(claim, "2026/beach.jpg")

	g.restore(t)
	expect.Equal(g.t, "the restored files", g.sh(describe), "2026 710 1234\n2026/beach.jpg 4750 1234\n")

	g.sh(`touch "$claim/2026/later"`)
	g.must(t, verbUndo)
	expect.Equal(g.t, "the files after the undo", g.sh(`ls "$claim/2026"`), "later\n")
}

// restoreOnSystemDisk runs the scripts with the data disk as their root.
func (g *realGuest) restoreOnSystemDisk() {
	g.sh(`cd "$disk"; mkdir -p etc var/lib/storage; mv pvc-1 var/lib/storage`)
	const volume = "/var/lib/storage/pvc-1"
	saved := g.files(disk + volume)
	g.backUp()
	g.sh(`cd "$disk"; rm -r var/lib/storage
for folder in bin sbin lib lib64 usr etc dev proc; do
	[ ! -e /$folder ] || { mkdir -p $folder; mount --rbind /$folder $folder; }
done
mkdir run`)
	g.root = disk
	t := g.target(volume, "")
	t.Mount = "/"

	g.restore(t)
	expect.DeepEqual(g.t, "the restored files", g.files(disk+volume), saved)
	g.must(t, verbUndo)
	expect.DeepEqual(g.t, "the files set aside", g.files(disk+"/.hl-restore/r-1/undone"), saved)

	file := g.target("/", "var/lib/storage/pvc-1/.hidden")
	file.Mount = "/"
	g.restore(file)
	folder := g.target("/", "var/lib/storage")
	folder.Mount = "/"
	folder.Addition = &homelabv1.FileAddition{}
	expect.NoError(g.t, "copyMissing", copyMissing(g.t.Context(), g, folder, g.savedDisk(), nil))
	g.must(folder, verbSwap)
	expect.DeepEqual(g.t, "the entries of a folder outside of all volumes", g.files(disk + volume)[1:], saved[1:])
}

func (g *realGuest) restoreUnderPod() {
	saved := g.files(claim)
	g.backUp()
	g.sh(`mkdir /run/pod; mount --bind "$claim" /run/pod`)

	g.restore(g.target(claim, ""))
	g.sh("echo last >/run/pod/last")
	expect.DeepEqual(g.t, "the restored files", g.files(claim), saved)
	expect.Equal(g.t, "in use", g.setAside()[0].GetInUse(), true)

	g.sh("umount /run/pod")
	expect.Equal(g.t, "in use after the pod's end", g.setAside()[0].GetInUse(), false)
	expect.Equal(g.t, "the pod's last write", g.sh(`cat "$disk/.hl-restore/r-1/replaced/last"`), "last\n")
}

// restoreUnfrozenBackup copies the disk while the names of synced files are only in its journal, and another file is unfinished.
func (g *realGuest) restoreUnfrozenBackup() {
	g.sh(`cd "$claim"; mkdir synced; for n in $(seq 20); do echo $n >synced/$n; sync synced/$n synced; done
exec 3>unfinished; echo half >&3; cp /run/live /run/backup`)
	saved := g.files(claim + "/synced")
	g.sh(`rm -r "$claim/synced"`)

	g.restore(g.target(claim, "synced"))
	expect.DeepEqual(g.t, "the synced files", g.files(claim+"/synced"), saved)
}

// keepFilesCreatedMeanwhile has a program write to the target after a kill, as one does that starts after a power cut.
func (g *realGuest) keepFilesCreatedMeanwhile() {
	g.backUp()
	for _, s := range []shape{
		{volume: claim, after: `mkdir -p "$claim"; echo meanwhile >"$claim/file"`},
		{volume: disk, after: `mkdir -p "$claim"; echo meanwhile >"$claim/file"`},
		{volume: claim, path: ".hidden", after: `echo meanwhile >"$claim/next"; mv "$claim/next" "$claim/.hidden"`},
	} {
		for n, more := 0, true; more; n++ {
			t := g.target(s.volume, s.path)
			g.must(t, verbCopy)
			more = g.killAt(n, verbSwap, t)
			g.sh(s.after)

			g.must(t, verbDiscard)
			g.sh(`grep -rq meanwhile "$disk"; test -e "$claim/2026/beach.jpg"`)
			g.sh(`rm -rf "$disk/.hl-restore" "$claim".* "$claim/file"; echo hidden >"$claim/.hidden"`)
		}
	}
}

func (g *realGuest) finishWithoutParent() {
	g.backUp()
	t := g.target(claim, "2026/beach.jpg")
	g.must(t, verbCopy)
	g.replaceTool("ln", "kill -KILL 0")
	expect.Error(g.t, g.try(verbSwap, t), errdefs.ErrUnavailable)
	g.sh(`rm -r "$claim/2026"`)

	g.must(t, verbDiscard)
	expect.Equal(g.t, "the file", g.sh(`cat "$claim/2026/beach.jpg"`), "beach\n")
}

func (g *realGuest) undoDeletedRestore() {
	g.backUp()
	g.sh(damage)
	present := g.files(disk)

	for n, more := 0, true; more; n++ {
		t := g.target(claim, "2026")
		g.restore(t)
		g.sh(`rm -r "$claim/2026"`)
		more = g.killAt(n, verbUndo, t)
		g.must(t, verbUndo)
		expect.DeepEqual(g.t, fmt.Sprint("the disk after kill ", n), g.files(disk), present)
	}
}

func (g *realGuest) undoWithoutSetAsideFiles() {
	g.backUp()
	for _, deletion := range []string{"rm -r replaced", "find replaced -mindepth 1 -delete"} {
		for _, volume := range []string{claim, disk} {
			t := g.target(volume, "")
			g.restore(t)
			g.sh(`cd "$disk"/.hl-restore/` + t.GetEntry() + "; " + deletion)
			present := g.files(disk)

			expect.Error(g.t, g.try(verbCheckUndo, t), errdefs.ErrRefused, "cannot be undone")
			expect.Error(g.t, g.try(verbUndo, t), errdefs.ErrRefused, "cannot be undone")
			expect.DeepEqual(g.t, "the disk after "+deletion, g.files(disk), present)
		}
	}
}

func (g *realGuest) undoToEmptyFolder() {
	g.backUp()
	g.sh(`find "$claim" -mindepth 1 -delete`)
	present := g.files(disk)
	t := g.target(claim, "")

	g.restore(t)
	g.must(t, verbCheckUndo, verbUndo)
	expect.DeepEqual(g.t, "the disk", g.files(disk), present)
}

func (g *realGuest) restoreBesideFailedSwap() {
	saved := g.files(claim)
	g.backUp()
	g.sh(`echo changed >"$claim/.hidden"; echo present >"$claim/2026/later"`)
	g.replaceTool("mv", `case $* in *"./2026 "*) exit 1 ;; esac; exec $real "$@"`)
	failed := g.target(claim, "2026")
	g.must(failed, verbCopy)
	expect.Error(g.t, g.try(verbSwap, failed), errdefs.ErrRefused, "has failed")

	g.restore(g.target(claim, ".hidden"))
	expect.Equal(g.t, "the restored file and the other folder", g.sh(`cat "$claim/.hidden" "$claim/2026/later"`), "hidden\npresent\n")

	inside := g.target(claim, "2026/beach.jpg")
	g.must(inside, verbCopy)
	expect.Error(g.t, g.try(verbSwap, inside), errdefs.ErrRefused, "has failed")

	g.replaceTool("mv", `exec $real "$@"`)
	g.must(inside, verbDiscard)
	expect.Equal(g.t, "the number of files after the swap is finished", len(g.files(claim)), len(saved))
}
