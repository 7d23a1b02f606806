package mount

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/test/expect"
)

const (
	blank  = "device=/dev/sdb\nblkid=2\nends=" + zeroEnds + "\nfolder=/srv/data\n"
	filled = "device=/dev/sdb\nTYPE=xfs\nblkid=0\nends=1234  -\nfolder=/srv/data\n"
	root   = "# the system\nLABEL=root / ext4 defaults 0 1\n"
)

var scsi1 = diskslot.Device("scsi1")

func fstabLine(folder, fileSystem, options string) string {
	return scsi1 + " " + folder + " " + fileSystem + " " + options + "," + bootOptions + " 0 2\n"
}

// fakeGuest answers the read-only scripts, and records the others.
type fakeGuest struct {
	disk, fstab, mounts string
	busy                bool
	changes             []string
}

func (g *fakeGuest) Run(_ context.Context, script string, stdin io.Reader) (res guest.Result, err error) {
	switch program, _, _ := strings.Cut(script, " "); {
	case program == "cat":
		res.Stdout = []byte(root + g.fstab)
	case program == "findmnt":
		res.Stdout = []byte("/dev/sda1 / ext4\n" + g.mounts)
	case strings.HasSuffix(script, inspectFoldersScript):
	case strings.HasSuffix(script, inspectScript):
		res.Stdout = []byte(g.disk)
	case strings.HasSuffix(script, mountScript):
		g.changes = append(g.changes, "mount")
	case strings.HasSuffix(script, writeScript):
		text, _ := io.ReadAll(stdin)
		g.changes = append(g.changes, strings.TrimPrefix(string(text), root))
	case program == "umount" && g.busy:
		res.Exit = 32
	default:
		g.changes = append(g.changes, program)
	}
	return res, nil
}

func TestUnclearStateIsRefusedBeforeAnyChange(t *testing.T) {
	with := func(old, now string) fakeGuest { return fakeGuest{disk: strings.Replace(filled, old, now, 1)} }
	for want, g := range map[string]fakeGuest{
		"the guest has no " + scsi1:      {},
		"a partition table":              with("TYPE=xfs", "PTTYPE=gpt"),
		"the disk has a partition table": with("TYPE=xfs", "TYPE=xfs\nPTTYPE=dos"),
		`contains "LVM2_member"`:         with("xfs", "LVM2_member"),
		`contains "crypto_LUKS"`:         with("xfs", "crypto_LUKS"),
		`contains "linux_raid_member"`:   with("xfs", "linux_raid_member"),
		`contains "zfs_member"`:          with("xfs", "zfs_member"),
		"is unreadable or not blank":     with("TYPE=xfs\nblkid=0", "blkid=2"),
		"or not blank":                   {disk: strings.Replace(blank, zeroEnds, "", 1)},
		"blkid exited with code 127":     {disk: strings.Replace(blank, "blkid=2", "blkid=127", 1)},
		"blkid exited with code 8":       {disk: strings.Replace(blank, "blkid=2", "blkid=8", 1)},
		"the folder has files":           {disk: blank + "content=photos\n"},
		`a link to "/etc"`:               with("folder=/srv/data", "folder=/etc"),
		`"nas:/data" is mounted there`:   {disk: blank, mounts: "nas:/data /srv/data nfs\n"},
		`is already mounted at "/mnt"`:   {disk: filled, mounts: "/dev/sdb /mnt xfs\n"},
		`mounts "UUID=1" at "/srv/data"`: {disk: blank, fstab: "UUID=1 /srv/data/ ext4 nofail 0 0\n"},
		`at "/mnt"`:                      {disk: filled, fstab: scsi1 + " /mnt xfs noauto 0 0\n"},
		"stop the programs that use it":  {disk: filled, fstab: fstabLine("/srv", "xfs", "defaults"), mounts: "/dev/sdb /srv xfs\n", busy: true},
	} {
		_, err := Apply(t.Context(), &g, Request{Guest: "db", Folders: map[string]string{"scsi1": "/srv/data"}})
		expect.ErrorOf(t, "Apply", err, errdefs.ErrRefused, want)
		if len(g.changes) > 0 {
			t.Errorf("changes = %v, want none", g.changes)
		}
	}
}

func TestMountsChange(t *testing.T) {
	ours := fstabLine("/srv/data", "xfs", "defaults")
	old := fstabLine("/old", "xfs", "defaults,noatime")
	const here, there = "/dev/sdb /srv/data xfs\n", "/dev/sdb /old xfs\n"
	for name, c := range map[string]struct {
		fakeGuest
		to     string
		leaves bool
		want   []string
	}{
		"an empty disk is formatted": {
			fakeGuest: fakeGuest{disk: blank}, to: "/srv/data", leaves: false,
			want: []string{"mkfs.ext4", "mount", fstabLine("/srv/data", "ext4", "defaults")},
		},
		"a file system stays": {fakeGuest: fakeGuest{disk: filled}, to: "/srv/data", leaves: false, want: []string{"mount", ours}},
		"a second time": {
			fakeGuest: fakeGuest{disk: filled + "content=photos\n", fstab: ours, mounts: here},
			to:        "/srv/data", leaves: false, want: []string{ours},
		},
		"a mount failed at the boot": {fakeGuest: fakeGuest{disk: filled, fstab: ours}, to: "/srv/data", leaves: false, want: []string{"mount", ours}},
		"another folder": {
			fakeGuest: fakeGuest{disk: filled, fstab: old, mounts: there}, to: "/srv/data", leaves: false,
			want: []string{"umount", "mount", fstabLine("/srv/data", "xfs", "defaults,noatime")},
		},
		"the old folder is in use": {
			fakeGuest: fakeGuest{disk: filled, fstab: old, mounts: there, busy: true}, to: "/srv/data",
			leaves: false, want: []string{"mount", fstabLine("/srv/data", "xfs", "defaults,noatime")},
		},
		"no folder":                   {fakeGuest: fakeGuest{fstab: ours, mounts: here}, to: "", leaves: false, want: []string{"umount", ""}},
		"pods use a disk that leaves": {fakeGuest: fakeGuest{fstab: ours, mounts: here}, to: "", leaves: true, want: []string{""}},
		"a line of people is not ours": {
			fakeGuest: fakeGuest{fstab: scsi1 + " /srv/data xfs nofail 0 0\n", mounts: here}, to: "",
			leaves: false, want: []string{scsi1 + " /srv/data xfs nofail 0 0\n"},
		},
		"cloud-init has mounted it": {
			fakeGuest: fakeGuest{disk: filled + "content=photos\n", fstab: scsi1 + "\t/srv/data\tauto\tdefaults,nofail,x-systemd.after=cloud-init.service,_netdev,comment=cloudconfig\t0\t2\n", mounts: here},
			to:        "/srv/data", leaves: false, want: []string{ours},
		},
	} {
		req := Request{Guest: "db", Folders: map[string]string{"scsi1": c.to}}
		if !c.leaves {
			req.Staying = []string{"scsi1"}
		}

		_, err := Apply(t.Context(), &c.fakeGuest, req)
		diff := cmp.Diff(c.want, c.changes)
		if err != nil {
			t.Fatalf("%s: Apply: %v", name, err)
		}
		if diff != "" {
			t.Errorf("%s: result (-want +got):\n%s", name, diff)
		}
	}
}
