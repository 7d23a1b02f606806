package k3s

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/test/expect"
)

func TestVolumeFoldersAreDescribedByRealShell(t *testing.T) {
	root := t.TempDir()
	folder := &fstest.MapFile{Mode: os.ModeDir}
	err := os.CopyFS(root, fstest.MapFS{
		"k3s/storage/empty": folder, "k3s/storage/hidden/.a": {}, "k3s/storage/lost+found/1": {}, "k3s/storage/odd\x1b/a": {},
		"hl-storage/aside/a": {}, "it's $mine/a": {}, "disk/lost+found": folder,
	})
	if err != nil {
		t.Fatal(err)
	}

	const rancher = "/var/lib/rancher"
	script := WithVolumeFolders(prologue+"exit 0\n", []string{rancher + "/it's $mine", rancher + "/disk", rancher + "/gone"})
	out, err := exec.Command("sh", "-c", strings.ReplaceAll(script, rancher, root)).Output()
	if err != nil {
		t.Fatal(err)
	}

	text := strings.ReplaceAll(string(out), root, "")
	want := &VolumeFolders{
		WithFiles: []string{"/k3s/storage/hidden", "/k3s/storage/odd?", "/k3s/storage/aside", "/it's $mine"},
		Empty:     []string{"/k3s/storage/empty", "/disk"},
		Missing:   []string{"/gone"},
	}
	got := readVolumeFolders(ParseSections([]byte(text)))
	want.Disks = got.Disks // they depend on the machine
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("folders (-want +got):\n%s", diff)
	}

	if half := readVolumeFolders(ParseSections([]byte(text[:strings.Index(text, "missing")]))); half != nil {
		t.Errorf("half a list counts: %v", half)
	}
}

func TestFolderHasDiskOnlyIfProven(t *testing.T) {
	const evidence = "files /link\n//\n/srv/my data/v\n//\n7\n//\n_drive-scsi0-part1\n_drive-scsi1\n//\n/dev/sdb1\n/dev/sda\n//\n/dev/sdb1 / ext4\n"
	born := time.Unix(7, 0)
	for mounts, want := range map[string]FolderDisk{
		"/dev/sda /srv/my ext4":                     {"scsi0", true, born},
		"/dev/mapper/root / xfs":                    {"", true, born},
		`/dev/sda /srv/my\x20data/v xfs`:            {"scsi1", false, born},
		"systemd-1 /srv autofs\n/dev/sda /srv ext4": {"scsi1", false, born},
		"/dev/sda /srv ext4\nnas:/ /srv nfs4":       {},
		"tmpfs /srv tmpfs\n/dev/sdb1 / ext4":        {},
		`/dev/sda /srv/my\x20data/v/below ext4`:     {},
		"/dev/sda /srv btrfs":                       {},
		"/dev/loop0 /srv ext4":                      {},
		"findmnt: warning":                          {},
		"@@hl end volume-folders 124":               {},
	} {
		got := readVolumeFolders(ParseSections([]byte("@@hl begin volume-folders\n" + evidence + mounts + "\n@@hl end volume-folders 0")))
		expect.Equal(t, mounts, got.Disks["/link"], want)
		expect.DeepEqual(t, mounts, got.WithFiles, []string{"/link"})
	}
}

func TestOnlyAFolderWithLocalPathsNameIsProvisioned(t *testing.T) {
	for folder, want := range map[string]bool{
		StorageDir + "/pvc-1a_default_photos":     true,
		StorageDir + "/adguard":                   false,
		StorageDir + "/old/pvc-1a_default_photos": false,
		"/srv/pvc-1a_default_photos":              false,
	} {
		expect.Equal(t, folder, IsProvisionedFolder(folder), want)
	}
}
