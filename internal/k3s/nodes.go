package k3s

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/text/human"
)

// Truth is the status of a Kubernetes condition. Unknown is distinct from False.
type Truth string

// The values of a Truth.
const (
	True    Truth = "true"
	False   Truth = "false"
	Unknown Truth = "unknown"
)

// A Node holds the parts of a Kubernetes Node that we need.
type Node struct {
	Name        string
	UID         string
	Ready       Truth
	ReadyReason string    // reason and message of the Ready condition, or why Ready is Unknown
	Unreachable bool      // the kubelet has not reported within the grace period
	LacksCNI    bool      // the Node is not Ready only because no network plugin is installed
	Heartbeat   time.Time // time of the last status update, by the guest's clock; see Process.Reported
	BootID      string
	MachineID   string
	SystemUUID  string // in lower case
	Version     string // kubelet version, such as v1.35.0+k3s1
	Server      bool   // from the control-plane label, never from the ROLES column
	EtcdName    string // etcd member name, from an annotation; "" if it has none
	InternalIP  string
	Hostname    string
	Cordoned    bool
	CordonedBy  string   // the cordon's field manager; empty if not recorded
	Labels      []string // key=value, sorted
	Taints      []string // key=value:effect or key:effect, sorted
	// ManualLabels are the keys of the labels that were set with kubectl.
	ManualLabels []string
	// Annotations are those that the guest's next Node gets: key=value, sorted.
	Annotations []string
	// Settings are those of the last start of its k3s, as YAML and without secrets; "" if they are unknown.
	Settings string
}

const (
	labelControlPlane = "node-role.kubernetes.io/control-plane"
	labelEtcd         = "node-role.kubernetes.io/etcd"
	labelMaster       = "node-role.kubernetes.io/master" // releases before 1.34
	etcdAnnotation    = "etcd.k3s.cattle.io/"
)

// networkNotReady begins the kubelet's message about a missing CNI. The kubelet puts several faults
// in square brackets, so a message with this prefix has no other fault.
const networkNotReady = "container runtime network not ready:"

// Works reports whether the Node is Ready. With ownCNI, a Node that lacks only its CNI works too.
func (n Node) Works(ownCNI bool) bool { return n.Ready == True || (ownCNI && n.LacksCNI) }

// ParseNodes parses the output of `kubectl get nodes -o json` or of NodesAndVolumes, ignoring any
// warnings around it. It sorts the Nodes by name. Output that is not a list of Nodes is an error,
// never an empty list.
func ParseNodes(data []byte) ([]Node, error) {
	var list struct {
		Kind  string        `json:"kind"`
		Items *[]nodeObject `json:"items"`
	}
	if err := decodeJSON(string(data), &list); err != nil {
		return nil, fmt.Errorf("list of nodes: %w", err)
	}
	isList := list.Kind == "List" || list.Kind == "NodeList"
	if list.Items == nil || !isList {
		return nil, errors.New("list of nodes: the response is not a list")
	}

	nodes := make([]Node, 0, len(*list.Items))
	for _, item := range *list.Items {
		if item.Kind == "PersistentVolume" {
			continue
		}
		otherKind := item.Kind != "" && item.Kind != "Node"
		if item.Metadata.Name == "" || otherKind {
			return nil, errors.New("list of nodes: one of them is not a Node")
		}
		nodes = append(nodes, item.toNode())
	}

	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	return nodes, nil
}

// nodeObject is a Node as kubectl prints it.
type nodeObject struct {
	Kind     string `json:"kind"`
	Metadata struct {
		Name        string            `json:"name"`
		UID         string            `json:"uid"`
		Labels      map[string]string `json:"labels"`
		Annotations map[string]string `json:"annotations"`
		Managed     ManagedFields     `json:"managedFields"`
	} `json:"metadata"`
	Spec struct {
		Unschedulable bool    `json:"unschedulable"`
		Taints        []taint `json:"taints"`
	} `json:"spec"`
	Status struct {
		Conditions []struct {
			Type      string    `json:"type"`
			Status    string    `json:"status"`
			Reason    string    `json:"reason"`
			Message   string    `json:"message"`
			Heartbeat time.Time `json:"lastHeartbeatTime"`
		} `json:"conditions"`
		Addresses []struct {
			Type    string `json:"type"`
			Address string `json:"address"`
		} `json:"addresses"`
		Info struct {
			Kubelet    string `json:"kubeletVersion"`
			BootID     string `json:"bootID"`
			MachineID  string `json:"machineID"`
			SystemUUID string `json:"systemUUID"`
		} `json:"nodeInfo"`
	} `json:"status"`
}

func (o *nodeObject) toNode() Node {
	labels := o.Metadata.Labels
	annotations := o.Metadata.Annotations
	n := Node{
		Name: o.Metadata.Name, UID: o.Metadata.UID,
		Ready: Unknown, ReadyReason: "it has no Ready condition",
		Version: o.Status.Info.Kubelet, Cordoned: o.Spec.Unschedulable, CordonedBy: o.Metadata.Managed.CordonManager(),
		BootID: o.Status.Info.BootID, MachineID: o.Status.Info.MachineID, SystemUUID: strings.ToLower(o.Status.Info.SystemUUID),
		Server:   isSet(labels, labelControlPlane) || isSet(labels, labelMaster),
		EtcdName: annotations[etcdAnnotation+"node-name"],
		Settings: settingsOfNode(annotations[NodeArgsAnnotation]),
	}

	for _, c := range o.Status.Conditions {
		if c.Type != "Ready" {
			continue
		}
		switch c.Status {
		case "True":
			n.Ready = True
		case "False":
			n.Ready = False
		default:
			n.Ready = Unknown
		}
		n.Heartbeat = c.Heartbeat
		n.LacksCNI = n.Ready == False && strings.HasPrefix(c.Message, networkNotReady)
		n.ReadyReason = human.Join(": ", c.Reason, c.Message)
		n.Unreachable = c.Reason == "NodeStatusUnknown"
	}

	for _, a := range o.Status.Addresses {
		switch {
		case a.Type == "InternalIP" && n.InternalIP == "":
			n.InternalIP = a.Address
		case a.Type == "Hostname" && n.Hostname == "":
			n.Hostname = a.Address
		}
	}

	for key, value := range labels {
		n.Labels = append(n.Labels, key+"="+value)
	}
	for _, t := range o.Spec.Taints {
		n.Taints = append(n.Taints, t.String())
	}
	slices.Sort(n.Labels)
	slices.Sort(n.Taints)

	labelsByHand, annotationsByHand := o.Metadata.Managed.keysSetByKubectl()
	n.ManualLabels = labelsByHand
	n.Annotations = returningAnnotations(annotations, annotationsByHand)
	return n
}

// taint is a Node taint in the API's JSON form.
type taint struct{ Key, Value, Effect string }

// String formats the taint in kubectl's syntax.
func (t taint) String() string {
	return strings.TrimSuffix(t.Key+"="+t.Value, "=") + ":" + t.Effect
}

// isSet reports whether a role label is set. k3s gives it the value "true", and kubeadm an empty
// value.
func isSet(labels map[string]string, key string) bool {
	value, ok := labels[key]
	return ok && value != "false"
}
