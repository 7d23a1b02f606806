package filelist

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

const (
	vmid    = 202
	yes     = homelabv1.Truth_TRUTH_YES
	no      = homelabv1.Truth_TRUTH_NO
	unknown = homelabv1.Truth_TRUTH_UNKNOWN
)

var want = &homelabv1.GuestWant{Identity: &homelabv1.Identity{Guest: "worker", Vmid: vmid}}

type fakeHost struct {
	root        string
	usedPercent int64
	backsUp     bool
}

func (h *fakeHost) Path(elem ...string) string {
	return filepath.Join(h.root, filepath.Join(elem...))
}
func (h *fakeHost) RootSpace() (used, all int64, ok bool) { return h.usedPercent, 100, true }
func (h *fakeHost) IsBackupRunning() bool                 { return h.backsUp }

// rig has lists whose guest is this machine, with the real find.
type rig struct {
	*Lists
	t      *testing.T
	host   *fakeHost
	volume string
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, host: &fakeHost{root: t.TempDir()}, volume: t.TempDir()}
	r.Lists = &Lists{Dir: r.host.Path("lists"), Host: r.host, Run: runHere, Now: time.Now, Log: slog.New(slog.DiscardHandler)}
	r.Locate = func(volid string) string { return r.host.Path("dump", filepath.Base(volid)) }
	return r
}

func runHere(ctx context.Context, _ *homelabv1.GuestWant, argv []string, stdout io.Writer) (int, error) {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Stdout = stdout
	if err := cmd.Run(); cmd.ProcessState == nil {
		return 0, err
	}
	return cmd.ProcessState.ExitCode(), nil
}

func (r *rig) write(name, text string, at time.Time) {
	expect.NoError(r.t, "write", errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600), os.Chtimes(name, at, at)))
}

func (r *rig) save(name, text string) {
	r.write(filepath.Join(r.volume, name), text, time.Unix(1e9, 0))
}

// night returns the start of a backup that follows all changes of the test.
func night(n int) time.Time { return time.Now().Truncate(time.Hour).AddDate(0, 0, n) }

func startAt(at time.Time) *agentv1.BackupStart {
	return &agentv1.BackupStart{Vmid: vmid, At: timestamppb.New(at)}
}

func (r *rig) backUp(at time.Time, otherFolders ...string) time.Time {
	expect.NoError(r.t, "create", r.create(r.t.Context(), trackedGuest{want, append(otherFolders, r.volume)}, at.Add(time.Second)))
	return at
}

func (r *rig) search(name string, backups ...time.Time) *homelabv1.FileHistory {
	req := &agentv1.SearchFileListsRequest{Want: want, Path: filepath.Join(r.volume, name)}
	for _, at := range backups {
		req.Saved = append(req.Saved, &agentv1.SavedPath{Backup: startAt(at), Path: req.GetPath()})
	}
	history, err := r.Search(r.t.Context(), req)
	expect.NoError(r.t, "Search", err)
	return history
}

func (r *rig) countFiles() int {
	files, _ := os.ReadDir(r.Dir)
	return len(files)
}

func TestFolderShowsDeletedEntriesWithTheirLastBackup(t *testing.T) {
	r := newRig(t)
	const odd = "a b\n\x1b\xff"
	for _, name := range []string{"2026/beach.jpg", "2026/" + odd, "2026/may/hill.jpg", "2026/.hl-restore/old", "20260"} {
		r.save(name, "12345")
	}
	first := r.backUp(night(1))
	expect.NoError(t, "Remove", os.Remove(filepath.Join(r.volume, "2026/beach.jpg")))
	second := r.backUp(night(2))
	r.save("2026/new.jpg", "1")

	history := r.search("2026", second, first)
	var entries []string
	for _, e := range history.GetEntries() {
		entries = append(entries, fmt.Sprintf("%s live=%t saved=%t backup=%d", e.GetName(), e.GetLive().GetExists() != no, e.GetSaved() != nil, e.GetBackup()))
	}
	expect.DeepEqual(t, "entries", entries, []string{
		odd + " live=true saved=true backup=0", "beach.jpg live=false saved=true backup=1", "may live=true saved=true backup=0",
		"new.jpg live=true saved=false backup=0",
	})
	expect.Equal(t, "bytes of the folder", history.GetBackups()[1].GetBytes(), 15)

	file := r.search("2026/beach.jpg", second, first)
	expect.Equal(t, "now", file.GetLive().GetExists(), no)
	expect.Equal(t, "second backup", file.GetBackups()[0].GetExists(), no)
	expect.Equal(t, "size in the first", file.GetBackups()[1].GetBytes(), 5)
	expect.Equal(t, "time in the first", file.GetBackups()[1].GetModified().GetSeconds(), 1e9)
}

func TestFileIsAbsentOnlyIfACompleteListSaysSo(t *testing.T) {
	for name, backUp := range map[string]func(*rig) time.Time{
		"no list":                    func(*rig) time.Time { return night(1) },
		"the list of a later backup": func(r *rig) time.Time { return r.backUp(night(1)).Add(-time.Hour) },
		"the list of an earlier one": func(r *rig) time.Time { return r.backUp(night(1)).Add(time.Minute) },
		"find has failed":            func(r *rig) time.Time { return r.backUp(night(1), r.host.Path("missing")) },
		"a change after the start":   func(r *rig) time.Time { return r.backUp(night(-1)) },
		"another volume": func(r *rig) time.Time {
			defer func() { r.volume += "-other" }()
			return r.backUp(night(1))
		},
		"a cut list": func(r *rig) time.Time {
			at := r.backUp(night(1))
			list := r.readFolder()[0]
			expect.NoError(t, "Truncate", os.Truncate(list.path, list.bytes-1))
			return at
		},
		"an endless name": func(r *rig) time.Time {
			expect.NoError(t, "store", r.store(vmid, night(1), strings.NewReader("r 0 0 0 "+r.volume+"\x00"+strings.Repeat("x", 1<<20))))
			return night(1)
		},
		"other output": func(r *rig) time.Time {
			expect.NoError(t, "store", r.store(vmid, night(1), strings.NewReader("Welcome!\x00r 0 0 0 "+r.volume+"\x00")))
			return night(1)
		},
	} {
		r := newRig(t)
		r.save("other", "")
		at := backUp(r)
		expect.Equal(t, name, r.search("beach.jpg", at).GetBackups()[0].GetExists(), unknown)
	}
}

func TestNothingCountsAsDeletedIfTheGuestIsUnreachable(t *testing.T) {
	r := newRig(t)
	r.save("beach.jpg", "")
	at := r.backUp(night(1))
	r.Run = func(context.Context, *homelabv1.GuestWant, []string, io.Writer) (int, error) {
		return 0, errors.New("timeout")
	}

	history := r.search("", at)
	expect.Equal(t, "folder", history.GetLive().GetExists(), unknown)
	expect.Equal(t, "entry", history.GetEntries()[0].GetLive().GetExists(), unknown)
	expect.Equal(t, "a list without a guest fails", r.create(t.Context(), trackedGuest{want, []string{r.volume}}, night(2)) != nil, true)
	expect.Equal(t, "files", r.countFiles(), 1)
}

func TestEntriesOfAFolderAreBounded(t *testing.T) {
	r := newRig(t)
	var records strings.Builder
	for i := range maxEntries + 1 {
		fmt.Fprintf(&records, "f 1 1 1 %s/%d\x00", r.volume, i)
	}
	expect.NoError(t, "store", r.store(vmid, night(1), strings.NewReader(records.String())))

	history := r.search("", night(1))
	expect.Equal(t, "entries", len(history.GetEntries()), maxEntries)
	expect.Equal(t, "truncated", history.GetTruncated(), true)
}

func TestListsNeverFillTheRootFileSystem(t *testing.T) {
	r := newRig(t)
	r.host.usedPercent = 91
	expect.Equal(t, "a full disk", errors.Is(r.store(vmid, night(1), strings.NewReader("x")), errNoRoom), true)
	expect.Equal(t, "files", r.countFiles(), 0)

	r.host.usedPercent = 0
	_, err := (&boundedWriter{file: io.Discard, host: r.host, written: maxListBytes}).Write([]byte{0})
	expect.Equal(t, "a large list", errors.Is(err, errTooLarge), true)

	r.backUp(night(1))
	expect.NoError(t, "Truncate", os.Truncate(r.readFolder()[0].path, maxTotalBytes))
	at := r.backUp(night(2))
	expect.Equal(t, "files", r.countFiles(), 1)
	expect.Equal(t, "the newest list", r.search("", at).GetBackups()[0].GetExists(), yes)
}

func TestListGoesOnlyIfItsBackupIsProvenGone(t *testing.T) {
	for name, c := range map[string]struct {
		kept   int
		change func(*rig, *agentv1.PruneFileListsRequest)
	}{
		"gone": {0, func(*rig, *agentv1.PruneFileListsRequest) {}},
		"listed": {1, func(_ *rig, req *agentv1.PruneFileListsRequest) {
			req.Backups = append(req.Backups, startAt(night(-2)))
		}},
		"of a failed backup after a listed one": {1, func(r *rig, req *agentv1.PruneFileListsRequest) {
			req.Backups = append(req.Backups, startAt(r.backUp(night(-2).Add(-time.Minute))))
		}},
		"VM unlisted":  {1, func(_ *rig, req *agentv1.PruneFileListsRequest) { req.UnlistedVmids = []int32{vmid} }},
		"an old proof": {1, func(_ *rig, req *agentv1.PruneFileListsRequest) { req.Age = durationpb.New(72 * time.Hour) }},
		"running":      {1, func(r *rig, _ *agentv1.PruneFileListsRequest) { r.host.backsUp = true }},
	} {
		r := newRig(t)
		r.write(r.logPath(vmid), "", r.backUp(night(-2)))
		req := &agentv1.PruneFileListsRequest{Backups: []*agentv1.BackupStart{startAt(night(-3)), {Vmid: vmid + 1, At: timestamppb.New(night(-2))}}}
		c.change(r, req)

		expect.NoError(t, name, r.Prune(req))
		expect.Equal(t, name, r.countFiles(), c.kept)
	}
}

func TestGuestIsListedOnceForEachBackupAndNeverWhileIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		calls := make(chan []string, 10)
		r.Run = func(_ context.Context, _ *homelabv1.GuestWant, argv []string, _ io.Writer) (int, error) {
			calls <- argv[4:]
			return 0, nil
		}
		r.Track(want, &homelabv1.GuestLook{
			MountsKnown: true, Mounts: []*homelabv1.Mount{{Path: "/srv", Mounted: true}, {Path: "/unmounted"}},
			VolumeFolders: &homelabv1.VolumeFolders{Disks: map[string]*homelabv1.FolderDisk{"/srv/wiki": {}, "/opt/photos": {}, "-delete": {}}},
		})
		r.Track(want, &homelabv1.GuestLook{}) // a failed probe
		r.write(r.logPath(vmid), "yesterday\n", time.Now().Add(-time.Hour))
		go r.Watch(t.Context()) //nolint:errcheck // it returns nil

		for _, step := range []struct {
			log   string
			calls int
		}{{"", 0}, {"02:0", 0}, {"02:00 Starting\n", 1}, {"02:00 Starting\n02:01 Finished\n", 1}, {"03:00 Starting\n", 2}} {
			if step.log != "" {
				r.write(r.logPath(vmid), step.log, time.Now())
			}
			time.Sleep(time.Minute)
			expect.Equal(t, "calls after "+step.log, len(calls), step.calls)
		}
		expect.DeepEqual(t, "folders", <-calls, []string{"/opt/photos", "/srv"})
		expect.Equal(t, "lists", r.countFiles(), 2)
	})
}
