package onhost

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/mod/sumdb/dirhash"

	"github.com/homeiac/homelab/internal/errdefs"
)

// fakeGo is a script that answers like the go command. make dist-check tests the real command.
const fakeGo = `#!/bin/sh
echo "$1 $GOOS/$GOARCH $GOFLAGS" >>"$HOME/calls"
case $1,$GOPROXY in
mod,off) echo '{"Error": "module lookup disabled by GOPROXY=off"}' && exit 1 ;;
mod,*) echo "{\"Dir\": \"$HOME/module\"}" ;;
build,unreachable) printf 'go: downloading a v1\na@v1: dial tcp: network is unreachable\n' >&2 && exit 1 ;;
run,*) for target; do :; done; printf %s "$DEB_VERSION" >"$target" ;;
esac
`

// goInstallRig is a machine on which go install has built hlctl.
type goInstallRig struct {
	t    *testing.T
	home string
	from debug.Module
}

func newGoInstallRig(t *testing.T) *goInstallRig {
	m := &goInstallRig{t: t, home: t.TempDir(), from: debug.Module{Path: "example.com/homelab", Version: "v1.2.3"}}
	write(t, m.home+"/bin/go", fakeGo)
	write(t, m.home+"/module/deploy/packages/copyright", "Apache-2.0")
	t.Setenv("HOME", m.home)
	t.Setenv("XDG_CACHE_HOME", m.home+"/cache")
	t.Setenv("PATH", m.home+"/bin")
	t.Setenv("GOPROXY", "")
	m.install("v1.2.3")
	return m
}

func (m *goInstallRig) install(version string) {
	sum, err := dirhash.HashDir(m.home+"/module", m.from.Path+"@"+version, dirhash.Hash1)
	if err != nil {
		m.t.Fatal(err)
	}
	m.from.Version = version
	m.from.Sum = sum
}

// read returns the package as a new hlctl command gets it, and the calls of go for that.
func (m *goInstallRig) read() (data, calls string, err error) {
	w, err := selectPackage(nil, m.from, "", "")
	if err != nil {
		m.t.Fatal(err)
	}
	_, _ = w.Read(m.t.Context(), func(string) {}) // for a first host
	p, err := w.Read(m.t.Context(), func(text string) { m.t.Error("for a second host:", text) })
	log, _ := os.ReadFile(m.home + "/calls")
	_ = os.Remove(m.home + "/calls")
	return string(p.Data), string(log), err
}

func TestGoInstallsPackageIsBuiltOnceForEachVersion(t *testing.T) {
	m := newGoInstallRig(t)
	t.Setenv("GOOS", "darwin")
	t.Setenv("GOARCH", "arm64")
	t.Setenv("GOFLAGS", "-overlay=mine.json")

	mustGet := func(when, want string, built bool) {
		t.Helper()
		data, calls, err := m.read()
		if err != nil {
			t.Fatalf("%s: read: %v, after:\n%s", when, err, calls)
		}
		if data != want {
			t.Errorf("%s: package = %q, want %q", when, data, want)
		}
		if got := strings.Contains(calls, "build linux/amd64 -trimpath -buildvcs=false\n"); got != built {
			t.Errorf("%s: built = %v, want %v, after:\n%s", when, got, built, calls)
		}
	}

	mustGet("at first", "1.2.3", true)
	mustGet("again", "1.2.3", false)
	write(t, m.home+"/cache/homelab/package.deb", "1.2")
	mustGet("with a damaged cache", "1.2.3", true)

	m.install("v1.2.4")
	mustGet("with a new hlctl", "1.2.4", true)

	t.Setenv("XDG_CACHE_HOME", m.home+"/bin/go")
	mustGet("with a cache that cannot be written", "1.2.4", true)
	t.Setenv("XDG_CACHE_HOME", m.home+"/cache")
	t.Setenv("PATH", "")
	mustGet("after Go was removed", "1.2.4", false)
}

func TestPackageIsBuiltOnlyFromTheSourceOfHlctl(t *testing.T) {
	m := newGoInstallRig(t)
	write(t, m.home+"/module/agent/patch.go", "package agent")
	_, calls, err := m.read()
	WantError(t, err, errdefs.ErrRefused, "go clean -modcache")
	if strings.Contains(calls, "\nbuild") {
		t.Errorf("want no build, got:\n%s", calls)
	}
}

func TestArchiveIsTheFixWithoutGoOrInternet(t *testing.T) {
	for _, c := range []struct{ variable, value, says string }{
		{"PATH", "", "go is not in the PATH"},
		{"GOPROXY", "off", "go could not download hlctl's source:\n    module lookup disabled"},
		{"GOPROXY", "unreachable", "go could not compile agent and controller:\n    a@v1: dial tcp"},
	} {
		m := newGoInstallRig(t)
		t.Setenv(c.variable, c.value)

		_, _, err := m.read()
		if err == nil || !strings.HasPrefix(err.Error(), c.says) {
			t.Fatalf("%s=%s: error = %v, want the prefix %q", c.variable, c.value, err, c.says)
		}
		if !strings.HasSuffix(err.Error(), useARelease) {
			t.Errorf("%s=%s: error = %v, want the suffix %q", c.variable, c.value, err, useARelease)
		}
	}
}

func TestUsersUmaskDoesNotReachTheHost(t *testing.T) {
	m := newGoInstallRig(t)
	stage := t.TempDir()
	defer syscall.Umask(syscall.Umask(0o077))
	if err := stageCopyright(m.home+"/module", stage); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]os.FileMode{"homelab": 0o755, "homelab/doc/homelab": 0o755, "homelab/doc/homelab/copyright": 0o644} {
		info, err := os.Stat(filepath.Join(stage, name))
		if err != nil {
			t.Fatalf("Stat: %v", err)
		}
		if got := info.Mode().Perm(); got != want {
			t.Errorf("mode of %s = %v, want %v", name, got, want)
		}
	}
}

// versionOfMake returns the version of the package that make builds, for a commit of 2026-01-02 03:04:05.
func versionOfMake(t *testing.T, described string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "sh", "../../deploy/packages/version.sh", described, "20260102.030405").CombinedOutput()
	if err != nil {
		t.Fatalf("run version.sh: %v: %s", err, out)
	}
	return strings.TrimSpace(string(out))
}

// Otherwise hosts upgrade would replace a package with that of the same commit, or call a newer one a downgrade.
func TestCommitHasOnePackageVersionHoweverHlctlWasInstalled(t *testing.T) {
	for _, c := range []struct{ described, module, want string }{
		{"185ad63", "v0.0.0-20260102030405-185ad63c0ffe", "0.0~git20260102.030405.185ad63"},
		{"185ad63c", "v0.0.0-20260102030405-185ad63c0ffe", "0.0~git20260102.030405.185ad63"},
		{"v1.2.0-rc.1", "v1.2.0-rc.1", "1.2.0~rc.1"},
		{"v1.2.0-rc.1-3-g185ad63", "v1.2.0-rc.1.0.20260102030405-185ad63c0ffe", "1.2.0~rc.1+git20260102.030405.185ad63"},
		{"v1.2.0", "v1.2.0", "1.2.0"},
		{"v1.2.0-3-g185ad63c", "v1.2.1-0.20260102030405-185ad63c0ffe", "1.2.0+git20260102.030405.185ad63"},
	} {
		if got := versionOfMake(t, c.described); got != c.want {
			t.Errorf("version.sh %s = %s, want %s", c.described, got, c.want)
		}
		if got := (source{version: c.module}).packageVersion(); got != c.want {
			t.Errorf("packageVersion of %s = %s, want %s", c.module, got, c.want)
		}
	}
}

func TestPackageOfAModifiedCheckoutHasTheTimeOfItsBuild(t *testing.T) {
	got := versionOfMake(t, "v1.2.0-dirty")
	if want := regexp.MustCompile(`^1\.2\.0\+dirty\d{8}\.\d{6}$`); !want.MatchString(got) {
		t.Errorf("version = %s, want a match of %s", got, want)
	}
	if file := filepath.Base(PackagePath(got)); !PackageName.MatchString(file) {
		t.Errorf("file = %s, want a match of %s", file, PackageName)
	}
}

func TestHlctlAndMakeUseTheSamePackager(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")

	if err != nil {
		t.Fatalf("ReadFile: %v", err)
	}
	_, version, _ := strings.Cut(packager, "@")
	if !regexp.MustCompile(`(?m)^NFPM_VERSION +:= ` + regexp.QuoteMeta(version) + `$`).Match(makefile) {
		t.Errorf("want NFPM_VERSION %s in the Makefile", version)
	}
}
