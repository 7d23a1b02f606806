//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// debian is the root folder of a Debian in which nothing runs.
type debian struct {
	t   *testing.T
	dir string
}

// debianTar returns a small Debian, which make test-deps has fetched.
func debianTar() string { return filepath.Join(bin, "deps", "debian.tar") }

// unpackedDebian is the folder of one that is not written to.
var unpackedDebian = sync.OnceValues(func() (string, error) { return unpackDebian(debianTar()) })

func unpackDebian(tar string) (string, error) {
	dir := filepath.Join(os.TempDir(), strings.TrimSuffix(filepath.Base(tar), ".tar"))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return "", err
	}
	if out, err := inOwnSession(exec.Command("tar", "-C", dir, "-xpf", tar)).CombinedOutput(); err != nil {
		return "", fmt.Errorf("unpack %s: %w\n%s", tar, err, out)
	}
	// Each machine has a key of its own.
	keys, err := filepath.Glob(filepath.Join(dir, "etc/ssh/ssh_host_*"))
	for _, key := range keys {
		err = errors.Join(err, os.Remove(key))
	}
	return dir, err
}

// debianBase returns what the machines of a site start from.
func debianBase(t *testing.T) string {
	t.Helper()
	needsDebian(t)
	dir, err := unpackedDebian()
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// needsDebian skips a test that cannot have a Debian with our package in it.
func needsDebian(t *testing.T) {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root can make a Debian root folder")
	}
	if _, err := os.Stat(debianTar()); err != nil {
		skipForMissing(t, debianTar())
	}
	if _, err := os.Stat(filepath.Join(bin, "nfpm")); err != nil {
		t.Skip("no bin/nfpm: make e2e builds it")
	}
}

func newDebian(t *testing.T) *debian {
	t.Helper()
	needsDebian(t)
	tar := debianTar()
	d := &debian{t: t, dir: filepath.Join(t.TempDir(), "root")}
	if err := os.Mkdir(d.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if out, err := inOwnSession(exec.CommandContext(t.Context(), "tar", "-C", d.dir, "-xpf", tar)).CombinedOutput(); err != nil {
		t.Fatalf("unpack %s: %v\n%s", tar, err, out)
	}
	return d
}

// run runs a program in the root folder and returns what it says.
func (d *debian) run(args ...string) string {
	d.t.Helper()
	cmd := inOwnSession(exec.CommandContext(d.t.Context(), "chroot", append([]string{d.dir}, args...)...))
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "DEBIAN_FRONTEND=noninteractive"}
	out, err := cmd.CombinedOutput()
	if err != nil {
		d.t.Fatalf("run %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

func (d *debian) write(name, text string) {
	d.t.Helper()
	file := filepath.Join(d.dir, name)
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		d.t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		d.t.Fatal(err)
	}
}

// read returns a file's text, and nothing for one that is not there.
func (d *debian) read(name string) string {
	data, _ := os.ReadFile(filepath.Join(d.dir, name))
	return string(data)
}

// files returns all below the root folder but what dpkg writes for itself.
func (d *debian) files() []string {
	d.t.Helper()
	var all []string
	err := filepath.WalkDir(d.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, _ := filepath.Rel(d.dir, path)
		if e.IsDir() && (name == "var/lib/dpkg" || name == "var/log" || name == "packages") {
			return filepath.SkipDir
		}
		all = append(all, name)
		return nil
	})
	if err != nil {
		d.t.Fatal(err)
	}
	return all
}

// build puts the package of a version into the root folder, and returns its path there.
func (d *debian) build(version string) string {
	d.t.Helper()
	name := "/packages/" + version + ".deb"
	expect.NoError(d.t, "MkdirAll", os.MkdirAll(d.dir+"/packages", 0o755))
	expect.NoError(d.t, "Link", os.Link(packageOf(d.t, version).file, d.dir+name))
	return name
}

// brokenVersion is the package whose agent exits with 78, after which systemd does not start it again.
const brokenVersion = "1.2"

// builtPackage is a package with the programs under test, alone in its folder.
type builtPackage struct{ file, sha256 string }

var (
	builtPackagesMu sync.Mutex
	builtPackages   = map[string]builtPackage{}
)

// packageOf builds each version once for all tests.
func packageOf(t *testing.T, version string) builtPackage {
	t.Helper()
	builtPackagesMu.Lock()
	defer builtPackagesMu.Unlock()
	if _, ok := builtPackages[version]; !ok {
		builtPackages[version] = buildPackage(t, version, bin, "../..")
	}
	return builtPackages[version]
}

// buildPackage packs the daemons in the folder from, as the folder deploy in source describes it.
func buildPackage(t *testing.T, version, from, source string) builtPackage {
	t.Helper()
	stage := t.TempDir()
	programs := filepath.Join(stage, "linux/amd64")
	docs := filepath.Join(stage, "homelab/doc/homelab")
	target := filepath.Join(os.TempDir(), "package-"+version)
	for _, dir := range []string{programs, docs, target} {
		expect.NoError(t, "MkdirAll", os.MkdirAll(dir, 0o755))
	}

	expect.NoError(t, "copy the programs", inOwnSession(exec.Command("cp", from+"/hl-agent", from+"/hl-controller", programs)).Run())
	for _, program := range []string{"/hl-agent", "/hl-controller"} { // where the oldest release expects them
		expect.NoError(t, "Link", os.Link(programs+program, stage+program))
	}
	if version == brokenVersion {
		mustWrite(t, programs+"/hl-agent", "#!/bin/sh\necho 'hl-agent: it understands nothing' >&2\nexit 78\n")
	}
	mustWrite(t, docs+"/copyright", "Apache-2.0\n")
	config, err := os.ReadFile(source + "/deploy/packages/homelab.yaml")
	expect.NoError(t, "ReadFile", err)
	mustWrite(t, stage+"/homelab.yaml", string(config)+"deb: {compression: none}\n")

	file := filepath.Join(target, "homelab_"+version+"_amd64.deb")
	cmd := inOwnSession(exec.CommandContext(t.Context(), bin+"/nfpm", "package", "--config", stage+"/homelab.yaml", "--packager", "deb", "--target", file))
	cmd.Dir = source
	cmd.Env = append(os.Environ(), "ARCH=amd64", "DEB_VERSION="+version, "STAGE="+stage)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("nfpm: %v\n%s", err, out)
	}

	data, err := os.ReadFile(file)
	expect.NoError(t, "ReadFile", err)
	return builtPackage{file, sha256Of(data)}
}

// The life of a package where no systemd runs, as in a chroot.
func TestPackageIsInstalledUpgradedAndPurged(t *testing.T) {
	runInParallel(t)
	d := newDebian(t)
	first := d.build("1.0")
	second := d.build("1.1")

	t.Run("a purge keeps keys and snapshots", func(t *testing.T) { purgeKeepsKeys(&debian{t, d.dir}, first, second) })
	t.Run("a purge leaves mounted folders", func(t *testing.T) { purgeLeavesMounts(&debian{t, d.dir}, first) })
	t.Run("an upgrade restarts the units, and a removal stops them", func(t *testing.T) { packageCallsSystemd(&debian{t, d.dir}, first, second) })
}

func purgeKeepsKeys(d *debian, first, second string) {
	t := d.t
	before := d.files()

	d.run("dpkg", "-i", first)
	d.run("/usr/sbin/hl-agent", "version")
	d.run("/usr/sbin/hl-controller", "version")
	if links := slices.DeleteFunc(d.files(), func(f string) bool { return !strings.Contains(f, ".wants/hl-") }); len(links) != 0 {
		t.Errorf("enabled before there is a certificate: %v", links)
	}

	// As an enrolled host has it after a while.
	state := map[string]string{
		"var/lib/hl-agent/ssh_key": "agent key", "var/lib/hl-agent/intents/201.json": "{}", "var/lib/hl-agent/saved/k3s-1.conf": "memory: 2048",
		"var/lib/hl-agent/backups/a.age": "sealed", "var/lib/hl-agent/snapshots/a.db": "etcd", "var/lib/hl-agent/snapshots/a.token": "K10", "var/lib/hl-agent/agent.key": "renewable",
		"var/lib/private/hl-controller/fleet.key": "fleet key", "var/lib/private/hl-controller/issuing.key": "issuing key", "var/lib/private/hl-controller/store/db": "bbolt",
	}
	for name, text := range state {
		d.write(name, text)
	}
	if err := os.Symlink("private/hl-controller", filepath.Join(d.dir, "var/lib/hl-controller")); err != nil {
		t.Fatal(err)
	}
	d.write("etc/homelab/agent.yaml", "name: pve1\n")
	d.write("etc/homelab/pause", "disk swap\n")
	d.write("var/cache/homelab/homelab_1.0_amd64.deb", "for the way back")

	d.run("dpkg", "-i", second)
	if got := d.read("etc/homelab/agent.yaml"); got != "name: pve1\n" {
		t.Errorf("after the upgrade the configuration is %q", got)
	}

	d.run("dpkg", "-r", "homelab")
	if d.read("usr/sbin/hl-agent") != "" {
		t.Error("the removal has left hl-agent, want it gone")
	}
	expect.Equal(t, "configuration after the removal", d.read("etc/homelab/agent.yaml"), "name: pve1\n")
	for name, text := range state {
		if d.read(name) != text {
			t.Errorf("removal took %s", name)
		}
	}

	said := d.run("dpkg", "-P", "homelab")
	kept := regexp.MustCompile(`(?m)^  /(\S+)$`).FindAllStringSubmatch(said, -1)
	var names []string
	for _, m := range kept {
		names = append(names, strings.TrimPrefix(m[1], filepath.Dir(filepath.Dir(m[1]))+"/"))
		if !strings.HasPrefix(m[1], "var/lib/homelab-keep/") {
			t.Errorf("kept at %s", m[1])
		}
	}
	slices.Sort(names)
	if want := []string{"agent/backups", "agent/intents", "agent/saved", "agent/snapshots", "agent/ssh_key", "controller/fleet.key", "controller/issuing.key"}; !slices.Equal(names, want) {
		t.Errorf("kept %v, want %v; it said:\n%s", names, want, said)
	}

	left := slices.DeleteFunc(d.files(), func(f string) bool { return slices.Contains(before, f) })
	for _, f := range left {
		switch {
		case f == "etc/homelab", f == "etc/homelab/pause": // made by people
		case f == "var/lib/private": // systemd's
		case f == "var/lib/homelab-keep", strings.HasPrefix(f, "var/lib/homelab-keep/"):
		default:
			t.Errorf("purge left %s", f)
		}
	}
	info, err := os.Stat(filepath.Join(d.dir, "var/lib/homelab-keep"))
	if err != nil {
		t.Fatalf("os.Stat: %v", err)
	}
	expect.Equal(t, "info.Mode.Perm", info.Mode().Perm(), 0o700)

	// A second installation: the data that was kept from the first stays beside it.
	d.run("dpkg", "-i", second)
	d.write("var/lib/hl-agent/ssh_key", "second key")
	d.run("dpkg", "-P", "homelab")
	keys, err := filepath.Glob(filepath.Join(d.dir, "var/lib/homelab-keep/*/agent/ssh_key"))
	if err != nil {
		t.Fatalf("filepath.Glob: %v", err)
	}
	expect.Equal(t, "keys", len(keys), 2)

	// A purge with nothing to keep reports nothing.
	d.run("dpkg", "-i", second)
	if said := d.run("dpkg", "-P", "homelab"); strings.Contains(said, "kept") {
		t.Errorf("nothing was there: %s", said)
	}
}

// Snapshots are large, and may have a disk of their own.
func purgeLeavesMounts(d *debian, deb string) {
	t := d.t
	d.run("dpkg", "-i", deb)
	d.write("var/lib/hl-agent/agent.key", "renewable")
	d.write("var/lib/hl-agent/saved/k3s-1.conf", "memory: 2048")
	const script = `cd /var/lib/hl-agent && mkdir snapshots && mount -t tmpfs disk snapshots && echo etcd >snapshots/a.db
cd / && dpkg -P homelab && echo "left: $(ls -A /var/lib/hl-agent) $(cat /var/lib/hl-agent/snapshots/a.db)"`
	out, err := inOwnSession(exec.CommandContext(t.Context(), "unshare", "--mount", "chroot", d.dir, "/bin/sh", "-c", "PATH=/usr/sbin:/usr/bin:/sbin:/bin; "+script)).CombinedOutput()
	said := string(out)
	if err != nil {
		t.Errorf("purge: %v\n%s", err, said)
	}
	expect.Contains(t, said, "\n  /var/lib/hl-agent/snapshots\n", "/agent/saved\n", "left: snapshots etcd\n")
}

// packageCallsSystemd checks the package's calls of systemd, with a stand-in that logs them.
func packageCallsSystemd(d *debian, first, second string) {
	t := d.t
	d.write("run/systemd/system/.keep", "")
	d.write("usr/bin/systemctl", "#!/bin/sh\necho \"$*\" >>/asked\n[ \"$2\" != try-restart ] || [ \"$3\" != hl-agent.service ]\n")
	if err := os.Chmod(filepath.Join(d.dir, "usr/bin/systemctl"), 0o755); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		args  []string
		asked string
	}{
		{[]string{"-i", first}, "daemon-reload; try-restart hl-agent.service; try-restart hl-controller.service"},
		{[]string{"-i", second}, "daemon-reload; try-restart hl-agent.service; try-restart hl-controller.service"},
		{[]string{"-r", "homelab"}, "stop hl-controller.service hl-agent.service; daemon-reload"},
		{[]string{"-P", "homelab"}, "daemon-reload; reset-failed hl-agent.service hl-controller.service"},
	} {
		d.write("asked", "")
		said := d.run(append([]string{"dpkg"}, c.args...)...)

		var lines [][]byte
		for line := range bytes.Lines([]byte(d.read("asked"))) {
			lines = append(lines, bytes.TrimPrefix(bytes.TrimSpace(line), []byte("--system ")))
		}
		if asked := string(bytes.Join(lines, []byte("; "))); asked != c.asked {
			t.Errorf("dpkg %v asked systemd: %s\nwant %s", c.args, asked, c.asked)
		}
		// An agent that does not come back leaves the package configured, and is named.
		if c.args[0] == "-i" && !strings.Contains(said, "hl-agent.service was not restarted") {
			t.Errorf("dpkg %v says:\n%s", c.args, said)
		}
	}
}
