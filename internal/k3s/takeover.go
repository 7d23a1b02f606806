package k3s

import (
	"cmp"
	_ "embed"
	"maps"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/sys/sh"
)

// A takeover moves a foreign Installation to the layout that a join creates. The old k3s keeps running while the files
// change, and one short script replaces the process. Each script can be repeated, and none touches the data directory.
const (
	// OriginalDir keeps the files of the old installation, in its folder files, under their full paths.
	OriginalDir = "/var/lib/hl/k3s-original"
	// movingPath exists until the takeover is finished or rolled back. It has the name of the old unit.
	movingPath = OriginalDir + "/moving"
	// managedPath exists once homelab may change the installation.
	managedPath = OriginalDir + "/managed"
	// stagedDir has the files of the new layout, under their full paths.
	stagedDir = "/var/lib/hl/k3s-staged"
	// carriedEnvPath has the variables of the old unit that the Spec does not set.
	carriedEnvPath = "/etc/default/k3s-carried-over"
	unitDir        = "/etc/systemd/system/"
)

// AdoptedPrologue precedes a probe of an adopted guest. The probe then reads the installation even if an earlier release of
// homelab has made it, because nobody has confirmed its takeover.
const AdoptedPrologue = "adopted=true\n"

// MarkManagedScript makes a takeover needless, after a join has installed k3s in an adopted guest.
const MarkManagedScript = "mkdir -p " + OriginalDir + " && echo k3s >" + managedPath

// TakeoverStage is one script of a takeover.
type TakeoverStage string

// The stages. The install script runs between PlaceFiles and SwitchUnits.
const (
	PlaceFiles       TakeoverStage = "place"  // put the staged files in place
	SwitchUnits      TakeoverStage = "switch" // stop and remove the old unit, and start the new one
	RetireUnit       TakeoverStage = "retire" // the same, but leave the new unit stopped and disabled
	FinishTakeover   TakeoverStage = "finish"
	RollBackTakeover TakeoverStage = "revert" // put the old files back, and start the old unit
)

//go:embed scripts/takeover.sh
var takeoverSh string

// Script returns the script of the stage.
func (s TakeoverStage) Script(r Role) string {
	return scriptEnv + sh.WithArgs(takeoverSh, string(s), r.Unit())
}

// SaveScript begins a takeover, after the StagedFiles have been written. It copies each file that the takeover may change.
func (in *Installation) SaveScript() string {
	unit := in.Role.Unit()
	tokenFile := cmp.Or(in.settings.Get("token-file"), ServerToken)

	retired := slices.Concat(in.unit.paths, []string{unitDir + in.Unit + ".service.env", "/usr/local/bin/" + in.Unit + "-uninstall.sh", "/etc/sysconfig/" + unit})
	written := []string{
		ConfigPath, ConfigPath + ".d", TokenPath, "/etc/default/" + unit, carriedEnvPath, carriedUnitPath(in.Role), ScriptPath, filesList,
		unitDir + unit + ".service", unitDir + unit + ".service.env", in.Role.UninstallPath(), "/usr/local/bin/k3s-killall.sh",
	}
	retired = slices.DeleteFunc(retired, func(file string) bool { return slices.Contains(written, file) })
	return scriptEnv + sh.WithArgs(takeoverSh, "save", unit, in.Unit, tokenFile, strings.Join(written, " "), strings.Join(retired, " "))
}

func carriedUnitPath(r Role) string { return unitDir + r.Unit() + ".service.d/carried-over.conf" }

// StagedFiles returns the files of the new layout, by the path at which they wait. ofSpec are the Spec's files. They do
// not take effect yet, and only decide which variables and files a later update manages.
func (in *Installation) StagedFiles(ofSpec []*homelabv1.K3SFile) map[string]Secret {
	settings := maps.Clone(in.settings)
	settings.add("token-file", TokenPath)
	delete(settings, "token")
	token := in.settings.Get("token")
	if in.settings.Get("token-file") != "" { // k3s prefers the file, which SaveScript copies
		token = ""
	}

	envPath := "/etc/default/" + in.Role.Unit()
	managedEnv := map[string]string{}
	carriedEnv := maps.Clone(in.env)
	managedFiles := in.files[filesList]
	for _, f := range ofSpec {
		if f.GetPath() == envPath || f.GetPath() == RegistriesPath {
			managedFiles += f.GetPath() + "\n"
		}
		if f.GetPath() != envPath {
			continue
		}
		for name := range parseEnv(f.GetText()) {
			if value, set := carriedEnv[name]; set {
				managedEnv[name] = value
				delete(carriedEnv, name)
			}
		}
	}

	// Of two environment files the later one wins, so the Spec's file is named again.
	dropIn := in.unit.extraDirectives() + "[Service]\nEnvironmentFile=-" + carriedEnvPath + "\nEnvironmentFile=-" + envPath + "\n"
	return map[string]Secret{
		stagedDir + ConfigPath:               NewSecret(header + settings.YAML()),
		stagedDir + TokenPath:                NewSecret(token),
		stagedDir + envPath:                  NewSecret(envText(managedEnv)),
		stagedDir + carriedEnvPath:           NewSecret(envText(carriedEnv)),
		stagedDir + carriedUnitPath(in.Role): NewSecret(dropIn),
		stagedDir + filesList:                NewSecret(managedFiles),
	}
}

// Moving reports whether a takeover has begun, so that its files are staged and the old ones saved.
func (in *Installation) Moving() bool { return in.Layout == homelabv1.K3SLayout_K3S_LAYOUT_MOVING }

// Uninstalls reports whether the uninstall script of the role would remove the whole unit.
func (in *Installation) Uninstalls() bool {
	return !in.Moving() && slices.Equal(in.unit.paths, []string{unitDir + in.Role.Unit() + ".service"})
}
