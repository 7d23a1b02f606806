package restore

import (
	_ "embed"
	"flag"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/test/expect"
)

//go:embed testdata/volumes.py
var volumesScript string

func TestBackupIsScannedOnARealDisk(t *testing.T) {
	_, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	if !inNamespaces(t, "^"+t.Name()+"$/"+subtests) {
		return
	}
	run := func(name string, test func(*realGuest)) {
		t.Run(name, func(t *testing.T) { test(newRealGuest(t)) })
	}

	run("databases", (*realGuest).scanDatabases)
	run("emptied databases", (*realGuest).scanEmptiedDatabases)
	run("unknown file system", (*realGuest).scanUnknownFileSystem)
	run("count", (*realGuest).countFiles)
	run("missing", (*realGuest).scanMissingFolders)
	run("under writes", (*realGuest).scanImagesTakenUnderWrites)
	run("time limit", (*realGuest).scanTooSlowly)
	run("no SQLite", (*realGuest).scanWithoutSQLite)
	run("beside a plan", (*realGuest).checkDuringScan)
	run("priority", (*realGuest).scanAtLowPriority)
	for _, tool := range []string{"find", "wc", "du", "nice", "mount"} {
		run("failure of "+tool, func(g *realGuest) { g.scanWithBroken(tool) })
	}
}

// writeVolumes calls functions of testdata/volumes.py. Each writes a folder of its name on the disk.
func (g *realGuest) writeVolumes(names ...string) {
	g.sh(`cd "$disk"; /usr/bin/python3 -c ` + sh.Quote(volumesScript) + " " + sh.Line(names))
}

func (g *realGuest) tryScan(source string) (*homelabv1.VolumeContent, error) {
	return scanVolume(g.t.Context(), g, g.target(path.Join(disk, source), ""), g.savedDisk())
}

func (g *realGuest) scan(source string) *homelabv1.VolumeContent {
	g.t.Helper()
	content, err := g.tryScan(source)
	expect.NoError(g.t, "scan of "+source, err)
	return content
}

func describeDatabases(c *homelabv1.VolumeContent) string {
	text := fmt.Sprint(c.GetIntactDatabases(), " intact")
	for _, name := range c.GetDamaged() {
		text += "; damaged " + name
	}
	for _, entry := range c.GetUnchecked() {
		text += "; unchecked " + entry
	}
	return text
}

const notJudged = "0 intact; unchecked db: only its application can judge this: "

// verdicts has the beginning of the description of each volume of testdata/volumes.py. The rest depends on the version of SQLite.
var verdicts = map[string]string{
	"intact":                     "1 intact",
	"zeroed":                     "0 intact; damaged db",
	"cut_short":                  "0 intact; damaged db",
	"torn":                       "0 intact; damaged db",
	"torn_behind_other_findings": "0 intact; damaged db",
	"own_collation":              "0 intact; unchecked db: no such collation sequence: mine; quick_check has found no damage",
	"own_collation_zeroed":       "0 intact; damaged db",
	"own_function":               "0 intact; unchecked db: unknown function",
	"own_module":                 "0 intact; unchecked db: no such module",
	"own_tokenizer":              "0 intact; unchecked db: unknown tokenizer",
	"own_nocase":                 notJudged,
	"own_lower":                  notJudged,
	"partial_index":              notJudged,
	"generated_column":           notJudged,
	"constraint":                 "1 intact",
	"newer_schema":               "0 intact; unchecked db: malformed database schema",
	"encrypted":                  "0 intact; unchecked db: its pages have reserved bytes",
	"second_name":                "0 intact; unchecked db: it has several names",
	"linked_wal":                 "0 intact; unchecked db: its -wal is not a regular file",
	"fifo_journal":               "0 intact; unchecked db: its -journal is not a regular file",
	"super_journal":              "0 intact; unchecked db: it was in a transaction with other databases",
	"odd_names":                  `1 intact; damaged -ä\n\x1b[2J\xff\u202e'`,
	"modules":                    "1 intact",
}

func (g *realGuest) scanDatabases() {
	names := slices.Sorted(maps.Keys(verdicts))
	g.writeVolumes(append(names, "links", "many")...)
	g.backUp()
	const describeLive = `find "$disk" /run/outside -printf '%p %s %T@ %C@\n'`
	live := g.sh(describeLive)

	for _, name := range names {
		if got := describeDatabases(g.scan(name)); !strings.HasPrefix(got, verdicts[name]) {
			g.t.Errorf("%s: got %q, want %q at its beginning", name, got, verdicts[name])
		}
	}
	expect.Equal(g.t, "links", describeDatabases(g.scan("links")), "0 intact")
	expect.DeepEqual(g.t, "the end of a long list", g.scan("many").GetDamaged()[maxEntries-2:], []string{"18", "and 6 more"})
	expect.Equal(g.t, "the live disk and the files outside", g.sh(describeLive), live)
}

func (g *realGuest) scanEmptiedDatabases() {
	g.writeVolumes("intact")
	g.sh(`cd "$disk/intact"; mkdir scan; mv db scan; : >emptied; : >new.db; head -c 4096 /dev/zero >zeroed`)
	g.backUp()
	t := g.target(path.Join(disk, "intact"), "")
	t.Databases = []string{"scan/db", "emptied", "zeroed", "deleted"}

	content, err := scanVolume(g.t.Context(), g, t, g.savedDisk())

	expect.NoError(g.t, "scan", err)
	expect.Equal(g.t, "verdicts", describeDatabases(content), "1 intact; damaged emptied; damaged zeroed")
	expect.DeepEqual(g.t, "databases", content.GetDatabases(), []string{"scan/db"})
}

func (g *realGuest) countFiles() {
	g.sh(`cd "$disk"; mkdir -p empty/folder "./$odd/lost+found"; echo kept >"./$odd/lost+found/file"
head -c 1M /dev/zero >"$claim/large"; ln "$claim/large" "$claim/same"`)
	g.writeVolumes("zeroed")
	g.sh(`cd "$disk"; head -c 1M /dev/zero >zeroed/large; cp zeroed/* lost+found; mv zeroed .hl-restore`)
	g.backUp()
	g.sh(`rm -r "$disk/.hl-restore"; ln -s /run/outside "$disk/.hl-restore"`)

	for source, want := range map[string]string{"pvc-1": "10 files, 1 MiB", "empty": "0 files, 0 MiB", oddName: "1 files, 0 MiB", "": "11 files, 1 MiB"} {
		c := g.scan(source)
		expect.Equal(g.t, "the folder "+source, fmt.Sprintf("%d files, %d MiB", c.GetFiles(), c.GetBytes()>>20), want)
		expect.Equal(g.t, "its databases", describeDatabases(c), "0 intact")
		expect.Equal(g.t, "missing", c.GetMissing(), false)
	}
}

func (g *realGuest) scanMissingFolders() {
	g.sh(`cd "$disk"; ln -s /run/outside out; ln -s pvc-1 in; ln -s /run above; touch file`)
	g.backUp()
	g.sh(`mkdir "$disk/new"`)

	for _, source := range []string{"new", "new/below", "out", "in", "above/outside", "file"} {
		expect.Equal(g.t, source+" is missing", g.scan(source).GetMissing(), true)
	}
}

func (g *realGuest) scanUnknownFileSystem() {
	g.sh(`head -c 1M /dev/zero >/run/backup`)

	expect.Contains(g.t, g.scan("pvc-1").GetUnsupported(), "neither ext4 nor XFS")
}

func (g *realGuest) scanImagesTakenUnderWrites() {
	g.writeVolumes("busy")

	interrupted := 0
	for n := range 20 {
		g.sh(fmt.Sprintf("mv /run/image-%d /run/backup", n))
		content := g.scan("busy")

		expect.Equal(g.t, fmt.Sprint("image ", n), describeDatabases(content), "2 intact")
		const withJournal = 5 // two databases, -wal, -shm and -journal
		if content.GetFiles() == withJournal {
			interrupted++
		}
	}
	if interrupted == 0 {
		g.t.Error("no image has a rollback journal; want some that were taken in a transaction")
	}
}

// replacePython runs Python's code before the script, which is in $4.
func (g *realGuest) replacePython(code string) {
	g.replaceTool("python3", `case $4 in *integrity_check*) ;; *) exec /usr/bin/python3 "$@" ;; esac; exec /usr/bin/python3 -I -c `+
		sh.Quote(code+"\n")+`"$4" 0.05`)
}

func (g *realGuest) scanTooSlowly() {
	g.writeVolumes("zeroed")
	g.backUp()
	g.replacePython("import select, sqlite3; sqlite3.connect = lambda *args, **options: select.select([], [], [], 5)")

	expect.Equal(g.t, "the databases", describeDatabases(g.scan("zeroed")), "0 intact; unchecked db: the check took more than 0.05 seconds")
}

func (g *realGuest) scanWithoutSQLite() {
	g.backUp()
	g.replacePython("import sys; sys.modules['_sqlite3'] = None")

	content := g.scan("pvc-1")
	expect.Equal(g.t, "the files", content.GetFiles(), 8)
	expect.DeepEqual(g.t, "unchecked", content.GetUnchecked(), []string{"SQLite databases: python3 in the guest has no module sqlite3"})
}

func (g *realGuest) scanWithBroken(tool string) {
	g.backUp()
	g.replaceTool(tool, `$real "$@"; exit 1`)

	_, err := g.tryScan("pvc-1")
	expect.Error(g.t, err, errdefs.ErrRefused, "the scan has failed")
}

func (g *realGuest) checkDuringScan() {
	g.backUp()
	g.replaceTool("du", `flock -n /run/hl-restore.lock $real "$@"`)

	expect.Equal(g.t, "the files", g.scan("pvc-1").GetFiles(), 8)
}

func (g *realGuest) scanAtLowPriority() {
	g.backUp()
	g.replaceTool("python3", `case $4 in *integrity_check*) nice >/run/niceness ;; esac; exec /usr/bin/python3 "$@"`)

	g.scan("pvc-1")

	expect.Equal(g.t, "the niceness", g.sh("cat /run/niceness"), "19\n")
}

func TestOutputOfAScanIsNotTrusted(t *testing.T) {
	for _, out := range []string{"", "3\n{}", "-3 4\n{}", "3 4\n", "3 4\n{\"damaged\": [\"a"} {
		if content, ok := parseScan(out); ok {
			t.Errorf("parseScan(%q) = %v, want a failure", out, content)
		}
	}

	long := `"` + strings.Repeat("a", 2*maxEntryLength) + `"`
	content, _ := parseScan("3 4\n" + `{"missing": true, "unchecked": ["\u001b\r\u009b"], "damaged": [` + strings.Repeat(long+",", maxEntries) + long + "]}")
	expect.Equal(t, "missing", content.GetMissing(), false)
	expect.DeepEqual(t, "unchecked", content.GetUnchecked(), []string{`\x1b\r\u009b`})
	expect.DeepEqual(t, "damaged", content.GetDamaged(), slices.Repeat([]string{strings.Repeat("a", maxEntryLength)}, maxEntries))
}
