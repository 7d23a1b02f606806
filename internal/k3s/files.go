package k3s

import (
	"cmp"
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"
)

// File is a file other than config.yaml that k3s reads on a node.
type File struct {
	// Setting is the file's key in the Spec, without the "k3s." prefix.
	Setting string
	Path    string
	Text    string
	From    string // a path on the host to copy, instead of Text
	// originalText is Text without our additions; "" if the file never has any.
	originalText string
	// getsPolicy is true for a manifest in which a chart gets a failure policy.
	getsPolicy bool
}

// Sum returns a short digest of the content that is set in the Spec, for detecting changes. It omits our additions, because
// they alone are no reason to restart k3s. A failure policy counts, so that a server that got the manifest without one is updated.
func (f File) Sum() string {
	h := sha256.New()
	_, _ = io.WriteString(h, f.From+"\x00")
	if f.getsPolicy {
		_, _ = io.WriteString(h, "failurePolicy\x00")
	}
	for text := cmp.Or(f.originalText, f.Text); text != ""; text = text[min(len(text), 1<<16):] { // in pieces, because a manifest can be large
		_, _ = io.WriteString(h, text[:min(len(text), 1<<16)])
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// MatchesSum reports whether a node that got a file with the digest sum needs no update. Some releases
// recorded the digest with our additions.
func (f File) MatchesSum(sum string) bool {
	if sum == f.Sum() {
		return true
	}
	return f.originalText != "" && sum == File{Text: f.Text}.Sum()
}

// ManifestSettings begins the Setting of each manifest of the Spec.
const ManifestSettings = "manifests."

// kernelSetting names the sysctl file that protect-kernel-defaults in k3s.config requires.
const kernelSetting = "kernel"

// Sums returns the digest of each file, keyed by setting.
func Sums(files []File) map[string]string {
	all := make(map[string]string, len(files))
	for _, f := range files {
		all[f.Setting] = f.Sum()
	}
	return all
}

// Extras are the k3s settings that are written to separate files.
type Extras struct {
	Registries, RegistriesFile string            // the content of registries.yaml, or its path on the host
	Env                        map[string]string // environment of the k3s process
	Direct                     []string          `json:",omitempty"` // subnets and hosts that are reached without a proxy
	Manifests                  map[string]string // by name
	Images                     []string          // image archives in addition to k3s's own
	VIP                        netip.Addr        // zero for none
	Interface                  string            // for VIP; "" means the default route's interface
	Config                     map[string]any    // the node's k3s.config
	// UpstreamVIPNames gives kube-vip's objects the names from its documentation, as earlier releases did.
	UpstreamVIPNames bool `json:"-"`
}

// Paths of these files in a guest. On servers, k3s watches ManifestsDir.
const (
	RegistriesPath = "/etc/rancher/k3s/registries.yaml"
	ManifestsDir   = "/var/lib/rancher/k3s/server/manifests/"
	kernelPath     = "/etc/sysctl.d/90-hl-k3s.conf"
)

// Files returns the files for a node with the given role.
func (x Extras) Files(r Role) []File {
	var all []File
	if x.Registries != "" || x.RegistriesFile != "" {
		all = append(all, File{Setting: "registries", Path: RegistriesPath, Text: x.Registries, From: x.RegistriesFile})
	}
	if len(x.Env) > 0 {
		all = append(all, File{Setting: "env", Path: "/etc/default/" + r.Unit(), Text: envText(x.fullEnv()), originalText: envText(x.Env)})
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
	charts := x.Charts()
	for _, name := range slices.Sorted(maps.Keys(x.Manifests)) {
		getsPolicy := slices.ContainsFunc(charts, func(c Chart) bool { return c.Manifest == name && charts.getsPolicy(c) })
		all = append(all, File{Setting: ManifestSettings + name, Path: ManifestsDir + "hl-" + name + ".yaml", Text: x.Manifests[name], getsPolicy: getsPolicy})
	}
	if x.VIP.IsValid() {
		all = append(all, x.VIPFile())
	}
	return all
}

func envText(env map[string]string) string {
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(env)) {
		fmt.Fprintf(&text, "%s=%s\n", key, envValue(env[key]))
	}
	return text.String()
}

// envValue quotes a value for systemd's EnvironmentFile.
func envValue(value string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`").Replace(value) + `"`
}

// kernelSettings are the sysctls that the kubelet requires. With protect-kernel-defaults it does
// not set them itself, and refuses to start without them.
const kernelSettings = `vm.panic_on_oom=0
vm.overcommit_memory=1
kernel.panic=10
kernel.panic_on_oops=1
`

func protectsKernel(config map[string]any) bool {
	if fmt.Sprint(config["protect-kernel-defaults"]) == "true" {
		return true
	}
	return slices.Contains(SettingValues(config["kubelet-arg"]), "protect-kernel-defaults=true")
}

// filesList is a file on each node that lists the files that homelab wrote there.
const filesList = "/var/lib/hl/k3s-files"

// FilesScript runs after the files have been written, and removes the files that are no longer in
// the Spec. It empties a manifest instead of removing it, because k3s deletes a manifest's objects
// only when the file is empty, not when it is gone. It reads the Spec's paths from standard input,
// because they may be too many for a command line.
var FilesScript = readInput + filesSh

//go:embed scripts/files.sh
var filesSh string
