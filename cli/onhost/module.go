package onhost

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"time"

	"golang.org/x/mod/module"
	"golang.org/x/mod/sumdb/dirhash"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/durable"
)

const (
	// packager is the program that makes the package, in the Makefile's version.
	packager = "github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1"
	// buildTimeout bounds the downloads and the compilation together, on a slow line and a slow machine.
	buildTimeout = time.Hour
	// goErrorLines is how many lines of a failed go command are shown.
	goErrorLines = 3
	// useARelease is the fix for a machine that cannot build.
	useARelease = "or use hlctl's archive or .deb, which include the package"
)

// source is the Go module from which go install built hlctl. It includes agent, controller and the package's
// description. sum is the hash of all its files, as in go.sum.
type source struct{ path, version, sum string }

var preRelease = regexp.MustCompile(`-(alpha|beta|pre|rc)`)

// packageVersion returns the version that deploy/packages/version.sh gives the package of the same commit.
func (s source) packageVersion() string {
	ofTag := func(tag string) string {
		tag = preRelease.ReplaceAllString(strings.TrimPrefix(tag, "v"), "~$1")
		return strings.ReplaceAll(strings.Replace(tag, "-", "+", 1), "-", ".")
	}

	committed, noTime := module.PseudoVersionTime(s.version)
	commit, noCommit := module.PseudoVersionRev(s.version)
	tag, noTag := module.PseudoVersionBase(s.version)
	if errors.Join(noTime, noCommit, noTag) != nil {
		return ofTag(s.version)
	}

	suffix := fmt.Sprintf("git%s.%.7s", committed.Format("20060102.150405"), commit)
	if tag == "" {
		return "0.0~" + suffix
	}
	return ofTag(tag) + "+" + suffix
}

// cachedOrBuilt returns the package of the source. The user's cache holds the last one that was built, and a record of
// its checksum and its source. A package that does not match the record is built again.
func (s source) cachedOrBuilt(ctx context.Context, announce func(string)) ([]byte, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return s.build(ctx, announce)
	}

	file := filepath.Join(cache, "homelab", "package.deb")
	record := func(data []byte) []byte { return fmt.Appendf(nil, "%s %s %s\n", SHA256(data), s.version, s.sum) }
	if data, err := readPackage(file); err == nil {
		if has, _ := os.ReadFile(file + ".sum"); bytes.Equal(has, record(data)) {
			return data, nil
		}
	}

	data, err := s.build(ctx, announce)
	if err != nil {
		return nil, err
	}

	err = os.MkdirAll(filepath.Dir(file), 0o700)
	if err == nil {
		err = errors.Join(durable.Write(file, data), durable.Write(file+".sum", record(data)))
	}
	if err != nil {
		announce("The package could not be saved, so the next command builds it again: " + err.Error())
	}
	return data, nil
}

// build compiles agent and controller for the hosts, and returns their package. Unlike that of a release, it has no man
// pages and no completions.
func (s source) build(ctx context.Context, announce func(string)) ([]byte, error) {
	if _, err := exec.LookPath("go"); err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "go is not in the PATH\n  this hlctl is from go install, so it builds the package for the hosts with Go\n  install Go, %s", useARelease)
	}

	announce("Building agent and controller " + s.version + " with Go.\nThis takes a few minutes, once for each version.")
	ctx, cancel := context.WithTimeout(ctx, buildTimeout)
	defer cancel()

	stage, err := os.MkdirTemp("", "hlctl-package")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(stage) }()
	dir, err := s.download(ctx, stage)
	if err != nil {
		return nil, err
	}

	_, err = runGo(ctx, "compile agent and controller", dir, []string{"GOOS=linux", "GOARCH=amd64", "GOAMD64=v1"},
		"build", "-tags", "grpcnotrace", "-ldflags", "-s -w -X "+s.path+"/internal/sys/version.version="+s.version,
		"-o", filepath.Join(stage, "linux", "amd64")+"/", "./agent/hl-agent", "./controller/hl-controller")
	if err != nil {
		return nil, err
	}

	if err := stageCopyright(dir, stage); err != nil {
		return nil, err
	}
	file := filepath.Join(stage, "homelab.deb")
	_, err = runGo(ctx, "make the package", dir,
		[]string{"GOOS=" + runtime.GOOS, "GOARCH=" + runtime.GOARCH, "ARCH=amd64", "STAGE=" + stage, "DEB_VERSION=" + s.packageVersion()},
		"run", packager, "package", "--config", "deploy/packages/homelab.yaml", "--packager", "deb", "--target", file)
	if err != nil {
		return nil, err
	}
	return readPackage(file)
}

// download returns the folder of the source in Go's module cache, after it has verified the files. Go itself compares
// only the hash that it recorded at the download. work is a folder outside of any module.
func (s source) download(ctx context.Context, work string) (string, error) {
	name := s.path + "@" + s.version
	// The sum in hlctl replaces the checksum database, which does not know a private repository.
	out, err := runGo(ctx, "download hlctl's source", work, []string{"GONOSUMDB=" + s.path}, "mod", "download", "-json", name)
	var got struct{ Dir, Error string }
	unreadable := json.Unmarshal(out, &got)
	if got.Error != "" {
		return "", goCommandError("download hlctl's source", got.Error)
	}
	if err := cmp.Or(err, unreadable); err != nil {
		return "", err
	}

	sum, err := dirhash.HashDir(got.Dir, name, dirhash.Hash1)
	if err != nil {
		return "", err
	}
	if sum != s.sum {
		return "", errdefs.Errorf(errdefs.ErrRefused, "%s is not the source that this hlctl was built from\n  its hash is %s, not %s\n  to download it again: go clean -modcache",
			got.Dir, sum, s.sum)
	}
	return got.Dir, nil
}

// stageCopyright fills the package's /usr/share. The user's umask must not decide the modes on a host.
func stageCopyright(dir, stage string) error {
	text, err := os.ReadFile(filepath.Join(dir, "deploy", "packages", "copyright"))
	if err != nil {
		return err
	}
	at := stage
	for _, folder := range []string{"homelab", "doc", "homelab"} {
		at = filepath.Join(at, folder)
		if err := cmp.Or(os.Mkdir(at, 0o755), os.Chmod(at, 0o755)); err != nil {
			return err
		}
	}
	at = filepath.Join(at, "copyright")
	return cmp.Or(os.WriteFile(at, text, 0o644), os.Chmod(at, 0o644))
}

// runGo runs the go command, and returns its standard output. The user's settings for downloads apply. Those that
// change the sources, such as a workspace or an overlay, do not.
func runGo(ctx context.Context, purpose, dir string, env []string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = dir
	cmd.WaitDelay = time.Second
	cmd.Env = append(append(cmd.Environ(), "GO111MODULE=on", "GOWORK=off", "GOFLAGS=-trimpath -buildvcs=false", "CGO_ENABLED=0"), env...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	switch {
	case ctx.Err() != nil:
		return nil, fmt.Errorf("%s: %w", purpose, ctx.Err())
	case err != nil:
		return out, goCommandError(purpose, cmp.Or(stderr.String(), err.Error()))
	}
	return out, nil
}

// goCommandError returns the error of a go command, with the end of its output.
func goCommandError(purpose, output string) error {
	var lines []string
	for line := range strings.Lines(replaceControlChars(strings.ReplaceAll(output, "\t", "  "))) {
		if !strings.HasPrefix(line, "go: downloading ") {
			lines = append(lines, "\n    "+strings.TrimRight(line, "\n"))
		}
	}
	return fmt.Errorf("go could not %s:%s\n  the build needs internet access, and the same GOPROXY and GOPRIVATE as go install\n  fix the problem and run the command again,\n  %s",
		purpose, strings.Join(lines[max(0, len(lines)-goErrorLines):], ""), useARelease)
}
