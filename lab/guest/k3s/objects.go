package k3s

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"uuid"
)

// meta is the part of an object's metadata that is used here.
type meta struct {
	GenerateName string            `json:"generateName,omitempty"`
	Name         string            `json:"name"`
	Namespace    string            `json:"namespace,omitempty"`
	UID          string            `json:"uid"`
	Version      string            `json:"resourceVersion,omitempty"`
	Created      time.Time         `json:"creationTimestamp"`
	Deleted      *time.Time        `json:"deletionTimestamp,omitempty"`
	Grace        *int              `json:"deletionGracePeriodSeconds,omitempty"`
	Labels       map[string]string `json:"labels,omitempty"`
	Annotations  map[string]string `json:"annotations,omitempty"`
	Finalizers   []string          `json:"finalizers,omitempty"`
	Managed      []managedFields   `json:"managedFields,omitempty"`
	Generation   int               `json:"generation,omitempty"`
	Owners       []owner           `json:"ownerReferences,omitempty"`
}

// key identifies an object among those of its kind.
func (m meta) key() string { return m.Namespace + "/" + m.Name }

// assignIdentity sets what the API server gives every new object.
func (m *meta) assignIdentity(now time.Time) {
	m.UID = uuid.NewV4().String()
	m.Created = now.UTC().Truncate(time.Second)
}

// stamp is like assignIdentity for an object that counts its generations.
func (m *meta) stamp(now time.Time) {
	m.assignIdentity(now)
	m.Generation = 1
}

type owner struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Name       string `json:"name"`
	UID        string `json:"uid"`
	Controller bool   `json:"controller,omitempty"`
}

// managedFields says who set some fields. Only the cordon of a Node has a manager here.
type managedFields struct {
	Manager    string          `json:"manager"`
	Operation  string          `json:"operation"`
	APIVersion string          `json:"apiVersion"`
	Type       string          `json:"fieldsType"`
	Fields     json.RawMessage `json:"fieldsV1"`
}

// manageCordon notes who has just cordoned a Node, or forgets that when the cordon has ended.
func (n *node) manageCordon(was bool, manager string) {
	switch {
	case !n.Spec.Unschedulable:
		n.Meta.Managed = nil
	case !was:
		n.Meta.Managed = []managedFields{{
			Manager: manager, Operation: "Update", APIVersion: "v1", Type: "FieldsV1",
			Fields: json.RawMessage(`{"f:spec":{"f:unschedulable":{}}}`),
		}}
	}
}

type taint struct {
	Key    string     `json:"key"`
	Value  string     `json:"value,omitempty"`
	Effect string     `json:"effect"`
	Added  *time.Time `json:"timeAdded,omitempty"`
}

type condition struct {
	Type       string    `json:"type"`
	Status     string    `json:"status"`
	Heartbeat  time.Time `json:"lastHeartbeatTime"`
	Transition time.Time `json:"lastTransitionTime"`
	Reason     string    `json:"reason"`
	Message    string    `json:"message"`
}

type nodeAddress struct {
	Type    string `json:"type"`
	Address string `json:"address"`
}

type nodeInfo struct {
	MachineID        string `json:"machineID"`
	SystemUUID       string `json:"systemUUID"`
	BootID           string `json:"bootID"`
	KernelVersion    string `json:"kernelVersion"`
	OSImage          string `json:"osImage"`
	ContainerRuntime string `json:"containerRuntimeVersion"`
	KubeletVersion   string `json:"kubeletVersion"`
	KubeProxyVersion string `json:"kubeProxyVersion"`
	OS               string `json:"operatingSystem"`
	Architecture     string `json:"architecture"`
}

// node is the Kubernetes object Node.
type node struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Meta       meta   `json:"metadata"`
	Spec       struct {
		PodCIDR       string  `json:"podCIDR,omitempty"`
		ProviderID    string  `json:"providerID,omitempty"`
		Taints        []taint `json:"taints,omitempty"`
		Unschedulable bool    `json:"unschedulable,omitempty"`
	} `json:"spec"`
	Status struct {
		Capacity    map[string]string `json:"capacity"`
		Allocatable map[string]string `json:"allocatable"`
		Conditions  []condition       `json:"conditions"`
		Addresses   []nodeAddress     `json:"addresses"`
		Info        nodeInfo          `json:"nodeInfo"`
	} `json:"status"`
}

func (n *node) metadata() *meta { return &n.Meta }

func (n node) isReady() bool {
	return slices.ContainsFunc(n.Status.Conditions, func(c condition) bool { return c.Type == "Ready" && c.Status == "True" })
}

const (
	annoEtcdName    = "etcd.k3s.cattle.io/node-name"
	annoEtcdAddress = "etcd.k3s.cattle.io/node-address"
	annoEtcdRemove  = "etcd.k3s.cattle.io/remove"
	annoEtcdRemoved = "etcd.k3s.cattle.io/removed-node-name"

	finalNode   = "wrangler.cattle.io/node"
	finalMember = "wrangler.cattle.io/managed-etcd-controller"

	taintNotReady = "node.kubernetes.io/not-ready"

	labelControl = "node-role.kubernetes.io/control-plane"
	labelEtcd    = "node-role.kubernetes.io/etcd"
)

// lease is a node's heartbeat.
type lease struct {
	Renew time.Time `json:"renewTime"`
	Since time.Time `json:"since"` // since when it has come without a gap
	// Restored is when it came back with a snapshot. Its grace period begins again then.
	Restored time.Time `json:"restored,omitzero"`
}

// isValid reports whether the lease keeps its Node Ready.
func (l *lease) isValid(now time.Time, grace time.Duration) bool {
	return now.Sub(l.Renew) <= grace || now.Sub(l.Restored) <= grace
}

// withReady returns the node with the conditions that follow from its heartbeat, and from whether the cluster has a CNI.
func withReady(n node, l *lease, now time.Time, grace time.Duration, cni bool) node {
	c := condition{Type: "Ready", Status: "Unknown", Reason: "NodeStatusUnknown", Message: "Kubelet stopped posting node status."}
	c.Transition = n.Meta.Created
	c.Heartbeat = n.Meta.Created
	if l != nil {
		c.Heartbeat = l.Renew
		c.Transition = l.Renew.Add(grace)
		if l.isValid(now, grace) {
			c.Status = "True"
			c.Reason = "KubeletReady"
			c.Message = "kubelet is posting ready status"
			c.Transition = l.Since
		}
	}

	var taints []taint
	for _, t := range n.Spec.Taints {
		if !strings.HasPrefix(t.Key, "node.kubernetes.io/unreachable") && t.Key != taintNotReady {
			taints = append(taints, t)
		}
	}
	if c.Status != "True" {
		at := c.Transition
		taints = append(taints, taint{Key: "node.kubernetes.io/unreachable", Effect: "NoSchedule", Added: &at})
	}
	n.Spec.Taints = taints

	n.Status.Conditions = nil
	for _, t := range []string{"MemoryPressure", "DiskPressure", "PIDPressure"} {
		x := c
		x.Type = t
		if c.Status == "True" {
			x.Status = "False"
			x.Reason = "KubeletHasSufficient" + strings.TrimSuffix(t, "Pressure")
			x.Message = "kubelet has sufficient resources available"
		}
		n.Status.Conditions = append(n.Status.Conditions, x)
	}

	if c.Status == "True" && !cni {
		c.Status = "False"
		c.Reason = "KubeletNotReady"
		c.Message = "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady message:Network plugin returns error: cni plugin not initialized"
		n.Spec.Taints = append(n.Spec.Taints, taint{Key: taintNotReady, Effect: "NoSchedule"})
	}
	n.Status.Conditions = append(n.Status.Conditions, c)
	return n
}

// secretObject is a Secret.
type secretObject struct {
	APIVersion string            `json:"apiVersion"`
	Kind       string            `json:"kind"`
	Meta       meta              `json:"metadata"`
	Type       string            `json:"type"`
	Immutable  bool              `json:"immutable,omitempty"`
	Data       map[string][]byte `json:"data"`
}

func (s *secretObject) metadata() *meta { return &s.Meta }

// status is the object that the API answers failures with.
type status struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Status     string `json:"status"`
	Message    string `json:"message"`
	Reason     string `json:"reason"`
	Code       int    `json:"code"`
}

// rolesColumn returns the ROLES column.
func rolesColumn(n node) string {
	var out []string
	for _, k := range slices.Sorted(maps.Keys(n.Meta.Labels)) {
		if r, ok := strings.CutPrefix(k, "node-role.kubernetes.io/"); ok {
			out = append(out, r)
		}
	}
	if len(out) == 0 {
		return "<none>"
	}
	return strings.Join(out, ",")
}

// ageText returns kubectl's short duration.
func ageText(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return strconv.Itoa(int(d.Seconds())) + "s"
	case d < 3*time.Hour:
		return strconv.Itoa(int(d.Minutes())) + "m"
	case d < 48*time.Hour:
		return strconv.Itoa(int(d.Hours())) + "h"
	}
	return strconv.Itoa(int(d.Hours())/24) + "d"
}

func decode[T any](b []byte) (T, error) {
	var v T
	err := json.Unmarshal(b, &v)
	return v, err
}
