package k3s

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// This file has the pods with which hlctl selftest tries the pod network: the arguments of "k3s kubectl", and what
// they print.

const (
	testPodApp  = "hl-selftest"
	testPodPort = 8080
)

// The files that a test pod serves by HTTP. The small one fits into a small packet, and the large one fills many of
// full size. ping cannot be used: busybox's opens a raw socket, whatever ping_group_range allows.
const (
	SmallFile = "small"
	LargeFile = "large"
)

// testPod takes the name, the Node, the image, the label, the command and the volume. Without a grace period, its deletion does
// not wait for a kubelet. The deadline ends a pod that nobody deletes.
const testPod = `apiVersion: v1
kind: Pod
metadata: {name: %[1]q, namespace: default, labels: {app: %[4]q}}
spec:
  nodeName: %[2]q
  tolerations: [{operator: Exists}]
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  activeDeadlineSeconds: 3600
  automountServiceAccountToken: false
  securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
  volumes: [{name: www, %[6]s}]
  containers:
  - name: main
    image: %[3]q
    imagePullPolicy: IfNotPresent
    securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
    volumeMounts: [{name: www, mountPath: /www}]
    workingDir: /www
    command: [sh, -ec, %[5]q]
`

// CreateTestPod starts a test pod on a Node. The pod passes the Pod Security Standard "restricted".
func CreateTestPod(name, node, image string) (stdin []byte, args []string) {
	return createPod(name, node, image, "emptyDir: {}")
}

// CreateClaimPod starts a test pod that uses the test claim.
func CreateClaimPod(node, image string) (stdin []byte, args []string) {
	return createPod(testPodApp+"-claim", node, image, "persistentVolumeClaim: {claimName: "+testPodApp+"}")
}

// testClaim takes the name and the Node. Test pods bypass the scheduler, which would set the annotation.
const testClaim = `apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %q, namespace: default, annotations: {volume.kubernetes.io/selected-node: %q}}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
`

// CreateTestClaim creates a claim of the default storage class, with its volume on a Node.
func CreateTestClaim(node string) (stdin []byte, args []string) {
	return fmt.Appendf(nil, testClaim, testPodApp, node), []string{"create", "-f", "-"}
}

func createPod(name, node, image, volume string) (stdin []byte, args []string) {
	serve := fmt.Sprintf("echo >%s; head -c 65536 /dev/zero >%s; exec httpd -f -p %d", SmallFile, LargeFile, testPodPort)
	return fmt.Appendf(nil, testPod, name, node, image, testPodApp, serve, volume), []string{"create", "-f", "-"}
}

// ListTestPods prints the test pods, for ParsePods.
func ListTestPods() []string {
	return []string{"get", "pods", "--namespace=default", "--selector=app=" + testPodApp, "-o", "json"}
}

// DeleteTestPods deletes all test pods, if there are any.
func DeleteTestPods() []string {
	return []string{"delete", "pods", "--namespace=default", "--selector=app=" + testPodApp, "--wait=false"}
}

// ListDNSPods prints the pods of CoreDNS, for ParsePods.
func ListDNSPods() []string {
	return []string{"get", "pods", "--namespace=kube-system", "--selector=k8s-app=kube-dns", "-o", "json"}
}

// PodState is how far a pod has come.
type PodState struct {
	Namespace, Name, Node string
	Address               netip.Addr
	Ready                 bool
	// Reason is Kubernetes' word for the state of its container, or else its phase. Message can be empty.
	Reason, Message string
}

// ParsePods reads a list of pods.
func ParsePods(out []byte) ([]PodState, error) {
	type state struct{ Reason, Message string }
	type condition struct{ Type, Status string }
	var list struct {
		Items []struct {
			Metadata struct{ Namespace, Name string }
			Spec     struct{ NodeName string }
			Status   struct {
				Phase, Reason, Message string
				PodIP                  netip.Addr
				Conditions             []condition
				ContainerStatuses      []struct {
					State struct{ Waiting, Terminated state }
				}
			}
		}
	}
	if err := json.Unmarshal(out, &list); err != nil {
		return nil, fmt.Errorf("read the list of pods: %w", err)
	}

	var pods []PodState
	for _, item := range list.Items {
		why := state{cmp.Or(item.Status.Reason, item.Status.Phase), item.Status.Message}
		for _, c := range item.Status.ContainerStatuses {
			why = cmp.Or(c.State.Waiting, c.State.Terminated, why)
		}
		pods = append(pods, PodState{
			Namespace: item.Metadata.Namespace, Name: item.Metadata.Name, Node: item.Spec.NodeName, Address: item.Status.PodIP,
			Ready: slices.Contains(item.Status.Conditions, condition{"Ready", "True"}), Reason: why.Reason, Message: why.Message,
		})
	}
	return pods, nil
}

// PodWarnings prints the messages of a pod's warnings. Only they say why a pod has no sandbox.
func PodWarnings(namespace, pod string) []string {
	return []string{"get", "events", "--namespace=" + namespace, "--field-selector=type=Warning,involvedObject.name=" + pod, "-o", "jsonpath={.items[*].message}"}
}

// GetHelperPod prints the pod with which k3s's local-path provisioner makes folders, for ParseBusybox. It prints nothing
// if local-storage is disabled.
func GetHelperPod() []string {
	return []string{"get", "configmap", "local-path-config", "--namespace=kube-system", "--ignore-not-found", "-o", `jsonpath={.data.helperPod\.yaml}`}
}

// ParseBusybox returns the image of the helper pod, or "". That is the busybox in the release's archive of images.
func ParseBusybox(out []byte) string {
	var pod struct {
		Spec struct{ Containers []struct{ Image string } }
	}
	if yaml.Unmarshal(out, &pod) != nil || len(pod.Spec.Containers) == 0 {
		return ""
	}
	return pod.Spec.Containers[0].Image
}

func testPodExecArgs(pod string, command ...string) []string {
	return append([]string{"exec", "--namespace=default", pod, "--"}, command...)
}

// FailedInPod reports whether the error of a command in a pod is the command's own, and not one of reaching the pod.
func FailedInPod(err error) bool {
	return err != nil && strings.Contains(err.Error(), "command terminated with exit code")
}

// FetchInPod makes a test pod fetch a file from the test pod at an address.
func FetchInPod(pod string, from netip.Addr, file string) []string {
	return testPodExecArgs(pod, "timeout", "5", "wget", "-q", "-O", "/dev/null", fmt.Sprintf("http://%s/%s", netip.AddrPortFrom(from, testPodPort), file))
}

// ResolveInPod makes a test pod ask the DNS Service for a name, by UDP.
func ResolveInPod(pod, name string) []string {
	return testPodExecArgs(pod, "timeout", "5", "nslookup", name)
}

// ShowPodNetwork prints a test pod's settings, for ParsePodNetwork.
func ShowPodNetwork(pod string) []string {
	return testPodExecArgs(pod, "cat", "/sys/class/net/eth0/mtu", "/etc/resolv.conf")
}

// ParsePodNetwork returns the pod's MTU in bytes, and the full name of the Service "kubernetes".
func ParsePodNetwork(out []byte) (mtu int, service string, err error) {
	var domain string
	_, search, _ := strings.Cut(string(out), "\nsearch ")
	_, noMTU := fmt.Sscan(string(out), &mtu)
	_, noDomain := fmt.Sscan(search, &domain)
	if noMTU != nil || noDomain != nil {
		return 0, "", fmt.Errorf("no MTU or no search domain in %.200q", out)
	}
	return mtu, "kubernetes." + domain, nil
}
