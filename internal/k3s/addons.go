package k3s

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Components has the Deployment in kube-system of each component that k3s packages, by its name in the setting disable.
var Components = map[string]string{"coredns": "coredns", "local-storage": "local-path-provisioner", "metrics-server": "metrics-server", "traefik": "traefik"}

// The collections that show the state of the components and the manifests.
const (
	SystemJobs Collection = "/apis/batch/v1/namespaces/kube-system/jobs"
	Addons     Collection = "/apis/k3s.cattle.io/v1/namespaces/kube-system/addons"
)

// SystemNamespace is the namespace of the components.
const SystemNamespace = "kube-system"

// PodsIn returns the collection of the pods of a namespace.
func PodsIn(namespace string) Collection {
	return Collection("/api/v1/namespaces/" + url.PathEscape(namespace) + "/pods")
}

// Addon is k3s's record of a manifest. It gets the file's SHA-256 when Kubernetes has accepted all its objects.
type Addon struct {
	Metadata ObjectRef
	Spec     struct{ Checksum string }
}

var manifestSum = regexp.MustCompile(`(?m)^([0-9a-f]{64}) +` + ManifestsDir + `hl-(\S+)\.yaml$`)

// SpecManifestsIn returns the paths of the Spec's manifests in the output of ManifestSumsScript.
func SpecManifestsIn(sums []byte) (paths []string) {
	for _, m := range manifestSum.FindAllStringSubmatch(string(sums), -1) {
		if path := ManifestsDir + "hl-" + m[2] + ".yaml"; IsSpecManifest(path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// PendingManifests returns the names of our manifests that k3s has not deployed. sums is the output of ManifestSumsScript.
func PendingManifests(sums []byte, addons []Addon) (names []string) {
	for _, m := range manifestSum.FindAllStringSubmatch(string(sums), -1) {
		if !slices.ContainsFunc(addons, func(a Addon) bool { return a.Metadata.Name == "hl-"+m[2] && a.Spec.Checksum == m[1] }) {
			names = append(names, m[2])
		}
	}
	return names
}

// manifestFailure precedes the file name and the error of each manifest. k3s tries again every 15 seconds, and logs all failures in
// one line.
const manifestFailure = "failed to process " + ManifestsDir

// ManifestErrorsScript prints k3s's last report of rejected manifests, unless that is older than within.
func ManifestErrorsScript(within time.Duration) string {
	return scriptEnv + FindUnits + fmt.Sprintf("timeout -k 1 10 journalctl -u %s --since=-%ds --no-pager -o cat | grep -F %s | tail -n 1\n",
		Server.unitVariable(), within/time.Second, quote(manifestFailure))
}

// awaitsOthers matches the errors that end when a chart or another manifest has been installed.
var awaitsOthers = regexp.MustCompile(`no matches for kind|could not find the requested resource|namespaces "[^"]*" not found|failed calling webhook`)

// FindRejection returns the fault of a manifest in the output of ManifestErrorsScript, or nil.
func FindRejection(log []byte, name string) *homelabv1.AddOnFault {
	const maxReasonBytes = 1000

	_, reason, found := strings.Cut(string(log), manifestFailure+"hl-"+name+".yaml: ")
	if !found {
		return nil
	}
	reason, _, _ = strings.Cut(strings.TrimSuffix(strings.TrimSpace(reason), `"`), manifestFailure)
	reason = strings.TrimRight(strings.NewReplacer(`\"`, `"`, `\n`, " ").Replace(reason), ", ")

	grace := time.Minute
	switch {
	case strings.Contains(reason, " is invalid: "):
		grace = 0
	case awaitsOthers.MatchString(reason):
		grace = 15 * time.Minute
	}
	return &homelabv1.AddOnFault{
		Kind: homelabv1.AddOnFaultKind_ADD_ON_FAULT_KIND_REJECTED, Name: name, Grace: durationpb.New(grace),
		Reason: strings.ToValidUTF8(reason[:min(len(reason), maxReasonBytes)], ""),
	}
}
