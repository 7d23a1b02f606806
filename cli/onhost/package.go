// Package onhost inspects, installs and removes our package on a Proxmox VE host, with a root shell over SSH, dpkg
// and systemd. It asks no questions and prints nothing; the commands of hlctl do that.
package onhost

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strings"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/version"
)

const (
	// SharedPackages is the folder in which hlctl's own .deb has the package for the hosts.
	SharedPackages = "/usr/share/homelab"
	// maxPackageBytes bounds the size of a package, in bytes.
	maxPackageBytes = 512 << 20
)

// PackageName matches the file name of our package, and captures the version. Proxmox VE runs only on amd64.
var PackageName = regexp.MustCompile(`^homelab_([0-9][A-Za-z0-9.+~]*)_amd64\.deb$`)

// Package is the package with agent and controller that belongs to this hlctl.
type Package struct {
	Version string
	Data    []byte
}

// PackageRef identifies a package whose file may not be read yet. Hosts that have the package installed do not need the
// file.
type PackageRef struct {
	name, Version, sum, dir string
	source                  *source  // set if the package must be built
	file                    *Package // nil until Read
	failed                  error    // the error of Read, which a further host need not wait for again
}

// SelectPackage returns the package with the user's checksum, or else the package that was built with this hlctl, or else the package
// to build from the source of this hlctl. dir is its folder, or empty for the default folders.
func SelectPackage(dir, checksum string) (PackageRef, error) {
	var from debug.Module
	if info, ok := debug.ReadBuildInfo(); ok {
		from = info.Main
	}
	return selectPackage(version.Packages(), from, dir, checksum)
}

func selectPackage(built map[string]string, from debug.Module, dir, checksum string) (PackageRef, error) {
	if checksum != "" {
		sum := strings.ToLower(checksum)
		if raw, err := hex.DecodeString(sum); err != nil || len(raw) != sha256.Size {
			return PackageRef{}, errdefs.Errorf(errdefs.ErrInvalid, "--checksum %q is not a SHA-256 as sha256sum prints it (64 characters)", checksum)
		}
		if dir == "" {
			return PackageRef{}, errdefs.Errorf(errdefs.ErrInvalid, "--checksum needs the folder with that package: --from DIR (for recover: --package DIR)")
		}
		w := PackageRef{sum: sum, dir: dir}
		return w, w.findBySum()
	}

	for name, sum := range built {
		if m := PackageName.FindStringSubmatch(name); m != nil {
			return PackageRef{name: name, Version: m[1], sum: sum, dir: dir}, nil
		}
	}

	switch {
	case dir != "":
		return PackageRef{}, errdefs.Errorf(errdefs.ErrUnsupported, `this hlctl (%s) has no built-in checksum for a package in %s
  name the package that you trust: --checksum SHA256`, version.String(), dir)
	case from.Sum == "": // only a downloaded module has a sum
		return PackageRef{}, errdefs.Errorf(errdefs.ErrUnsupported, `this hlctl (%s) was built in a checkout, without the package for the hosts
  to build both, run this in the checkout: make install`, version.String())
	}
	s := &source{from.Path, from.Version, from.Sum}
	return PackageRef{Version: s.packageVersion(), source: s}, nil
}

// Read returns the package. It refuses a file with another checksum. If it must build the package, which takes
// minutes, it calls announce first. Further calls return the same result.
func (p *PackageRef) Read(ctx context.Context, announce func(text string)) (Package, error) {
	if p.file == nil && p.failed == nil {
		var data []byte
		if p.source != nil {
			data, p.failed = p.source.cachedOrBuilt(ctx, announce)
		} else {
			data, p.failed = p.findByName()
		}
		p.file = &Package{p.Version, data}
	}
	if p.failed != nil {
		return Package{}, p.failed
	}
	return *p.file, nil
}

// findByName reads the package that was built with this hlctl.
func (p *PackageRef) findByName() ([]byte, error) {
	const restore = "install hlctl again: from its archive or .deb, or with make install"
	dirs := []string{p.dir}
	if p.dir == "" {
		dirs = packageSearchDirs()
	}

	for _, dir := range dirs {
		data, err := readPackage(filepath.Join(dir, p.name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if sum := SHA256(data); sum != p.sum {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "%s is not the package that belongs to this hlctl\n  its SHA-256 is %s, not %s\n  %s",
				filepath.Join(dir, p.name), sum, p.sum, restore)
		}
		return data, nil
	}

	return nil, errdefs.Errorf(errdefs.ErrNotFound, "the package %s is not in %s\n  it comes with hlctl; if you moved hlctl, copy the package next to it\n  or %s",
		p.name, strings.Join(dirs, " or "), restore)
}

// findBySum searches the folder for the package with the checksum.
func (p *PackageRef) findBySum() error {
	entries, err := os.ReadDir(p.dir)
	if err != nil {
		return err
	}

	var others []string
	for _, e := range entries {
		m := PackageName.FindStringSubmatch(e.Name())
		if m == nil {
			continue
		}
		data, err := readPackage(filepath.Join(p.dir, e.Name()))
		if err != nil {
			return err
		}

		sum := SHA256(data)
		if sum == p.sum {
			p.name = e.Name()
			p.Version = m[1]
			p.file = &Package{m[1], data}
			return nil
		}
		others = append(others, e.Name()+" has "+sum)
	}

	if len(others) == 0 {
		return errdefs.Errorf(errdefs.ErrNotFound, "%s has no homelab_VERSION_amd64.deb", p.dir)
	}
	return errdefs.Errorf(errdefs.ErrRefused, "no package in %s has the checksum %s: %s", p.dir, p.sum, strings.Join(others, ", "))
}

// packageSearchDirs returns the folder of hlctl, and SharedPackages.
func packageSearchDirs() []string {
	program, err := os.Executable()
	if err == nil {
		program, err = filepath.EvalSymlinks(program)
	}
	if err != nil {
		return []string{SharedPackages}
	}
	return []string{filepath.Dir(program), SharedPackages}
}

func readPackage(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	data, err := io.ReadAll(io.LimitReader(f, maxPackageBytes+1))
	if err == nil && len(data) > maxPackageBytes {
		err = fmt.Errorf("%s is too large to be a homelab package", file)
	}
	return data, err
}

// SHA256 returns a checksum as sha256sum prints it.
func SHA256(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}
