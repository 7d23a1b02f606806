package k3s

import (
	_ "embed"
	"fmt"
	"strconv"

	"github.com/homeiac/homelab/internal/sys/sh"
)

// Before an update, SaveRollbackScript copies each file that the update can change, for a rollback.
// Manifests are not copied: they cannot keep k3s from starting, and rolling one back would delete
// objects.

const (
	keptDir = "/var/lib/hl/k3s-before"
	// keptImages holds hard links instead of copies, because image archives are large.
	// k3s imports the archives in every folder whose name begins with "images". Earlier releases used such a name.
	keptImages         = "/var/lib/rancher/k3s/agent/hl-images-before"
	releasedKeptImages = ImagesDir + ".hl-before"
)

// Scripts for the rollback copies.
const (
	// HasRollbackScript succeeds if rollback copies exist, which means that an update was interrupted.
	HasRollbackScript = "test -d " + keptDir
	// KeptVersionScript prints the version of the kept binary; see ParseVersionOutput.
	KeptVersionScript = scriptEnv + "timeout -k 1 10 " + keptDir + "/k3s --version\n"
	// DropRollbackScript removes the rollback copies. It renames the folder first, so that a half-removed
	// set is never used.
	DropRollbackScript = "[ ! -d " + keptDir + " ] || mv -T " + keptDir + " " + keptDir + ".new || exit 1\nrm -rf " + keptDir + ".new " + keptImages + " " + releasedKeptImages + "\n"
)

// keptFile is a file's path and the name of its copy. For a file that did not exist, the marker
// NAME.absent replaces the copy.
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

// SaveRollbackScript makes the rollback copies on a node. It renames the folder into place last, so that
// a partial set is never used.
func SaveRollbackScript(r Role) string {
	files := append(keptSettings(r), keptBinary, keptFile{"files", filesList})
	return sh.WithArgs(keepSh, keptArgs(files)...)
}

//go:embed scripts/keep.sh
var keepSh string

// RevertScript restores the files that SaveRollbackScript copied, removes the copies, and restarts k3s. It
// restores the binary and the images only if release is true.
func RevertScript(r Role, release bool) string {
	files := keptSettings(r)
	if release {
		files = append(files, keptBinary)
	}
	return sh.WithArgs(revertSh, append([]string{strconv.FormatBool(release)}, keptArgs(files)...)...) + DropRollbackScript +
		fmt.Sprintf("systemctl daemon-reload\nsystemctl enable %s\ntimeout -k 1 90 systemctl restart %[1]s\n", r.Unit())
}

//go:embed scripts/revert.sh
var revertSh string
