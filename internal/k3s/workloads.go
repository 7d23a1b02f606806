package k3s

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
)

// A Collection is the path of all objects of one kind in the API.
type Collection string

// The collections that say what runs where.
const (
	AllPods    Collection = "/api/v1/pods"
	AllNodes   Collection = "/api/v1/nodes"
	AllVolumes Collection = "/api/v1/persistentvolumes"
	AllBudgets Collection = "/apis/policy/v1/poddisruptionbudgets"

	AllServices       Collection = "/api/v1/services"
	AllDeployments    Collection = "/apis/apps/v1/deployments"
	AllStatefulSets   Collection = "/apis/apps/v1/statefulsets"
	AllEndpointSlices Collection = "/apis/discovery.k8s.io/v1/endpointslices"
	AllEvents         Collection = "/api/v1/events"

	// AllPolicies has no path. It stands for the network policies of Kubernetes, and for those of Cilium, Calico and others.
	AllPolicies Collection = "networkpolicies"
)

//go:embed scripts/policies.sh
var policiesSh string

// PageScript prints a page of a collection. next is empty for the first. With --raw, kubectl does not decode the objects,
// which would take a small guest seconds and hundreds of megabytes.
func PageScript(c Collection, next string) string {
	if c == AllPolicies {
		return scriptEnv + policiesSh
	}
	return scriptEnv + "timeout -k 1 15 k3s kubectl get --raw " + quote(PagePath(c, next)) + "\n"
}

// PagePath returns the path of a page in the API. AllPolicies has none.
func PagePath(c Collection, next string) string {
	path := string(c) + "?limit=500"
	if strings.Contains(string(c), "?") {
		path = string(c) + "&limit=500"
	}
	if next != "" {
		path += "&continue=" + url.QueryEscape(next)
	}
	return path
}

// ParsePage parses the output of PageScript. next is empty for the last page. Output that is no list is an error, never an
// empty page.
func ParsePage[T any](out []byte) (items []T, next string, err error) {
	var page struct {
		Kind     string
		Metadata struct{ Continue string }
		Items    []T
	}
	if err := decodeJSON(string(out), &page); err != nil {
		return nil, "", err
	}
	if !strings.HasSuffix(page.Kind, "List") {
		return nil, "", fmt.Errorf("the response is a %q, not a list", page.Kind)
	}
	return page.Items, page.Metadata.Continue, nil
}

// OwnerScript prints an object as JSON, or nothing if it does not exist.
func OwnerScript(group, kind, namespace, name string) string {
	resource := strings.TrimSuffix(strings.ToLower(kind)+"."+group, ".")
	return scriptEnv + "timeout -k 1 15 k3s kubectl get " + quote(resource) + " " + quote(name) + " -n " + quote(namespace) + " -o json --ignore-not-found\n"
}

// IsUnknownKind reports whether kubectl has failed because the cluster has no such kind, as after the removal of an operator.
func IsUnknownKind(stderr []byte) bool {
	return strings.Contains(string(stderr), "the server doesn't have a resource type")
}

// ObjectRef identifies an object of a known kind. The UID protects a replacement that has the same name.
type ObjectRef struct{ Namespace, Name, UID string }

// EvictScript evicts one pod, and does not wait for it to terminate.
func EvictScript(p ObjectRef) string { return evictionScript(p, "") }

// DeletePodScript deletes one pod, whatever its budget says, and does not wait for it to terminate.
func DeletePodScript(p ObjectRef) string {
	return scriptEnv + "timeout -k 1 15 k3s kubectl -n " + quote(p.Namespace) + " delete pod " + quote(p.Name) + " --ignore-not-found --wait=false\n"
}

// DryRunEvictionScript precedes a script that must only run if the pod's budget allows an eviction.
func DryRunEvictionScript(p ObjectRef) string { return evictionScript(p, "?dryRun=All") }

func evictionScript(p ObjectRef, query string) string {
	eviction := fmt.Sprintf(`{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"namespace":%q,"name":%q},"deleteOptions":{"preconditions":{"uid":%q}}}`,
		p.Namespace, p.Name, p.UID)
	path := "/api/v1/namespaces/" + p.Namespace + "/pods/" + p.Name + "/eviction" + query
	return scriptEnv + "printf '%s' " + quote(eviction) + " | timeout -k 1 15 k3s kubectl create --raw " + quote(path) + " -f - || exit\n"
}

// Patch changes labels or annotations. A nil value removes its key.
type Patch map[string]*string

// MetadataPatch changes the metadata of an object. It fails if the object has changed since ResourceVersion.
type MetadataPatch struct {
	ResourceVersion string `json:"resourceVersion,omitempty"`
	Labels          Patch  `json:"labels,omitempty"`
	Annotations     Patch  `json:"annotations,omitempty"`
}

// PatchScript applies a patch in one request.
func PatchScript(kind string, p ObjectRef, patch MetadataPatch) string {
	text, _ := json.Marshal(map[string]MetadataPatch{"metadata": patch}) // strings always encode
	return scriptEnv + "timeout -k 1 15 k3s kubectl patch " + kind + " " + quote(p.Name) + " -n " + quote(p.Namespace) + " --type=merge -p " + quote(string(text)) + "\n"
}

// OwnPodsScript prints the pods of the guest's own Node, which its kubelet may read; see ParsePage.
// The kubelet's certificate has the Node's name, which can differ from the hostname.
const OwnPodsScript = scriptEnv +
	`node=$(openssl x509 -noout -subject -in /var/lib/rancher/k3s/agent/client-kubelet.crt 2>/dev/null | sed -n 's/.*system:node:\([a-z0-9.-]*\).*/\1/p')
[ -n "$node" ] || node=$(sed -n 's/^node-name: //p' /etc/rancher/k3s/config.yaml 2>/dev/null | tr -d '"')
timeout -k 1 8 k3s kubectl --kubeconfig=` + KubeletConfig + ` get --raw "/api/v1/pods?fieldSelector=spec.nodeName=${node:-$(cat /proc/sys/kernel/hostname)}"
`
