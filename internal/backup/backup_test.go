package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/mark"
)

var noon = time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)

const series = "0123456789ab"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func keyOf(t *testing.T, b byte) mark.Key {
	t.Helper()
	key, err := mark.NewKey(bytes.Repeat([]byte{b}, mark.KeySize))
	must(t, err)
	return key
}

func sample(t *testing.T) (c Contents, data, file []byte) {
	t.Helper()
	data = bytes.Repeat([]byte("etcd"), 50_000)
	c = Contents{
		Version: Version, Fleet: "home", Controller: "c1", Written: noon, Roots: []byte("roots"), Revocations: []byte("crl"), IssuingCAs: []byte("cas"),
		GossipKeys: [][]byte{{1, 2}}, Agents: map[string]string{"pve1": "192.0.2.1:8400"}, Spec: Spec{"homelab.yaml", []byte("name: home")},
		Records:  map[string][]byte{"epoch": []byte("3"), "binary": {0xff, 0}},
		Snapshot: &homelabv1.Snapshot{Name: "s", Bytes: int64(len(data)), Sha256: fmt.Sprintf("%x", sha256.Sum256(data))},
		Tokens:   k3s.Tokens{Server: k3s.NewSecret("K10token"), Agent: k3s.NewSecret("K10token of agents")},
	}
	var out bytes.Buffer
	must(t, Write(&out, keyOf(t, 1), c, bytes.NewReader(data)))
	return c, data, out.Bytes()
}

var sameContents = cmp.Options{protocmp.Transform(), cmp.Transformer("reveal", k3s.Secret.Reveal)}

func TestBackupRoundTrip(t *testing.T) {
	want, data, file := sample(t)
	var snapshot bytes.Buffer
	got, err := Read(bytes.NewReader(file), keyOf(t, 1), &snapshot)
	must(t, err)
	if diff := cmp.Diff(want, got, sameContents); diff != "" {
		t.Errorf("contents (-want +got):\n%s", diff)
	}
	if !bytes.Equal(snapshot.Bytes(), data) {
		t.Errorf("read a snapshot of %d bytes, want the %d that were written", snapshot.Len(), len(data))
	}
	if bytes.Contains(file, []byte("etcdetcd")) || bytes.Contains(file, []byte("K10token")) {
		t.Error("the file is not encrypted")
	}

	want.Snapshot = nil
	want.Tokens = k3s.Tokens{}
	var plain bytes.Buffer
	must(t, Write(&plain, keyOf(t, 1), want, nil))
	got, err = Read(&plain, keyOf(t, 1), nil)
	must(t, err)
	if diff := cmp.Diff(want, got, sameContents); diff != "" {
		t.Errorf("contents without a snapshot (-want +got):\n%s", diff)
	}
}

func TestBackupContainsASnapshotOfEachCluster(t *testing.T) {
	want, first, _ := sample(t)
	want.SpecNames = []string{"home", "trial"}
	want.AddSnapshot(Snapshot{&homelabv1.Snapshot{Name: "t", Spec: "trial", Bytes: 5, Sha256: fmt.Sprintf("%x", sha256.Sum256([]byte("trial")))}, k3s.Tokens{Server: k3s.NewSecret("K10other")}})
	var file, second bytes.Buffer
	must(t, Write(&file, keyOf(t, 1), want, bytes.NewReader(first), strings.NewReader("trial")))
	got, err := Read(&file, keyOf(t, 1), nil, &second)
	must(t, err)

	all := got.Snapshots()
	if len(all) != 2 {
		t.Fatalf("snapshots = %v, want 2", all)
	}
	if diff := cmp.Diff([]string{"trial", "K10other", "trial"}, []string{all[1].GetSpec(), all[1].Tokens.Server.Reveal(), second.String()}); diff != "" {
		t.Errorf("Spec, token and data of the second snapshot (-want +got):\n%s", diff)
	}
	if got.Version != 1 {
		t.Errorf("format = %d, want 1", got.Version)
	}

	err = Write(io.Discard, keyOf(t, 1), want, bytes.NewReader(first), strings.NewReader("wrong"))
	if unread, ok := errors.AsType[*SnapshotError](err); !ok || unread.Index != 1 {
		t.Errorf("Write of a damaged second snapshot = %v, want a SnapshotError with index 1", err)
	}
}

// Users keep backups for years, so never regenerate the test's file.
func TestBackupOfVersion1StillOpens(t *testing.T) {
	file, err := os.ReadFile("testdata/version-1.age")
	must(t, err)
	var snapshot strings.Builder
	got, err := Read(bytes.NewReader(file), keyOf(t, 1), &snapshot)
	must(t, err)

	want, _, _ := sample(t)
	want.Tokens.Agent = k3s.Secret{} // not recorded
	want.Version, want.Snapshot.Bytes, want.Snapshot.Sha256 = 1, 4, fmt.Sprintf("%x", sha256.Sum256([]byte("etcd")))
	if diff := cmp.Diff(want, got, sameContents); diff != "" {
		t.Errorf("contents (-want +got):\n%s", diff)
	}
	if snapshot.String() != "etcd" {
		t.Errorf("snapshot = %q, want etcd", snapshot.String())
	}
}

func TestReadSaysWhyAFileDoesNotOpen(t *testing.T) {
	_, _, file := sample(t)
	flipped := slices.Clone(file)
	flipped[len(flipped)-1] ^= 1
	for name, c := range map[string]struct {
		from io.Reader
		key  byte
		want errdefs.Kind
	}{
		"another key":    {bytes.NewReader(file), 2, errdefs.ErrDenied},
		"empty":          {strings.NewReader(""), 1, errdefs.ErrInvalid},
		"no backup":      {strings.NewReader("name: home\n"), 1, errdefs.ErrInvalid},
		"half":           {bytes.NewReader(file[:len(file)/2]), 1, errdefs.ErrInvalid},
		"one byte short": {bytes.NewReader(file[:len(file)-1]), 1, errdefs.ErrInvalid},
		"last bit":       {bytes.NewReader(flipped), 1, errdefs.ErrInvalid},
		"source fails":   {io.MultiReader(bytes.NewReader(file[:999]), iotest.ErrReader(errdefs.Errorf(errdefs.ErrUnavailable, "gone"))), 1, errdefs.ErrUnavailable},
	} {
		if _, err := Read(c.from, keyOf(t, c.key), nil); errdefs.KindOf(err) != c.want {
			t.Errorf("%s: %v, want %s", name, err, c.want)
		}
	}
}

func TestWriteRefusesADamagedSnapshot(t *testing.T) {
	c, data, _ := sample(t)
	for _, wrong := range [][]byte{data[1:], append(slices.Clone(data), 0), bytes.ToUpper(data)} {
		if Write(io.Discard, keyOf(t, 1), c, bytes.NewReader(wrong)) == nil {
			t.Errorf("%d wrong bytes were written", len(wrong))
		}
	}
}

func nameAt(ago time.Duration) string { return Name{"home", noon.Add(-ago), series}.String() }

func namesIn(t *testing.T, s Source) (names []string) {
	t.Helper()
	files, err := s.List(t.Context())
	must(t, err)
	for _, f := range files {
		names = append(names, f.Name)
	}
	return names
}

func storeBackup(ctx context.Context, p Destination, name string, n int) error {
	return Store(ctx, p, File{name, int64(len(name))}, strings.NewReader(name), n)
}

// testDestination tests the contract of all destinations.
func testDestination(t *testing.T, p Destination) {
	t.Helper()
	ctx := t.Context()
	day := 24 * time.Hour
	otherFleet := Name{"work", noon.Add(-9 * day), series}.String()
	earlierRecords := Name{"home", noon.Add(-8 * day), "ffffffffffff"}.String()
	for _, name := range []string{otherFleet, earlierRecords, nameAt(3 * day), nameAt(day + time.Hour), nameAt(day), nameAt(2 * time.Minute), nameAt(time.Minute), nameAt(0)} {
		must(t, storeBackup(ctx, p, name, 2))
	}
	want := []string{nameAt(0), nameAt(time.Minute), nameAt(day), earlierRecords, otherFleet}
	if diff := cmp.Diff(want, namesIn(t, p)); diff != "" {
		t.Errorf("backups (-want +got):\n%s", diff)
	}

	if _, err := p.Get(ctx, nameAt(3*day)); !errors.Is(err, errdefs.ErrNotFound) {
		t.Errorf("a deleted backup: %v", err)
	}
	must(t, p.Delete(ctx, nameAt(3*day)))

	if err := p.Put(ctx, File{nameAt(-time.Hour), 100}, strings.NewReader("short")); err == nil {
		t.Error("Put accepted an incomplete file")
	}
	if got := namesIn(t, p); len(got) != len(want) {
		t.Errorf("backups after an incomplete Put = %v, want %v", got, want)
	}

	for _, name := range []string{"photo.jpg", "../" + nameAt(0), ""} {
		if err := p.Delete(ctx, name); !errors.Is(err, errdefs.ErrInvalid) {
			t.Errorf("delete %q: %v", name, err)
		}
	}
}

func TestFolderKeepsNewestBackupsAndOtherFiles(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"photo.jpg", ".tmp-other", ".partial-" + series + "-1"} {
		must(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
		must(t, os.Chtimes(filepath.Join(dir, name), time.Unix(0, 0), time.Unix(0, 0)))
	}
	testDestination(t, Folder(dir))
	if entries, _ := os.ReadDir(dir); len(entries) != 7 {
		t.Errorf("want five backups and the two files of others: %v", entries)
	}
}

// corruptingFolder returns other bytes than those that it stored.
type corruptingFolder struct{ Folder }

func (corruptingFolder) Get(context.Context, string) (io.ReadCloser, error) {
	return io.NopCloser(strings.NewReader("rot")), nil
}

func TestCorruptCopyReplacesNoOlderBackup(t *testing.T) {
	dir := Folder(t.TempDir())
	must(t, storeBackup(t.Context(), dir, nameAt(time.Minute), 1))
	err := storeBackup(t.Context(), corruptingFolder{dir}, nameAt(0), 1)
	if err == nil {
		t.Error("Keep accepted a copy that reads back differently")
	}
	if got, want := namesIn(t, dir), []string{nameAt(time.Minute)}; !slices.Equal(got, want) {
		t.Errorf("backups = %v, want %v", got, want)
	}
}

func TestOpenTakesAFileOfAnyNameOrAFolder(t *testing.T) {
	dir := t.TempDir()
	must(t, storeBackup(t.Context(), Folder(dir), nameAt(0), 1))
	must(t, os.WriteFile(filepath.Join(dir, "saved"), nil, 0o600))
	for from, want := range map[string]string{dir: nameAt(0), filepath.Join(dir, "saved"): "saved"} {
		s, err := Open(from, "")
		must(t, err)
		if got := namesIn(t, s); !slices.Equal(got, []string{want}) {
			t.Errorf("%s lists %v", from, got)
		}
		r, err := s.Get(t.Context(), want)
		must(t, err)
		must(t, r.Close())
	}
}

func TestCommentIsNotPartOfTheSecretKey(t *testing.T) {
	for written, want := range map[string]string{
		"abc # the NAS":       "abc",
		"abc\t# the NAS":      "abc",
		" abc ; the NAS #2":   "abc",
		`"abc" # the "NAS"`:   "abc",
		`'a #b ;c' # the NAS`: "a #b ;c",
		"a#b;c":               "a#b;c",
		"#a;b # the NAS":      "#a;b",
	} {
		creds, err := ParseCredentials([]byte("AWS_ACCESS_KEY_ID=id\r\nAWS_SECRET_ACCESS_KEY=" + written + "\r\n"))
		if err != nil || creds.secret != want {
			t.Errorf("%q: secret = %q, %v; want %q", written, creds.secret, err, want)
		}
	}
}

func TestBucketNeedsServerAndBothKeys(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	if _, err := Open("http://127.0.0.1:1/bucket", ""); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("without a file: %v", err)
	}

	for _, text := range []string{"", "AWS_ACCESS_KEY_ID=id", "aws_access_key_id=a\naws_secret_access_key=hunter2\naws_secret_access_key=hunter2"} {
		if _, err := ParseCredentials([]byte(text)); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("ParseCredentials(%q) = %v, want an error without the secret", text, err)
		}
	}

	creds, err := ParseCredentials([]byte("[default]\r\naws_access_key_id = id\r\nexport AWS_SECRET_ACCESS_KEY=\"a=b\"\r\n# AWS_REGION=x\n"))
	must(t, err)
	if want := (Credentials{keyID: "id", secret: "a=b"}); creds != want {
		t.Errorf("credentials = %v, want %v", creds, want)
	}

	for _, address := range []string{"s3://bucket/folder", "http://127.0.0.1:1", "https:///bucket", "http://id:secret@127.0.0.1:1/bucket"} {
		if _, err := NewS3(address, creds); !errors.Is(err, errdefs.ErrInvalid) {
			t.Errorf("NewS3(%q) = %v, want ErrInvalid", address, err)
		}
	}
}
