package k3s

import (
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"fmt"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/sh"
)

// File is a file in a member that k3s reads, beside its config.yaml.
type File struct {
	// Setting is its key in the Spec, after "k3s.".
	Setting string
	Path    string
	Text    string
	From    string // a file that the agent has, instead of Text
}

// Sum changes when the file does.
func (f File) Sum() string {
	sum := sha256.Sum256([]byte(f.From + "\x00" + f.Text))
	return hex.EncodeToString(sum[:8])
}

// IsFile says whether a setting of the Spec, with its k3s., has a file of its own.
func IsFile(key string) bool {
	setting, ok := strings.CutPrefix(key, "k3s.")
	return ok && (IsLive(setting) || setting == "registries" || setting == "env" || strings.HasPrefix(setting, "images.") || setting == kernelSetting)
}

// kernelSetting stands in k3s.config, and needs a file.
const kernelSetting = "kernel"

// IsLive says whether k3s reads the file of a setting while it runs.
func IsLive(setting string) bool {
	return setting == "endpoint" || strings.HasPrefix(setting, "manifests.")
}

// Sums are the digests of files, by setting.
func Sums(files []File) map[string]string {
	all := make(map[string]string, len(files))
	for _, f := range files {
		all[f.Setting] = f.Sum()
	}
	return all
}

// Extras are the settings of k3s that have files of their own.
type Extras struct {
	Registries, RegistriesFile string            // registries.yaml, or where the agent has it
	Env                        map[string]string // of the k3s process
	Manifests                  map[string]string // by name
	Images                     []string          // archives of images, beside that of k3s
	VIP                        netip.Addr        // zero for none
	Interface                  string            // for VIP; "" is that of the default route
	Config                     map[string]any    // k3s.config of the member
}

// Paths of the files. ManifestsDir is watched by k3s on servers.
const (
	RegistriesPath = "/etc/rancher/k3s/registries.yaml"
	ManifestsDir   = "/var/lib/rancher/k3s/server/manifests/"
	kernelPath     = "/etc/sysctl.d/90-hl-k3s.conf"
)

// Files are the files of a member with that role.
func (x Extras) Files(r Role) []File {
	var all []File
	if x.Registries != "" || x.RegistriesFile != "" {
		all = append(all, File{Setting: "registries", Path: RegistriesPath, Text: x.Registries, From: x.RegistriesFile})
	}
	if len(x.Env) > 0 {
		var text strings.Builder
		for _, key := range slices.Sorted(maps.Keys(x.Env)) {
			fmt.Fprintf(&text, "%s=%s\n", key, envValue(x.Env[key]))
		}
		all = append(all, File{Setting: "env", Path: "/etc/default/" + r.Unit(), Text: text.String()})
	}
	if protectsKernel(x.Config) {
		all = append(all, File{Setting: kernelSetting, Path: kernelPath, Text: kernelSettings})
	}
	for _, from := range x.Images {
		all = append(all, File{Setting: "images." + path.Base(from), Path: path.Join(ImagesDir, path.Base(from)), From: from})
	}
	if r != Server {
		return all
	}
	for _, name := range slices.Sorted(maps.Keys(x.Manifests)) {
		all = append(all, File{Setting: "manifests." + name, Path: ManifestsDir + "hl-" + name + ".yaml", Text: x.Manifests[name]})
	}
	if x.VIP.IsValid() {
		all = append(all, File{Setting: "endpoint", Path: ManifestsDir + "hl-kube-vip.yaml", Text: vipManifest(x.VIP, x.Interface)})
	}
	return all
}

// envValue quotes a value for systemd's EnvironmentFile.
func envValue(value string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`").Replace(value) + `"`
}

// kernelSettings are what the kubelet wants with protect-kernel-defaults: it does not set them then, and
// does not start without them.
const kernelSettings = `vm.panic_on_oom=0
vm.overcommit_memory=1
kernel.panic=10
kernel.panic_on_oops=1
`

func protectsKernel(config map[string]any) bool {
	if fmt.Sprint(config["protect-kernel-defaults"]) == "true" {
		return true
	}
	return slices.Contains(Texts(config["kubelet-arg"]), "protect-kernel-defaults=true")
}

// filesList names, in a member, the files that this product wrote.
const filesList = "/var/lib/hl/k3s-files"

// FilesScript is run after these files were written. It takes away those that an earlier Spec had. k3s
// removes what it deployed from a manifest when the file is empty, not when it is gone.
func FilesScript(files []string) string {
	return sh.WithArgs(filesSh, files...)
}

//go:embed scripts/files.sh
var filesSh string
