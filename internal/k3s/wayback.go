package k3s

import (
	_ "embed"
	"fmt"
	"strconv"

	"github.com/homeiac/homelab/internal/sh"
)

// The way back from an update: a copy of each file that the update can change. Manifests are not among
// them. They do not keep k3s from starting, and going back to an earlier one would delete objects.

const (
	keptDir = "/var/lib/hl/k3s-before"
	// keptImages holds hard links, since archives of images are large.
	keptImages = ImagesDir + ".hl-before"
)

// Scripts about the kept files.
const (
	// IsKeptScript succeeds when there are some: an update was cut off.
	IsKeptScript = "test -d " + keptDir
	// KeptVersionScript prints the version of the kept binary; see ParseVersionOutput.
	KeptVersionScript = kubectl + "timeout -k 1 10 " + keptDir + "/k3s --version\n"
	// ForgetScript removes them. The folder loses its name first, so that no part of it is ever used.
	ForgetScript = "[ ! -d " + keptDir + " ] || mv -T " + keptDir + " " + keptDir + ".new || exit 1\nrm -rf " + keptDir + ".new " + keptImages + "\n"
)

// keptFile is a file, and the name of its copy. A file that did not exist has the mark NAME.absent.
type keptFile struct{ name, path string }

var keptBinary = keptFile{"k3s", BinaryPath}

func keptSettings(r Role) []keptFile {
	unit := "/etc/systemd/system/" + r.Unit() + ".service"
	return []keptFile{
		{"config.yaml", ConfigPath}, {"registries.yaml", RegistriesPath}, {"env", "/etc/default/" + r.Unit()}, {"sysctl.conf", kernelPath},
		{"service", unit}, {"service.env", unit + ".env"},
	}
}

// keptArgs returns the name and the path of each file, as arguments for a script.
func keptArgs(files []keptFile) (args []string) {
	for _, f := range files {
		args = append(args, f.name, f.path)
	}
	return args
}

// KeepScript keeps what a member has. The folder gets its name last.
func KeepScript(r Role) string {
	files := append(keptSettings(r), keptBinary, keptFile{"files", filesList})
	return sh.WithArgs(keepSh, keptArgs(files)...)
}

//go:embed scripts/keep.sh
var keepSh string

// RevertScript gives a member back what KeepScript kept, forgets it, and starts k3s. The binary and the
// images come back only with release.
func RevertScript(r Role, release bool) string {
	files := keptSettings(r)
	if release {
		files = append(files, keptBinary)
	}
	return sh.WithArgs(revertSh, append([]string{strconv.FormatBool(release)}, keptArgs(files)...)...) + ForgetScript +
		fmt.Sprintf("systemctl daemon-reload\nsystemctl enable %s\ntimeout -k 1 90 systemctl restart %[1]s\n", r.Unit())
}

//go:embed scripts/revert.sh
var revertSh string
