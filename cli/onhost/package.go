// Package onhost inspects, installs and removes our package on a Proxmox VE host, with a root shell over SSH, dpkg
// and systemd. It asks no questions and prints nothing; the commands of hlctl do that.
package onhost

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/version"
)

const (
	// SharedPackages is a folder in which another package may provide ours.
	SharedPackages = "/usr/share/homelab"
	// largestPackage bounds the size of a package, in bytes.
	largestPackage = 512 << 20
)

// PackageName matches the file name of our package, and captures the version. Proxmox VE runs only on amd64.
var PackageName = regexp.MustCompile(`^homelab_([0-9][A-Za-z0-9.+~]*)_amd64\.deb$`)

// Package is the package with agent and controller that belongs to this hlctl.
type Package struct {
	Version string
	Data    []byte
}

// Wanted identifies a package whose file may not be read yet. Hosts that have the package installed do not need the
// file.
type Wanted struct {
	name, Version, sum, dir string
	file                    *Package // nil until Read
}

// Want returns the package that was built with this hlctl, or the one with the user's checksum. dir is its folder,
// or empty for the default places.
func Want(dir, checksum string) (Wanted, error) {
	return wantedOf(version.Packages(), dir, checksum)
}

func wantedOf(built map[string]string, dir, checksum string) (Wanted, error) {
	if checksum != "" {
		sum := strings.ToLower(checksum)
		if raw, err := hex.DecodeString(sum); err != nil || len(raw) != sha256.Size {
			return Wanted{}, errdefs.Errorf(errdefs.ErrInvalid, "--checksum %q is not a SHA-256 as sha256sum prints it (64 characters)", checksum)
		}
		if dir == "" {
			return Wanted{}, errdefs.Errorf(errdefs.ErrInvalid, "--checksum needs --from DIR, the folder with that package")
		}
		w := Wanted{sum: sum, dir: dir}
		return w, w.findBySum()
	}
	for name, sum := range built {
		if m := PackageName.FindStringSubmatch(name); m != nil {
			return Wanted{name: name, Version: m[1], sum: sum, dir: dir}, nil
		}
	}
	return Wanted{}, errdefs.Errorf(errdefs.ErrUnsupported, `this hlctl (%s) has no built-in package checksum
  use hlctl from a release, or from dist/ after make dist
  or name the package that you trust: --from DIR --checksum SHA256`, version.String())
}

// Read returns the package. It refuses a file with another checksum.
func (w *Wanted) Read() (Package, error) {
	if w.file != nil {
		return *w.file, nil
	}
	dirs := []string{w.dir}
	if w.dir == "" {
		dirs = usualPlaces()
	}
	for _, dir := range dirs {
		data, err := readPackage(filepath.Join(dir, w.name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return Package{}, err
		}
		if sum := SHA256(data); sum != w.sum {
			return Package{}, errdefs.Errorf(errdefs.ErrRefused, "%s is not the package that belongs to this hlctl: its SHA-256 is %s, not %s; download it again",
				filepath.Join(dir, w.name), sum, w.sum)
		}
		w.file = &Package{w.Version, data}
		return *w.file, nil
	}
	return Package{}, errdefs.Errorf(errdefs.ErrNotFound, "the package %s is not in %s; copy it there, or name its folder with --from DIR", w.name, strings.Join(dirs, " or "))
}

// findBySum searches the folder for the package with the checksum.
func (w *Wanted) findBySum() error {
	entries, err := os.ReadDir(w.dir)
	if err != nil {
		return err
	}
	var others []string
	for _, e := range entries {
		m := PackageName.FindStringSubmatch(e.Name())
		if m == nil {
			continue
		}
		data, err := readPackage(filepath.Join(w.dir, e.Name()))
		if err != nil {
			return err
		}
		sum := SHA256(data)
		if sum == w.sum {
			w.name, w.Version, w.file = e.Name(), m[1], &Package{m[1], data}
			return nil
		}
		others = append(others, e.Name()+" has "+sum)
	}
	if len(others) == 0 {
		return errdefs.Errorf(errdefs.ErrNotFound, "%s has no homelab_VERSION_amd64.deb", w.dir)
	}
	return errdefs.Errorf(errdefs.ErrRefused, "no package in %s has the checksum %s: %s", w.dir, w.sum, strings.Join(others, ", "))
}

// usualPlaces returns the folder of hlctl, and SharedPackages.
func usualPlaces() []string {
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
	data, err := io.ReadAll(io.LimitReader(f, largestPackage+1))
	if err == nil && len(data) > largestPackage {
		err = fmt.Errorf("%s: it is too large for a package of homelab", file)
	}
	return data, err
}

// SHA256 returns a checksum as sha256sum prints it.
func SHA256(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}
