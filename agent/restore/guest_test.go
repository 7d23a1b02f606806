package restore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/agent/guest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/test/expect"
)

// inNamespaces runs the test again with mounts and processes of its own, and reports whether this is that run.
func inNamespaces(t *testing.T, pattern string) bool {
	if os.Getpid() == 1 && os.Getenv("HOMELAB_OWN_MOUNTS") != "" {
		return true
	}
	if err := exec.CommandContext(t.Context(), "sh", "-c", "[ -c /dev/fuse ] && losetup -f && command -v mkfs.ext4 && unshare -mpf true").Run(); err != nil {
		t.Skip("real file systems are not tested: that needs root, FUSE, loop devices and namespaces")
	}

	cmd := exec.CommandContext(t.Context(), "unshare", "-mpf", "--mount-proc", "--kill-child", os.Args[0], "-test.v", "-test.run="+pattern)
	cmd.Env = append(os.Environ(), "HOMELAB_OWN_MOUNTS=1")
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fail()
	}
	return false
}

const (
	// oddName has each character that a shell, a pattern or mountinfo treats specially.
	oddName = `-a b'c"$d*[e]\n`
	disk    = "/run/data disk"
	claim   = disk + "/pvc-1"
)

// realGuest runs the scripts with this machine's tools. Its data disk is a loop device, and the file /run/backup is the saved disk.
type realGuest struct {
	t        *testing.T
	root     string // of the scripts, if not that of the machine
	path     string // of the scripts
	login    string // runs before each script
	restores int
}

// setUp hides the machine's /run. Each tool that changes files counts down, and kills its script at zero.
const setUp = `mount -t tmpfs guest /run
mkdir /run/bin /run/outside "$disk"
echo secret >/run/outside/file
echo -1 >/run/left
for tool in mv ln rm rmdir mkdir chown chmod sync; do
	printf '#!/bin/sh\nread -r n </run/left; echo $((n - 1)) >/run/left; [ "$n" != 0 ] || kill -KILL 0\nexec %s "$@"\n' "$(command -v $tool)" >/run/bin/$tool
done
chmod +x /run/bin/*
ln -s /bin/true /run/bin/sleep
truncate -s 32M /run/live
mkfs.ext4 -q -I 256 /run/live
mount -o loop /run/live "$disk"
mkdir -p "$claim/2026/empty" "$claim/$odd"
cd "$claim"
echo beach >2026/beach.jpg; ln 2026/beach.jpg 2026/same.jpg; ln -s nowhere 2026/link; mkfifo 2026/pipe; truncate -s 2M 2026/sparse
echo hidden >.hidden; echo odd >"./$odd/$odd"; echo line >"$(printf '2026/new\nline')"
chown -hR 1234:5678 "$disk"; chmod 4750 2026/beach.jpg; chmod 2770 . "$disk"; touch -d 2020-02-02 .hidden 2026/beach.jpg
`

// damage changes, deletes and adds files after the backup.
const damage = `cd "$claim"; echo damaged >2026/beach.jpg; echo damaged >"./$odd/$odd"; rm 2026/link; echo new >2026/new.jpg; chown 1:1 . "$disk"; chmod 00755 . "$disk"`

func newRealGuest(t *testing.T) *realGuest {
	g := &realGuest{t: t, path: "/run/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	t.Cleanup(func() { g.sh("umount -l /run") })
	g.sh(setUp)
	for _, name := range []string{"", "/2026", "/2026/beach.jpg"} {
		expect.NoError(t, "Setxattr", unix.Setxattr(claim+name, "user.album", []byte("summer"), 0))
	}
	return g
}

// command returns a script of the test, which has the variables disk, claim and odd.
func (g *realGuest) command(script string) *exec.Cmd {
	cmd := exec.CommandContext(context.WithoutCancel(g.t.Context()), "sh", "-ec", script)
	cmd.Dir = "/"
	cmd.Env = append(os.Environ(), "disk="+disk, "claim="+claim, "odd="+oddName)
	return cmd
}

func (g *realGuest) sh(script string) string {
	g.t.Helper()
	out, err := g.command(script).CombinedOutput()
	if err != nil {
		g.t.Fatalf("run the script %q: %v\n%s", script, err, out)
	}
	return string(out)
}

// hold runs a script, whose process then remains with the name tail until the test ends.
func (g *realGuest) hold(script string) {
	g.t.Helper()
	cmd := g.command(script + ` sh -c 'echo; exec tail -f /dev/null >/dev/null'`)
	out, err := cmd.StdoutPipe()
	expect.NoError(g.t, "StdoutPipe", err)
	expect.NoError(g.t, "Start", cmd.Start())
	g.t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have failed
		_ = cmd.Wait()         // it was killed
	})

	if said, _ := io.ReadAll(out); len(said) == 0 {
		g.t.Fatalf("the script %q has failed", script)
	}
}

func (g *realGuest) backUp() {
	g.sh(`fsfreeze -f "$disk"; cp /run/live /run/backup; fsfreeze -u "$disk"`)
}

// replaceTool gives the scripts another program for a name. It finds the real one in $real.
func (g *realGuest) replaceTool(name, script string) {
	program, err := exec.LookPath(name)
	expect.NoError(g.t, "LookPath", err)
	g.sh("printf %s " + sh.Quote("#!/bin/sh\nreal="+program+"\n"+script) + " >/run/bin/" + name + "; chmod +x /run/bin/" + name)
}

func (g *realGuest) Run(ctx context.Context, script string, _ io.Reader) (guest.Result, error) {
	var out, errs bytes.Buffer
	exit, err := g.RunCommand(ctx, []string{"sh", "-c", script}, strings.NewReader(""), &out, &errs)
	return guest.Result{Stdout: out.Bytes(), Stderr: errs.Bytes(), Exit: exit}, err
}

// RunCommand is like sshd: the end of ctx only closes the input of the command.
func (g *realGuest) RunCommand(ctx context.Context, argv []string, stdin io.Reader, stdout, stderr io.Writer) (int, error) {
	cmd := exec.CommandContext(ctx, "sh", "-c", g.login+"exec "+sh.Line(argv))
	cmd.Dir = "/"
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	cmd.Env = []string{"PATH=" + g.path}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Chroot: g.root}
	input, err := cmd.StdinPipe()
	if err != nil {
		return 0, err
	}
	cmd.Cancel = input.Close
	go func() {
		if stdin != nil {
			_, _ = io.Copy(input, stdin) // the command may have ended
		}
		input.Close()
	}()

	if err := cmd.Run(); cmd.ProcessState.ExitCode() < 0 {
		return 0, errdefs.Errorf(errdefs.ErrUnavailable, "%v", err)
	}
	return cmd.ProcessState.ExitCode(), nil
}

// savedDisk returns the file /run/backup.
func (g *realGuest) savedDisk() *io.SectionReader {
	file, err := os.Open("/run/backup")
	expect.NoError(g.t, "Open", err)
	g.t.Cleanup(func() { file.Close() })
	info, err := file.Stat()
	expect.NoError(g.t, "Stat", err)
	return io.NewSectionReader(file, 0, info.Size())
}

// target returns a new restore of a path in the claim or the disk.
func (g *realGuest) target(volume, below string) target {
	g.restores++
	source := strings.Trim(strings.TrimPrefix(volume, disk), "/")
	return target{&homelabv1.RestoreTarget{Name: path.Join("apps/photos", below), Mount: disk, Volume: volume, Path: below, Source: source, Entry: fmt.Sprint("r-", g.restores)}, "worker"}
}

func (g *realGuest) try(v verb, t target) error {
	if v == verbCopy {
		return copyTarget(g.t.Context(), g, t, g.savedDisk())
	}
	_, err := runScript(g.t.Context(), g, v, t)
	return err
}

func (g *realGuest) must(t target, verbs ...verb) {
	g.t.Helper()
	for _, v := range verbs {
		if err := g.try(v, t); err != nil {
			g.t.Fatalf("%s: %v", v, err)
		}
	}
}

func (g *realGuest) restore(t target) {
	g.t.Helper()
	g.must(t, verbCheck, verbCopy, verbSwap, verbDiscard)
}

// killAt runs a verb until its nth change, and reports whether it had that many.
func (g *realGuest) killAt(n int, v verb, t target) bool {
	g.sh(fmt.Sprintf("echo %d >/run/left", n))
	err := g.try(v, t)
	killed := strings.HasPrefix(g.sh("cat /run/left; echo -1 >/run/left"), "-")
	if !killed {
		expect.NoError(g.t, string(v), err)
	}
	return killed
}

func (g *realGuest) setAside() []*homelabv1.SetAsideFiles {
	all, err := ListSetAside(g.t.Context(), g, []string{disk})
	expect.NoError(g.t, "ListSetAside", err)
	return all
}

// files describes all that a user can see of a file or folder, except the times of folders.
func (g *realGuest) files(root string) (lines []string) {
	firstNames := map[uint64]string{}
	err := filepath.WalkDir(root, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && (entry.Name() == ".hl-restore" || entry.Name() == "lost+found") {
			return fs.SkipDir
		}

		var st unix.Stat_t
		if err := unix.Lstat(name, &st); err != nil {
			return err
		}
		below := strings.TrimPrefix(name, root)
		album := make([]byte, 6)
		_, _ = unix.Lgetxattr(name, "user.album", album) // most files have none
		line := fmt.Sprintf("%q %o %d:%d %q", below, st.Mode, st.Uid, st.Gid, album)

		if !entry.IsDir() {
			if _, seen := firstNames[st.Ino]; !seen {
				firstNames[st.Ino] = below
			}
			line += fmt.Sprintf(" %d %d %v %q %.20q", st.Size, st.Blocks, st.Mtim, firstNames[st.Ino], contentOf(name, entry))
		}
		lines = append(lines, line)
		return nil
	})
	if !os.IsNotExist(err) {
		expect.NoError(g.t, "WalkDir", err)
	}
	return lines
}

// contentOf returns the text of a file or a link, or "".
func contentOf(name string, entry fs.DirEntry) string {
	if entry.Type().IsRegular() {
		data, _ := os.ReadFile(name)
		return string(data)
	}
	text, _ := os.Readlink(name)
	return text
}
