package mount

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

var stride = flag.Int("stride", 23, "kill a move on real file systems at every nth point")

// inNamespaces runs the test again with mounts and processes of its own, and reports whether this is that run.
func inNamespaces(t *testing.T) bool {
	if os.Getpid() == 1 && os.Getenv("HOMELAB_OWN_MOUNTS") != "" {
		return true
	}
	if err := exec.CommandContext(t.Context(), "sh", "-c", "losetup -f && command -v mkfs.ext4 && unshare -mpf true").Run(); err != nil {
		t.Skip("real file systems are not tested: that needs root, loop devices and namespaces")
	}
	cmd := exec.CommandContext(t.Context(), "unshare", "-mpf", "--mount-proc", "--kill-child", os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$", "-stride="+strconv.Itoa(*stride))
	cmd.Env = append(os.Environ(), "HOMELAB_OWN_MOUNTS=1")
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fail()
	}
	return false
}

const photos = "/var/lib/system/photos"

// realGuest runs the scripts with this machine's tools. Two loop devices are its disks.
type realGuest struct {
	t    *testing.T
	dir  string
	dead bool
	// before is a script that runs ahead of the first one with that text.
	before [2]string
	// cgroup, if set, is reported for all users of the folder.
	cgroup string
}

// setUp hides the machine's own files. Each tool that changes files counts down, and kills its script at zero.
const setUp = `set -e
for folder in /etc /run /var/lib; do mount -t tmpfs guest $folder; done
mkdir bin /var/lib/system
printf '#!/bin/sh\n[ "$1" != is-active ] || echo active\necho "$@" >>%s/systemctl\n' "$PWD" >bin/systemctl
for tool in cp mv rm rmdir sync mount umount; do
	printf '#!/bin/sh\nread -r n <%s/left; echo $((n - 1)) >%s/left; [ "$n" != 0 ] || kill -KILL 0\nexec %s "$@"\n' "$PWD" "$PWD" "$(command -v $tool)" >bin/$tool
done
sed -i 's/^exec .*//' bin/sync # it would wait for all disks of this machine
chmod +x bin/*
truncate -s 64M system data
mkfs.ext4 -q -I 256 system
mount -o loop system /var/lib/system
ln -s "$(losetup -f --show data)" scsi1
`

// fill makes the disk blank, and gives the folder files of all kinds.
const fill = `set -e
! mountpoint -q ` + photos + ` || umount ` + photos + `
rm -rf /var/lib/system/* /var/lib/hl; : >/etc/fstab; : >systemctl; echo -1 >left
dd if=/dev/zero of=scsi1 bs=1M count=1 conv=notrunc,fsync status=none; dd if=/dev/zero of=scsi1 bs=1M seek=63 count=1 conv=notrunc,fsync status=none
mkdir -p ` + photos + `/2024/empty; cd ` + photos + `
echo beach >'2024/a b.jpg'; ln '2024/a b.jpg' same.jpg; ln -s nowhere link; mkfifo pipe; echo secret >.hidden; echo odd >"$(printf 'new\nline')"
truncate -s 2M sparse; chown -hR 1234:5678 .; chmod 4750 same.jpg; chmod 2770 .; touch -d 2020-02-02 .hidden
`

func newRealGuest(t *testing.T) *realGuest {
	g := &realGuest{t: t, dir: t.TempDir()}
	g.runScript(setUp)
	t.Cleanup(func() { g.runScript(`losetup -d "$(readlink scsi1)"; umount -R /var/lib/system`) })
	return g
}

func (g *realGuest) runScript(script string) string {
	g.t.Helper()
	cmd := exec.CommandContext(context.WithoutCancel(g.t.Context()), "sh", "-c", script)
	cmd.Dir = g.dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		g.t.Fatalf("run the script %q: %v\n%v", script, err, out)
	}
	return string(out)
}

func (g *realGuest) fill() string {
	g.runScript(fill)
	for _, name := range []string{"", "/same.jpg"} {
		if err := unix.Setxattr(photos+name, "user.album", []byte("summer"), 0); err != nil {
			g.t.Fatal(err)
		}
	}
	return g.files()
}

// files describes all that a user can see of the folder.
func (g *realGuest) files() string {
	text := g.runScript("cd " + photos + `; find . -type d -printf '%p %m %U %G\n' -o -printf '%p %y %m %U %G %n %s %b %T@ %l\n' | sort; cat same.jpg .hidden`)
	for _, name := range []string{"", "/same.jpg"} {
		value := make([]byte, 6)
		_, err := unix.Getxattr(photos+name, "user.album", value)
		text += fmt.Sprintln(string(value), err)
	}
	return text
}

func (g *realGuest) Run(ctx context.Context, script string, stdin io.Reader) (guest.Result, error) {
	if g.dead {
		return guest.Result{}, errdefs.ErrUnavailable
	}
	if g.before[0] != "" && strings.Contains(script, g.before[0]) {
		g.runScript(g.before[1])
		g.before[0] = ""
	}
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(ctx, "sh", "-c", strings.ReplaceAll(script, "/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-", g.dir+"/"))
	cmd.Stdin = stdin
	cmd.Stdout = &out
	cmd.Stderr = &errs
	cmd.Env = []string{"PATH=" + g.dir + "/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Run(); cmd.ProcessState.ExitCode() < 0 {
		g.dead = true
		return guest.Result{}, err
	}
	if g.cgroup != "" && strings.HasSuffix(script, usersScript) {
		return guest.Result{Stdout: bytes.ReplaceAll(out.Bytes(), []byte(", "), []byte(",0::"+g.cgroup+", "))}, nil
	}
	return guest.Result{Stdout: out.Bytes(), Stderr: errs.Bytes(), Exit: cmd.ProcessState.ExitCode()}, nil
}

func (g *realGuest) request(folder string) Request {
	return Request{Guest: "db", Folders: map[string]string{"scsi1": folder}, Staying: []string{"scsi1"}, Progress: func(string) {}}
}

func (g *realGuest) move() (Result, error) { return Move(g.t.Context(), g, g.request(photos)) }

// reboot mounts what /etc/fstab names, and nothing else.
func (g *realGuest) reboot() {
	g.runScript("umount /run/hl-move " + photos + "; ! grep -q " + photos + " /etc/fstab || mount scsi1 " + photos)
}

func TestFilesMoveOntoARealDisk(t *testing.T) {
	if !inNamespaces(t) {
		return
	}
	g := newRealGuest(t)
	same := func(when, want string) {
		t.Helper()
		if diff := cmp.Diff(want, g.files()); diff != "" {
			t.Fatalf("%s: files (-want +got):\n%s", when, diff)
		}
	}

	for point := 0; ; point += *stride {
		want := g.fill()
		g.runScript(fmt.Sprintf("echo %d >left", point))
		_, err := g.move()
		killed := g.dead
		g.dead = false
		if killed {
			g.runScript("echo -1 >left")
			if point%2 == 0 {
				g.reboot()
				same(fmt.Sprint("after a boot at point ", point), want)
			}
			if seen, _ := Inspect(t.Context(), g, []string{photos}); len(seen.WithFiles)+len(seen.Moving) == 0 {
				t.Fatalf("point %d: no plan would go on", point)
			}
			_, err = g.move()
		}
		if err != nil {
			t.Fatalf("point %d: %v", point, err)
		}

		g.runScript("echo -1 >left; mountpoint -q " + photos)
		same(fmt.Sprint("after point ", point), want)
		if left := g.runScript("umount " + photos + "; find /var/lib/system /var/lib/hl/moves -mindepth 1 ! -name lost+found; tail -n 1 systemctl"); left != photos+"\nstart --no-block k3s.service\n" {
			t.Fatalf("point %d: left:\n%s", point, left)
		}
		if !killed {
			t.Logf("a move has at most %d points", point)
			break
		}
	}

	for says, spoil := range map[string]string{
		"but the disk has":                        "head -c 52M /dev/zero >" + photos + "/film",
		"both the folder and the disk have files": "mkfs.ext4 -q scsi1; mkdir m; mount scsi1 m; touch m/theirs; umount m",
		"a bind mount at /run/shown":              "mkdir /run/shown; mount --bind " + photos + "/2024 /run/shown",
		`("sleep")`:                               "exec 3<" + photos + "/same.jpg; sleep 60 >/dev/null 2>&1 & echo $! >pid; until grep -q sleep /proc/$!/comm; do :; done",
	} {
		g.fill()
		g.runScript(spoil)
		want := g.files()
		_, err := Prepare(t.Context(), g, g.request(photos))
		expect.ErrorOf(t, "Prepare", err, errdefs.ErrRefused, says)
		same(says, want)
		g.runScript(`! grep stop systemctl && { umount /run/shown; [ ! -e pid ] || kill "$(cat pid)"; rm -f pid; }`)
	}

	// A container has a part of the folder, and no file open.
	want := g.fill()
	g.runScript(`mkdir -p /run/in /var/lib/kubelet/pv; mount --bind ` + photos + `/2024 /var/lib/kubelet/pv
		unshare -m sh -c 'mount --bind /var/lib/kubelet/pv /run/in; exec sleep 60' >/dev/null 2>&1 &
		echo $! >pid; until grep -q sleep /proc/$!/comm; do :; done`)
	g.cgroup = "/kubepods.slice/pod.scope"
	if _, err := g.move(); err != nil {
		t.Errorf("with a pod: %v", err)
	}
	same("with a pod", want)
	g.runScript(`! mountpoint -q /var/lib/kubelet/pv && ! grep -qs 'State:.*S' "/proc/$(cat pid)/status"`)

	g.fill()
	g.before = [2]string{`''verify'`, "echo bleach | dd of=" + photos + "/.hidden status=none; touch -d 2020-02-02 " + photos + "/.hidden"}
	_, err := g.move()
	expect.ErrorText(t, "a file that changes during the copy", err, "the copy differs")
	if got, want := g.runScript("cat systemctl /etc/fstab"), "start --no-block k3s.service\n"; !strings.HasSuffix(got, want) {
		t.Errorf("a file that changes during the copy: calls of systemctl, and fstab = %q, want the suffix %q", got, want)
	}

	g.before = [2]string{writeScript, "echo late >" + photos + "/late"}
	result, err := g.move()
	if err != nil {
		t.Fatalf("a file that comes after the copy: %v", err)
	}
	if len(result.Warnings) != 1 {
		t.Errorf("a file that comes after the copy: warnings = %v, want 1", result.Warnings)
	}
	if got, want := g.runScript("cat /var/lib/system/hl-originals-*/late"), "late\n"; got != want {
		t.Errorf("a file that comes after the copy: original = %q, want %q", got, want)
	}
}

func TestOnlyServicesAndPodsAreStopped(t *testing.T) {
	var u users
	u.addProcesses(`10 0::/system.slice/system-postgresql.slice/postgresql@17-main.service, postgres
11 0::/system.slice/system-postgresql.slice/postgresql@17-main.service, postgres
12 0::/kubepods.slice/kubepods-besteffort.slice/cri-containerd-1.scope, node
13 0::/user.slice/user-1000.slice/session-4.scope, bash
14 0::/system.slice/docker-1.scope, immich
15 0::/system.slice/qemu-guest-agent.service, sh
16
`)
	want := users{services: []string{"postgresql@17-main.service"}, pods: []string{"12"}, obstacles: []string{`process 13 ("bash")`, `process 14 ("immich")`, `process 15 ("sh")`}}
	if diff := cmp.Diff(want, u, cmp.AllowUnexported(users{})); diff != "" {
		t.Errorf("result (-want +got):\n%s", diff)
	}
}
