package filelist

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

// recordsOf returns the list of the volume /v with some paths. A folder ends with a slash. PATH=N gives a file that size and those times.
func recordsOf(tree string) string {
	var records strings.Builder
	records.WriteString("d 0 1 1 /v\x00")
	for word := range strings.FieldsSeq(tree) {
		path, version, hasVersion := strings.Cut(word, "=")
		kind := "f"
		if strings.HasSuffix(path, "/") {
			kind = "d"
		}
		if !hasVersion {
			version = "1"
		}
		fmt.Fprintf(&records, "%s %s %[2]s %[2]s /v/%s\x00", kind, version, strings.TrimSuffix(path, "/"))
	}
	return records.String()
}

func printing(records string, exit int) Runner {
	return func(_ context.Context, _ []string, stdout io.Writer) (int, error) {
		_, err := io.WriteString(stdout, records)
		return exit, err
	}
}

// compareTrees compares the folder /v/a. All backups have begun at the time 100.
func compareTrees(t *testing.T, live string, saved ...string) (*Comparison, *homelabv1.FolderComparison) {
	var listings []Listing
	for _, tree := range saved {
		listing := FileListing(printing(recordsOf(tree), 0), "list", "/v/a")
		listing.began = time.Unix(100, 0)
		listings = append(listings, listing)
	}

	c, err := Compare(t.Context(), printing(recordsOf(live), 0), Folder{"/v", "/a"}, listings, true)
	expect.NoError(t, "Compare", err)
	found, err := c.Describe(t.Context())
	expect.NoError(t, "Describe", err)
	return c, found
}

func TestTopmostMissingPathsComeFromTheBackupsWithTheirNewestVersion(t *testing.T) {
	for name, c := range map[string]struct {
		live  string
		saved []string
		want  string
	}{
		"deleted before the last backup": {"a/ a/x", []string{"a/ a/x", "a/ a/x a/y", "a/ a/y"}, "[y] 1 [1 2]"},
		"an older version":               {"a/", []string{"a/ a/y=2", "a/ a/y"}, "[y] 1 [0]"},
		"changed during a backup":        {"a/", []string{"a/ a/y=100", "a/ a/y=100"}, "[y] 1 [0]"},
		"a folder":                       {"a/", []string{"a/ a/b/ a/b/x a/b/c/ a/b/c/y", "a/ a/b/ a/b/older"}, "[b/] 2 [0]"},
		"outside the folder":             {"a/", []string{"a/ ab b/ b/x"}, ""},
		"changed":                        {"a/ a/x=2", []string{"a/ a/x"}, ""},
		"now a file":                     {"a/ a/b", []string{"a/ a/b/ a/b/x"}, ""},
		"moved":                          {"a/ b/ b/x=2", []string{"a/ a/x=2", "a/ a/x"}, ""},
		"a copy that was there before":   {"a/ b/ b/x", []string{"a/ a/x b/ b/x"}, "[x] 1 [0]"},
		"another file of that name":      {"a/ b/ b/x=2", []string{"a/ a/x"}, "[x] 1 [0]"},
		"a renamed folder":               {"a/ a/c/ a/c/x", []string{"a/ a/b/ a/b/x"}, ""},
		"partly moved":                   {"a/ a/x", []string{"a/ a/b/ a/b/x a/b/y"}, "[b/] 1 [0]"},
		"a database, partly moved":       {"a/ a/x", []string{"a/ a/b/ a/b/x a/b/PG_VERSION"}, "[b/] 2 [0]"},
		"in a restore's entry":           {"a/ .hl-restore/ .hl-restore/x", []string{"a/ a/x"}, "[x] 1 [0]"},
		"a journal of a present file":    {"a/ a/db", []string{"a/ a/db a/db-shm a/db-journal=0"}, ""},
		"a journal of an older backup":   {"a/", []string{"a/ a/db", "a/ a/db a/db-wal"}, "[db] 1 [0]"},
		"only named like a journal":      {"a/", []string{"a/ a/travel-journal"}, "[travel-journal] 1 [0]"},
	} {
		_, found := compareTrees(t, c.live, c.saved...)

		var got []string
		for _, missing := range found.GetMissing() {
			got = append(got, fmt.Sprint(missing.GetExamples(), " ", missing.GetFiles(), " ", missing.GetBackups()))
		}
		expect.Equal(t, name, strings.Join(got, ", "), c.want)
	}
}

func TestEachMissingPathIsWantedFromOneBackup(t *testing.T) {
	c, _ := compareTrees(t, "a/ a/moved", "a/ a/both a/new a/edited=2", "a/ a/both a/edited a/b/ a/b/moved a/b/y")

	for want, read := range map[string][]int32{"+both +b -b/moved ": {1}, "+new +edited ": {1, 0}} {
		var wanted strings.Builder
		expect.NoError(t, "WriteWanted", c.WriteWanted(t.Context(), read, &wanted))
		expect.Equal(t, fmt.Sprint("wanted from ", read), strings.ReplaceAll(wanted.String(), "\x00", " "), want)
	}
}

func TestDatabasesAreFoundInTheGuestAndInItsBackups(t *testing.T) {
	for name, c := range map[string]struct{ live, saved, want string }{
		"PostgreSQL":           {"a/ a/b/ a/b/pg/ a/b/pg/PG_VERSION a/b/pg/1/ a/b/pg/1/PG_VERSION a/b/c/ a/b/c/d/ a/e/", "a/", "b/pg of a server; beside [b/c e]"},
		"a deleted marker":     {"a/ a/b/", "a/ a/ibdata1", " of a server; beside []"},
		"a deleted database":   {"a/", "a/ a/b/ a/b/WiredTiger", "b of a server is gone; beside []"},
		"a log":                {"a/ a/wal/ a/wal/archive_status/", "a/", "wal of a server; beside []"},
		"SQLite":               {"a/ a/db a/db-wal a/b/", "a/", "db; beside [b]"},
		"SQLite, closed since": {"a/ a/db", "a/ a/db a/db-journal", "db; beside []"},
		"only its log is left": {"a/ a/db-wal", "a/ a/db", "db; beside []"},
		"Git":                  {"a/ a/.git/ a/.git/HEAD a/.git/objects/ a/.git/refs/", "a/", ".git; beside []"},
		"LevelDB":              {"a/ a/b/ a/b/CURRENT a/b/MANIFEST-01", "a/", "b; beside []"},
		"similar names":        {"a/ a/CURRENT a/HEAD a/refs/ a/my-journal b/ b/PG_VERSION", "a/", "beside []"},
	} {
		_, found := compareTrees(t, c.live, c.saved)

		var got strings.Builder
		for _, d := range found.GetDatabases() {
			got.WriteString(d.GetPath() + map[bool]string{true: " of a server"}[d.GetOfServer()] + map[bool]string{false: " is gone"}[d.GetExists()] + "; ")
		}
		expect.Equal(t, name, fmt.Sprint(&got, "beside ", found.GetBesideDatabases()), c.want)
	}
}

func TestChangedAndNewerFilesAreCounted(t *testing.T) {
	_, found := compareTrees(t, "a/ a/same a/edited=101 a/new=101 other=101", "a/ a/same a/edited other")

	expect.Equal(t, "changed", found.GetBackups()[0].GetChangedFiles(), 1)
	expect.Equal(t, "newer", found.GetBackups()[0].GetNewerFiles(), 2)
}

func TestComparisonSeesMoreEntriesThanAreShown(t *testing.T) {
	var tree strings.Builder
	tree.WriteString("a/")
	for i := range maxEntries + 1 {
		fmt.Fprint(&tree, " a/", i)
	}

	_, found := compareTrees(t, tree.String(), tree.String()+" a/last")
	expect.DeepEqual(t, "missing", found.GetMissing()[0].GetExamples(), []string{"last"})
}

func TestIncompleteListingProvesNothing(t *testing.T) {
	cut := printing(recordsOf("a/ a/x"), 1)
	_, err := Compare(t.Context(), cut, Folder{"/v", "/a"}, nil, true)
	expect.Equal(t, "the error for the guest's files", errors.Is(err, errIncomplete), true)

	c, err := Compare(t.Context(), printing(recordsOf("a/"), 0), Folder{"/v", "/a"}, []Listing{FileListing(cut, "list", "/v/a")}, true)
	expect.NoError(t, "Compare", err)
	expect.Equal(t, "the backup has a list", c.backups[0].GetListed(), false)
	expect.Equal(t, "missing paths", len(c.missing), 0)
}
