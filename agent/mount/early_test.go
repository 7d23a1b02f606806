package mount

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/guestos/cloudinit"
	"github.com/homeiac/homelab/test/expect"
)

func earlyScriptFor(t *testing.T, cloudInit string) string {
	t.Helper()
	custom, err := cloudinit.ParseFromController(cloudInit, "debian")
	expect.NoError(t, "ParseFromController", err)
	return EarlyScript(map[string]string{"scsi1": photos}, custom)
}

func TestEarlyScriptLeavesDisksToACloudInitThatSetsThemUp(t *testing.T) {
	for cloudInit, want := range map[string]bool{
		"packages: [docker.io]":                           true,
		"mounts: [['nas:/media', /media]]":                true,
		"mounts: [[/dev/sdc, /var/lib/system]]":           false,
		"fs_setup: [{device: /dev/sdb, filesystem: xfs}]": false,
		"disk_setup: {/dev/sdb: {layout: true}}":          false,
		"runcmd: [blkid /dev/sdb || mkfs.xfs /dev/sdb]":   false,
	} {
		expect.Equal(t, "has a script with "+cloudInit, earlyScriptFor(t, cloudInit) != "", want)
	}
}

// newSystem leaves a blank disk and no folder, and defines the functions that fill them.
const newSystem = `set -e
folder=` + photos + `
for dir in $folder /run/other; do ! mountpoint -q $dir || umount $dir; done
rm -rf /var/lib/system/* /var/lib/cloud; mkdir -p /run/other seed; printf '# no newline' >/etc/fstab; echo -1 >left; echo beach >seed/a.jpg
blkdiscard -f scsi1 2>/dev/null
put() { printf "$2" | dd of=scsi1 bs=1 seek=$1 conv=notrunc,fsync status=none; }
format() { mkfs.$1 -q -d seed scsi1; }
partition() { put 446 '\0\0\0\0\203\0\0\0\0\10\0\0\0\10\0\0'; put 510 '\125\252'; }
`

func TestEarlyScriptAndAgentAgreeOnRealDisks(t *testing.T) {
	if !inNamespaces(t) {
		return
	}
	g := newRealGuest(t)
	ways := map[string]func(){
		"early script": func() { g.bootEarly() },
		"agent":        func() { _, _ = Apply(t.Context(), g, g.request(photos)) }, // the state shows a refusal
	}

	const refused = ""
	for name, c := range map[string]struct{ setUp, want string }{
		"blank":                  {"", "ext4 lost+found"},
		"ext4":                   {"format ext4", "ext4 a.jpg lost+found"},
		"ext3":                   {"format ext3", "ext3 a.jpg lost+found"},
		"partitions":             {"partition", refused},
		"ext4 beside partitions": {"format ext4; partition", refused},
		"swap":                   {"mkswap scsi1", refused},
		"unknown data first":     {"put 5000 data", refused},
		"unknown data last":      {"put 67108000 data", refused},
		"folder with files":      {"mkdir $folder; touch $folder/=", refused},
		"folder is a link":       {"ln -s /run/other $folder", refused},
		"folder is mounted":      {"mkdir $folder; mount -t tmpfs other $folder", refused},
		"folder is in fstab":     {"echo UUID=1 $folder/ ext4 nofail 0 0 >/etc/fstab", refused},
		"disk is mounted":        {"format ext4; mount -r scsi1 /run/other", refused},
	} {
		for way, mount := range ways {
			g.runScript(newSystem + c.setUp)
			before := g.describeState()

			mount()
			if c.want == refused {
				expect.Equal(t, name+": state after the "+way, g.describeState(), before)
				continue
			}
			got := strings.Fields(g.runScript("findmnt -no FSTYPE " + photos + "; ls " + photos + "; true"))
			expect.Equal(t, name+": mount of the "+way, strings.Join(got, " "), c.want)
		}
	}
}

func TestEarlyScriptActsOnlyAtTheFirstBoot(t *testing.T) {
	if !inNamespaces(t) {
		return
	}
	g := newRealGuest(t)

	g.runScript(newSystem + "install -D /dev/null /var/lib/cloud/instance/sem/config_scripts_user")
	before := g.describeState()
	g.bootEarly()
	expect.Equal(t, "state after a later boot", g.describeState(), before)

	g.runScript(newSystem)
	g.bootEarly()
	g.bootEarly()
	expect.Equal(t, "fstab", g.runScript("cat /etc/fstab"), "# no newline\n"+g.dir+"/scsi1 "+photos+" ext4 "+orderOptions+" 0 2\n")

	result, err := Apply(t.Context(), g, g.request(photos))
	expect.NoError(t, "Apply", err)
	expect.Equal(t, "disks to grow", strings.Join(result.Reused, " "), "scsi1")
	expect.Equal(t, "adopted fstab", g.runScript("cat /etc/fstab"), "# no newline\n"+fstabLine(photos, "ext4", "defaults"))
}

func (g *realGuest) bootEarly() {
	g.t.Helper()
	res, err := g.Run(g.t.Context(), earlyScriptFor(g.t, "packages: [docker.io]"), nil)
	expect.NoError(g.t, "the early script", err)
	expect.Equal(g.t, "exit code", res.Exit, 0)
}

// describeState returns the checksum of the disk, /etc/fstab, and the mounts.
func (g *realGuest) describeState() string {
	return g.runScript("cksum scsi1; cat /etc/fstab; findmnt -rn")
}
