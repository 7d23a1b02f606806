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
	savedDir = "/var/lib/hl/k3s-before"
	// savedImages holds hard links instead of copies, because image archives are large.
	// k3s imports the archives in every folder whose name begins with "images". Earlier releases used such a name.
	savedImages         = "/var/lib/rancher/k3s/agent/hl-images-before"
	releasedSavedImages = ImagesDir + ".hl-before"
)

// Scripts for the rollback copies.
const (
	// HasRollbackScript succeeds if rollback copies exist, which means that an update was interrupted.
	HasRollbackScript = "test -d " + savedDir
	// SavedVersionScript prints the version of the saved binary; see ParseVersionOutput.
	SavedVersionScript = scriptEnv + "timeout -k 1 10 " + savedDir + "/k3s --version\n"
	// DropRollbackScript removes the rollback copies. It renames the folder first, so that a half-removed
	// set is never used.
	DropRollbackScript = "[ ! -d " + savedDir + " ] || mv -T " + savedDir + " " + savedDir + ".new || exit 1\nrm -rf " + savedDir + ".new " + savedImages + " " + releasedSavedImages + "\n"
)

// savedFile is a file's path and the name of its copy. For a file that did not exist, the marker
// NAME.absent replaces the copy.
type savedFile struct{ name, path string }

var savedBinary = savedFile{"k3s", BinaryPath}

func savedSettingsFiles(r Role) []savedFile {
	unit := "/etc/systemd/system/" + r.Unit() + ".service"
	return []savedFile{
		{"config.yaml", ConfigPath}, {"registries.yaml", RegistriesPath}, {"env", "/etc/default/" + r.Unit()}, {"sysctl.conf", kernelPath},
		{"service", unit}, {"service.env", unit + ".env"},
	}
}

// savedFileArgs returns the name and the path of each file, as arguments for a script.
func savedFileArgs(files []savedFile) (args []string) {
	for _, f := range files {
		args = append(args, f.name, f.path)
	}
	return args
}

// SaveRollbackScript makes the rollback copies on a node. It renames the folder into place last, so that
// a partial set is never used.
func SaveRollbackScript(r Role) string {
	files := append(savedSettingsFiles(r), savedBinary, savedFile{"files", filesList})
	return sh.WithArgs(keepSh, savedFileArgs(files)...)
}

//go:embed scripts/keep.sh
var keepSh string

// RollBackScript restores the files that SaveRollbackScript copied, removes the copies, and restarts k3s. It
// restores the binary and the images only if release is true.
func RollBackScript(r Role, release bool) string {
	files := savedSettingsFiles(r)
	if release {
		files = append(files, savedBinary)
	}
	return sh.WithArgs(revertSh, append([]string{strconv.FormatBool(release)}, savedFileArgs(files)...)...) + DropRollbackScript +
		fmt.Sprintf("systemctl daemon-reload\nsystemctl enable %s\ntimeout -k 1 90 systemctl restart %[1]s\n", r.Unit())
}

//go:embed scripts/revert.sh
var revertSh string
