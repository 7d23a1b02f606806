package agent

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/testing/protocmp"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/test/expect"
)

// copyStream collects the messages of a CopyFiles.
type copyStream struct {
	agentv1.AgentService_CopyFilesServer
	ctx    context.Context //nolint:containedctx // as in a real stream
	events []string
	last   *agentv1.CopyFilesResponse
}

func (s *copyStream) Context() context.Context { return s.ctx }

func (s *copyStream) Send(resp *agentv1.CopyFilesResponse) error {
	s.events = append(s.events, resp.GetEvent().GetText())
	s.last = resp
	return nil
}

// savedFiles includes an interrupted exchange, which the clean-up of a copy would finish.
const savedFiles = `cd /srv/data && mkdir -p photos/2026 sonarr empty .hl-restore/old/restoring &&
echo beach >photos/2026/beach.jpg && ln -s /etc outside &&
printf /srv/data/returned >.hl-restore/old/place &&
printf 'SQLite format 3\000' >photos/index.db && truncate -s 4096 photos/index.db &&
cp photos/index.db sonarr/sonarr.db && truncate -s 8192 sonarr/sonarr.db && cp sonarr/sonarr.db .hl-restore/old/restoring`

func TestBackupIsTestedWithoutAChangeToTheGuest(t *testing.T) {
	t.Parallel()
	l := lossLab{lab: newLab(t, 1)}
	device := diskslot.Device("scsi1")
	l.mustRun(1, fetchStep)
	l.mustRun(1, createStep, func(r *agentv1.RunRequest) {
		r.Want.Hardware.DataDisks = []*homelabv1.Disk{{Slot: "scsi1", Storage: "local", SizeBytes: 1 << 30}}
		r.Want.CloudInit = "fs_setup: [{device: " + device + ", filesystem: ext4}]\nmounts: [[" + device + ", /srv/data]]\n"
	})
	l.mustRun(1, startStep)
	l.mustRun(1, bootStep)
	l.runInGuest(1, savedFiles+" && mkdir -p /opt/app && touch /opt/app/emptied.db")
	l.runOnHost("vzdump", "201", "--storage", "local")
	l.runInGuest(1, "mkdir /srv/data/new && touch /srv/data/photos/later && find /srv/data >/root/files")
	config := l.config()

	files := &homelabv1.FileRestore{Archive: l.newestArchive().GetVolid(), Bandwidth: 50 << 20}
	for _, source := range []string{"photos", "sonarr", "empty", "new", "outside", ""} {
		volume := path.Join("/srv/data", source)
		files.Targets = append(files.Targets, &homelabv1.RestoreTarget{Name: volume, Mount: "/srv/data", Volume: volume, SourceSlot: "scsi1", Source: source, Entry: "test"})
	}
	files.Targets = append(files.Targets, &homelabv1.RestoreTarget{
		Name: "on the system disk", Mount: "/", Volume: "/opt/app", SourceSlot: diskslot.System, Source: "opt/app", Entry: "test", Databases: []string{"emptied.db"},
	})
	out := &copyStream{ctx: t.Context()}

	expect.NoError(t, "CopyFiles", l.agents[0].CopyFiles(&agentv1.CopyFilesRequest{Want: l.guest(1), Files: files, Tests: true}, out))

	want := &agentv1.CopyFilesResponse{Contents: []*homelabv1.VolumeContent{
		{Files: 2, IntactDatabases: 1, Databases: []string{"index.db"}},
		{Files: 1, Damaged: []string{"sonarr.db"}},
		{},
		{Missing: true},
		{Missing: true},
		{Files: 4, IntactDatabases: 1, Damaged: []string{"sonarr/sonarr.db"}, Databases: []string{"photos/index.db"}},
		{Files: 1, Damaged: []string{"emptied.db"}},
	}}
	for _, content := range want.GetContents() {
		if content.GetFiles() > 0 {
			content.Unchecked = []string{"the contents of the files, because an uncompressed .vma has no checksum of its data"}
		}
	}
	if diff := cmp.Diff(want, out.last, protocmp.Transform(), protocmp.IgnoreFields(&homelabv1.VolumeContent{}, "bytes")); diff != "" {
		t.Errorf("the last message (-want +got):\n%s\nevents: %q", diff, out.events)
	}
	expect.Equal(t, "events about targets", strings.Count(strings.Join(out.events, "\n"), "counting the files"), len(files.GetTargets()))

	l.runInGuest(1, `[ "$(find /srv/data)" = "$(cat /root/files)" ]`)
	expect.Equal(t, "configuration", l.config(), config)

	l.runInGuest(1, "rm /dev/fuse")
	expect.NoError(t, "CopyFiles without FUSE", l.agents[0].CopyFiles(&agentv1.CopyFilesRequest{Want: l.guest(1), Files: files, Tests: true}, out))
	expect.Contains(t, out.last.GetContents()[0].GetUnsupported(), "needs python3 and FUSE")
	records, _ := os.ReadDir(l.agents[0].restorer.Dir)
	expect.Equal(t, "records", len(records), 0)

	backup := &agentv1.BackupStart{Vmid: 201, Volid: files.GetArchive()}
	for indexes, existing := range slices.Backward([][]*agentv1.BackupStart{nil, {backup}}) {
		_, err := l.agents[0].PruneFileLists(t.Context(), &agentv1.PruneFileListsRequest{Backups: existing})
		expect.NoError(t, "PruneFileLists", err)
		found, err := l.agents[0].SearchFileLists(t.Context(), &agentv1.SearchFileListsRequest{Saved: []*agentv1.SavedPath{{Backup: backup, Path: "/srv"}}})
		expect.NoError(t, "SearchFileLists", err)
		expect.Equal(t, "indexes", len(found.GetHistory().GetIndexed()), indexes)
	}
}

// releasedRecord is what d8e9ef2 writes before it unpacks an archive into VM 209.
const releasedRecord = `{"want": %s, "spare": {"guest": "restore@k3s-1", "vmid": 209, "uuid": %q, "mark": %q},
"files": {"archive": "local:backup/a.vma", "storage": "local", "spareVmid": 209, "bandwidth": "41943040"}, "tests": true}`

func TestUpgradeRemovesTheSpareVMOfARelease(t *testing.T) {
	t.Parallel()
	l := lossLab{lab: newLab(t, 1)}
	l.mustRun(1, fetchStep)
	l.mustRun(1, createStep)
	config := l.config()
	spare := l.guest(9).GetIdentity()
	l.runOnHost("qm", "create", "209", "--scsi0", "local:1", "--smbios1", "uuid="+spare.GetUuid(), "--description", spare.GetMark())
	l.runOnHost("qm", "set", "201", "--scsi20", "local:209/vm-209-disk-0.raw,backup=0")
	restorer := l.agents[0].restorer
	record := filepath.Join(restorer.Dir, "209.json")
	expect.NoError(t, "MkdirAll", os.MkdirAll(restorer.Dir, 0o700))
	expect.NoError(t, "WriteFile", os.WriteFile(record, fmt.Appendf(nil, releasedRecord, protojson.Format(l.guest(1)), spare.GetUuid(), spare.GetMark()), 0o600))

	restorer.RemoveLeftoversOnce(t.Context())

	expect.Equal(t, "leftover", restorer.Leftover(), "")
	expect.Equal(t, "configuration", l.config(), config)
	expect.Absent(t, strings.Join(l.inventory(), " "), "209.conf", "vm-209-")
	records, _ := os.ReadDir(restorer.Dir)
	expect.Equal(t, "records", len(records), 0)
}
