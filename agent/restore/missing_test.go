package restore

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/filelist"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/filename"
	"github.com/homeiac/homelab/test/expect"
)

func TestMissingFilesAreAddedOnARealDisk(t *testing.T) {
	_, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	if !inNamespaces(t, "^"+t.Name()+"$/"+subtests) {
		return
	}
	run := func(name string, test func(*nights)) {
		t.Run(name, func(t *testing.T) { test(&nights{realGuest: newRealGuest(t)}) })
	}

	for seed := range uint64(3) {
		run(fmt.Sprint("history ", seed), func(n *nights) { n.restoreRandomHistory(seed) })
	}
	run("kills", (*nights).killAtEachChange)
	run("all kinds of files", (*nights).restoreAllKinds)
	run("changes meanwhile", (*nights).keepChangesMadeMeanwhile)
	run("room", (*nights).needRoomOnlyForWhatIsMissing)
	run("no list", (*nights).searchBackupWithoutList)
	run("SQLite", (*nights).keepSQLite)
	run("Git", (*nights).keepGit)
}

// nights is a guest with several backups and their lists, newest first.
type nights struct {
	*realGuest
	backups []string
}

func (n *nights) addBackup() {
	name := fmt.Sprint("/run/night-", len(n.backups))
	n.backUp()
	n.sh(fmt.Sprintf(`mv /run/backup %s; find "$claim" -printf '%s' >%[1]s.list`, name, filelist.RecordFormat))
	n.backups = slices.Insert(n.backups, 0, name)
}

func (g *realGuest) runner(ctx context.Context, argv []string, stdout io.Writer) (int, error) {
	return g.RunCommand(ctx, argv, nil, stdout, io.Discard)
}

func (n *nights) listings(folder string) (all []filelist.Listing) {
	for _, name := range n.backups {
		all = append(all, filelist.FileListing(n.runner, name+".list", path.Join(claim, folder)))
	}
	return all
}

func (n *nights) addition(folder string) target {
	t := n.target(claim, folder)
	t.Addition = &homelabv1.FileAddition{}
	t.Archive = "nas:backup/1.vma"
	return t
}

// copyAll copies from each backup that has something to give, and returns how many those are.
func (n *nights) copyAll(t target) (backups int, _ error) {
	comparison, err := filelist.Compare(n.t.Context(), n.runner, filelist.FolderOf(t.RestoreTarget), n.listings(t.GetPath()), true)
	expect.NoError(n.t, "Compare", err)
	found, err := comparison.Describe(n.t.Context())
	expect.NoError(n.t, "Describe", err)

	for _, missing := range found.GetMissing() {
		if slices.ContainsFunc(missing.GetBackups(), func(backup int32) bool { return slices.Contains(t.GetAddition().GetRead(), backup) }) {
			continue
		}
		backup := slices.Max(missing.GetBackups()) // the oldest with the same versions
		t.Addition.Read = append(t.Addition.Read, backup)
		n.sh("ln -f " + n.backups[backup] + " /run/backup")
		if err := copyMissing(n.t.Context(), n, t, n.savedDisk(), n.listings(t.GetPath())); err != nil {
			return 0, err
		}
	}
	n.sh("rm -f /run/backup")
	return len(found.GetMissing()), nil
}

func (n *nights) mustCopy(folder string) (_ target, isNeeded bool) {
	n.t.Helper()
	t := n.addition(folder)
	n.must(t, verbCheck)
	backups, err := n.copyAll(t)
	expect.NoError(n.t, "copy", err)
	return t, backups > 0
}

func (n *nights) addMissing(folder string) target {
	n.t.Helper()
	t, _ := n.mustCopy(folder)
	n.must(t, verbSwap, verbDiscard)
	return t
}

// changeAtRandom deletes, moves and creates files and folders. Each file has a name of its own.
func (n *nights) changeAtRandom(random *rand.Rand, changes int) {
	for range changes {
		folders := strings.Fields(n.sh(`cd "$claim"; find album other -type d | sort`))
		paths := strings.Fields(n.sh(`cd "$claim"; find album other -mindepth 1 | sort`))
		folder := folders[random.IntN(len(folders))]
		name := fmt.Sprint(random.Uint32())

		script := fmt.Sprintf(`mkdir %s/d%s; echo %[2]s >%[1]s/d%[2]s/f%[2]s; echo %[2]s >%[1]s/g%[2]s`, folder, name)
		if kind := random.IntN(5); len(paths) > 5 && kind < 3 {
			old := paths[random.IntN(len(paths))]
			script = "rm -r " + old
			if kind == 0 {
				script = "mv " + old + " " + folder + " 2>/dev/null || true" // a folder cannot move into itself
			}
		}
		n.sh(`cd "$claim"; ` + script)
	}
}

func (n *nights) namesIn(folder string) []string {
	return strings.Fields(n.sh(`find "$claim/` + folder + `" -type f -name '[fg]*' -printf '%f\n'`))
}

func (n *nights) restoreRandomHistory(seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	n.sh(`mkdir "$claim/album" "$claim/other"`)
	var saved []string
	for range 3 {
		n.changeAtRandom(random, 10)
		n.addBackup()
		saved = append(saved, n.namesIn("album")...)
	}
	n.changeAtRandom(random, 10)
	before := n.files(disk)
	present := n.namesIn("")

	var restores []target
	for t, isNeeded := n.mustCopy("album"); isNeeded; t, isNeeded = n.mustCopy("album") { // a folder that is back may lack older files
		n.must(t, verbSwap, verbSwap, verbDiscard)
		if restores = append(restores, t); len(restores) > len(n.backups) {
			n.t.Fatal("files are still missing")
		}
	}
	expect.Equal(n.t, "the history has deleted a file", len(restores) > 0, true)

	after := n.files(disk)
	names := n.namesIn("")
	expect.None(n.t, "files that have changed", slices.DeleteFunc(slices.Clone(before), func(line string) bool { return slices.Contains(after, line) }))
	expect.None(n.t, "files that are not back", slices.DeleteFunc(saved, func(name string) bool { return slices.Contains(names, name) }))
	for _, name := range present {
		expect.Equal(n.t, "copies of "+name, strings.Count(" "+strings.Join(names, "  ")+" ", " "+name+" "), 1)
	}
	n.sh(`find "$claim" -type f -name '[fg]*' | while read -r file; do [ "$(cat "$file")" = "${file##*/?}" ]; done`)

	for _, t := range slices.Backward(restores) {
		n.must(t, verbCheckUndo, verbUndo)
	}
	expect.DeepEqual(n.t, "the disk after the undo", n.files(disk), before)
}

// countingPython counts each rename of additions.py as a change.
const countingPython = `PATH=/usr/sbin:/usr/bin:/sbin:/bin
case $5 in add | set-aside) ;; *) exec python3 "$@" ;; esac
script=$4
shift 4
exec python3 -I -B -c 'import os, sys
def count(frame, event, _):
    if event == "call" and frame.f_code.co_name in ("rename_without_replacing", "write_list"):
        left = int(open("/run/left").read())
        print(left - 1, file=open("/run/left", "w"), flush=True)
        left or os.kill(0, 9)
sys.setprofile(count)
'"$script" "$@"`

func (n *nights) killAtEachChange() {
	n.replaceTool("python3", countingPython)
	n.sh(`chmod g-s "$disk"`) // the copies of the entry would inherit that bit
	n.addBackup()
	hidden := n.files(claim)[3:4]
	n.sh(`rm "$claim/.hidden"; touch "$claim/2026/later"`)
	n.addBackup()
	saved := slices.Insert(n.files(claim), 3, hidden...)
	n.sh(`rm -r "$claim/2026"`)
	present := n.files(disk)
	t, _ := n.mustCopy("")
	n.sh(`mv "$disk/.hl-restore" "$disk/lost+found/copied"`)

	for kill, more := 0, true; more; kill++ {
		n.sh(`cp -a "$disk/lost+found/copied" "$disk/.hl-restore"`)
		more = n.killAt(kill, verbSwap, t)
		n.must(t, verbSwap)
		expect.DeepEqual(n.t, fmt.Sprint("the files after kill ", kill), n.files(claim), saved)

		more = n.killAt(kill, verbUndo, t) || more
		if !n.setAside()[0].GetUndone() {
			n.must(t, verbUndo)
		}
		expect.DeepEqual(n.t, fmt.Sprint("the disk after kill ", kill, " of the undo"), n.files(disk), present)
		expect.Equal(n.t, "the files set aside", n.sh(`ls -A "$disk"/.hl-restore/*/undone`), ".hidden\n2026\n")
		n.sh(`rm -r "$disk/.hl-restore"`)
	}
}

func (n *nights) restoreAllKinds() {
	n.sh(`echo old >"$claim/$(printf 'caf\351')"`)
	saved := n.files(claim)
	n.addBackup()
	n.sh(`cd "$claim"; rm -r 2026/* "./$odd" caf*`)
	n.hold(`cd "$claim/2026"; exec`)

	n.addMissing("")

	expect.DeepEqual(n.t, "the files", n.files(claim), saved)
	expect.Equal(n.t, "what status reports as set aside", n.setAside()[0].GetFiles(), "")
}

func (n *nights) keepChangesMadeMeanwhile() {
	n.sh(`cd "$claim"; echo old | tee app.db app.db-wal "./$odd/file" gone >/dev/null`)
	n.addBackup()
	n.sh(`cd "$claim"; rm .hidden app.db* 2026/beach.jpg "./$odd/file" gone`)
	t, _ := n.mustCopy("")
	n.sh(`cd "$claim"; echo new | tee .hidden app.db >/dev/null; mv 2026 2027; ln -s /run/outside 2026; rm -r "./$odd"`)
	present := n.files(disk)

	n.must(t, verbSwap, verbDiscard)
	expect.Equal(n.t, "the files", n.sh(`cd "$claim"; cat .hidden app.db* gone; ls /run/outside`), "new\nnew\nold\nfile\n")
	n.must(t, verbUndo)
	expect.DeepEqual(n.t, "the disk after the undo", n.files(disk), present)
}

func (n *nights) needRoomOnlyForWhatIsMissing() {
	n.sh(`head -c 15M /dev/zero >"$claim/film"`)
	n.addBackup()
	n.sh(`rm "$claim/.hidden"`)
	n.addMissing("")
	expect.Equal(n.t, "the file", n.sh(`cat "$claim/.hidden"`), "hidden\n")

	n.sh(`mv "$claim/film" "$claim/other"`)
	_, err := n.copyAll(n.addition(""))
	expect.Error(n.t, err, errdefs.ErrRefused, "the disk has only")
}

func (n *nights) searchBackupWithoutList() {
	const name = "new\nline\n"
	expect.NoError(n.t, "Rename", os.Rename(claim+"/2026", claim+"/"+name))
	saved := n.files(claim)
	n.backUp()
	search := func() (target, error) {
		t := n.addition(filename.Quote(name))
		return t, copyMissing(n.t.Context(), n, t, n.savedDisk(), nil)
	}

	t, err := search()
	expect.NoError(n.t, "a search for nothing", err)
	n.must(t, verbSwap, verbDiscard)
	expect.Equal(n.t, "restores to undo", len(n.setAside()), 0)

	n.sh(`rm "$claim"/new*/link`)
	t, err = search()
	expect.NoError(n.t, "a search for a link", err)
	n.must(t, verbSwap, verbDiscard)
	expect.DeepEqual(n.t, "the files", n.files(claim), saved)
	expect.Equal(n.t, "the target", n.setAside()[0].GetTarget(), claim+`/"new\nline\n"`)

	n.sh(`for file in "$claim"/new*/sparse; do echo changed >"$file"; done`)
	_, err = search()
	expect.Error(n.t, err, errdefs.ErrRefused, "changed since the last backup: 1 file", "--from 1.vma")
}

// runSQL runs statements in a database with a write-ahead log, and prints the number of rows. With "crash", the log remains.
const runSQL = `sql() { python3 -c 'import os, sqlite3, sys
db = sqlite3.connect("app.db")
db.executescript("PRAGMA journal_mode = WAL;" + sys.argv[1])
print(db.execute("SELECT count(*) FROM t").fetchone()[0], flush=True)
os._exit(0) if sys.argv[2:] else db.close()' "$@"; }; PATH=/usr/bin:/bin; cd "$claim"; `

func (n *nights) keepSQLite() {
	n.sh(runSQL + `sql 'CREATE TABLE t (a); INSERT INTO t VALUES (1)' crash`)
	n.addBackup()
	n.sh(runSQL + `sql 'INSERT INTO t VALUES (2), (3)'; rm .hidden 2026/link`)

	_, err := n.copyAll(n.addition(""))
	expect.Error(n.t, err, errdefs.ErrRefused, "apps/photos/app.db", "restore apps/photos --from 1.vma", "apps/photos/2026")
	n.addMissing("2026")
	expect.Equal(n.t, "the rows", n.sh(runSQL+`test -L 2026/link; sql ''`), "3\n")

	n.sh(`rm "$claim/app.db"`)
	n.addMissing("")
	expect.Equal(n.t, "the rows of a database that is back with its log", n.sh(runSQL+`sql ''`), "1\n")
}

func (n *nights) keepGit() {
	const git = `export GIT_CONFIG_GLOBAL=/dev/null; cd "$claim/2026/empty"
commit() { git -c user.name=a -c user.email=a@example.org commit -q --allow-empty -m a; }; `
	n.sh(git + `chown 0 .; git init -q -b main --template=; commit`)
	n.addBackup()
	n.sh(git + `commit; commit; git gc -q`)

	_, err := n.copyAll(n.addition("2026"))
	expect.Error(n.t, err, errdefs.ErrRefused, "apps/photos/2026/empty/.git")
	expect.Error(n.t, n.try(verbCheck, n.addition("2026/empty/.git/refs")), errdefs.ErrRefused, "part of a database", "2026/empty/.git --from 1.vma")
	expect.Equal(n.t, "the commits", n.sh(git+`git rev-list --count main`), "3\n")

	n.addBackup()
	n.sh(`rm -r "$claim/2026/empty"`)
	n.addMissing("2026")
	expect.Equal(n.t, "the commits of a repository that is back", n.sh(git+`git rev-list --count main`), "3\n")
}
