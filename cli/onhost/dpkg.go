package onhost

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/cli/remote"
	"github.com/homeiac/homelab/internal/sys/wait"
)

const (
	// PackageFolder holds the packages on a host, so that an upgrade can roll back.
	PackageFolder = "/var/cache/homelab"
	// dpkgTimeout bounds dpkg with its scripts. A service that stops waits for a running qm.
	dpkgTimeout = 6 * time.Minute
	// putTimeout bounds the upload of a package.
	putTimeout = 10 * time.Minute
	// lockTimeout is how long Dpkg waits for the lock of another dpkg, and lockPoll is the retry interval.
	lockTimeout = 2 * time.Minute
	lockPoll    = 3 * time.Second
)

// PackagePath returns the path of a version's package on a host.
func PackagePath(version string) string {
	return path.Join(PackageFolder, "homelab_"+version+"_amd64.deb")
}

// PutPackage uploads a package to PackageFolder.
func (r Root) PutPackage(ctx context.Context, p Package) error {
	if _, err := r.Query(ctx, "mkdir", "-p", "-m", "755", PackageFolder); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, putTimeout)
	defer cancel()
	return r.Put(ctx, PackagePath(p.Version), 0o644, bytes.NewReader(p.Data), int64(len(p.Data)))
}

// HasPackage reports whether the host has the package of a version, and the file's contents match its name.
func (r Root) HasPackage(ctx context.Context, version string) (bool, error) {
	out, err := r.Query(ctx, "dpkg-deb", "--field", PackagePath(version), "Package", "Version")
	if IsExitError(err) {
		return false, nil
	}
	return err == nil && out == "Package: homelab\nVersion: "+version, err
}

// PrunePackages removes the cached packages of all versions that are not in except.
func (r Root) PrunePackages(ctx context.Context, except ...string) error {
	out, err := r.Query(ctx, "ls", "-A", "--", PackageFolder+"/")
	if err != nil {
		return err
	}

	var files []string
	for name := range strings.FieldsSeq(out) {
		m := PackageName.FindStringSubmatch(name)
		if m != nil && !slices.Contains(except, m[1]) {
			files = append(files, PackagePath(m[1]))
		}
	}
	if len(files) == 0 {
		return nil
	}

	_, err = r.Query(ctx, append([]string{"rm", "-f", "--"}, files...)...)
	return err
}

// dpkgScript keeps dpkg running if the connection is lost, because an interrupted dpkg leaves half a package. It
// keeps the changes that people made to configuration files.
//
//go:embed dpkg.sh
var dpkgScript string

// DpkgArgv returns the command line that runs dpkg on a host.
func DpkgArgv(args ...string) []string {
	return append([]string{"sh", "-c", dpkgScript, "dpkg"}, args...)
}

// Dpkg runs dpkg, and returns its output without control characters. It waits for another running dpkg, such as
// that of unattended upgrades.
func (r Root) Dpkg(ctx context.Context, args ...string) (out string, err error) {
	wait.Until(ctx, cmp.Or(r.poll, lockPoll), lockTimeout, func() bool {
		out, err = r.RunWithTimeout(ctx, dpkgTimeout, nil, DpkgArgv(args...)...)
		if exit, ok := errors.AsType[*remote.ExitError](err); ok {
			exit.Program = "dpkg " + args[0]
		}
		locked := IsExitError(err) && strings.Contains(err.Error(), "lock") && strings.Contains(err.Error(), "another process")
		return !locked
	})
	return replaceControlChars(out), err
}
