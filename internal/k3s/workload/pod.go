package workload

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Pod holds the parts of a Pod that we need.
type Pod struct {
	Metadata metadata
	Spec     struct {
		NodeName, RestartPolicy string
		Priority                int
		NodeSelector            map[string]string
		Affinity                struct {
			NodeAffinity struct {
				Required nodeSelector `json:"requiredDuringSchedulingIgnoredDuringExecution"`
			}
			PodAntiAffinity struct {
				Required []struct{} `json:"requiredDuringSchedulingIgnoredDuringExecution"`
			}
		}
		Tolerations                []toleration
		Volumes                    []podVolume
		HostNetwork                bool
		ResourceClaims             []struct{}
		InitContainers, Containers []container
	}
	Status struct {
		Phase                                    string
		Conditions                               conditions
		InitContainerStatuses, ContainerStatuses []containerStatus
	}
}

type podVolume struct {
	Name                                                string
	HostPath                                            struct{ Path string }
	PersistentVolumeClaim                               struct{ ClaimName string }
	ConfigMap, Secret, Projected, DownwardAPI, EmptyDir *struct{}
}

type container struct {
	ReadinessProbe  *struct{}
	Ports           []struct{ HostPort int }
	Resources       struct{ Limits map[string]json.RawMessage }
	SecurityContext struct{ Privileged bool }
	VolumeMounts    []volumeMount
}

type volumeMount struct {
	Name, SubPath string
	ReadOnly      bool
}

type ownerReference struct {
	APIVersion, Kind, Name string
	Controller             bool
}

type containerStatus struct {
	State, LastState struct {
		Waiting    struct{ Reason, Message string }
		Running    struct{ StartedAt time.Time }
		Terminated termination
	}
}

type termination struct {
	Reason                string
	ExitCode              int
	StartedAt, FinishedAt time.Time
}

// isCrash is false for a container that ended with its machine, whose reason is Unknown.
func (t termination) isCrash() bool { return t.ExitCode != 0 && t.Reason != "Unknown" }

// ForgetShutdowns drops the exits of containers from before their Node or their sandbox came up. A shutdown ends containers with a
// signal, which is not a crash.
func (c *Cluster) ForgetShutdowns() {
	for _, p := range c.Pods {
		p.forgetExitsBefore(p.Status.Conditions.get("PodReadyToStartContainers").LastTransitionTime)
		if n := c.node(p.Spec.NodeName); n != nil {
			p.forgetExitsBefore(n.Status.Conditions.get("Ready").LastTransitionTime)
		}
	}
}

func (p *Pod) forgetExitsBefore(start time.Time) {
	for i := range p.Status.ContainerStatuses {
		status := &p.Status.ContainerStatuses[i]
		for _, exit := range []*termination{&status.State.Terminated, &status.LastState.Terminated} {
			if !exit.FinishedAt.IsZero() && exit.FinishedAt.Before(start) {
				exit.ExitCode = 0
			}
		}
	}
}

// Path returns NAMESPACE/NAME.
func (p *Pod) Path() string { return p.Metadata.path() }

// controller returns the owner that manages the pod. It is empty for a bare pod.
func (p *Pod) controller() ownerReference { return p.Metadata.controller() }

func (m metadata) controller() ownerReference {
	for _, o := range m.OwnerReferences {
		if o.Controller {
			return o
		}
	}
	return ownerReference{}
}

// objectName matches the kinds, groups and names that can be passed to kubectl. Kubernetes accepts any text in an owner reference.
var objectName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.:-]{0,600}$`)

// workload returns the workload that keeps the pod running. The pods of all ReplicaSets of a Deployment count together, so that
// a new version of an application is not taken for a deletion.
func (p *Pod) workload() (id ID, ok bool) {
	owner := p.controller()
	runsToCompletion := owner.Kind == "Job" || cmp.Or(p.Spec.RestartPolicy, "Always") != "Always"
	if runsToCompletion || owner.Kind == "Node" || p.isReleased() {
		return ID{}, false
	}

	id = ID{Kind: owner.Kind, Namespace: p.Metadata.Namespace, Name: owner.Name}
	if group, _, named := strings.Cut(owner.APIVersion, "/"); named {
		id.Group = group
	}
	deployment, hashed := strings.CutSuffix(owner.Name, "-"+p.Metadata.Labels[HashLabel])
	if hashed && owner.Kind == "ReplicaSet" {
		id.Kind = Deployment
		id.Name = deployment
	}

	return id, objectName.MatchString(id.Kind) && objectName.MatchString(id.Name) && objectName.MatchString(cmp.Or(id.Group, "core"))
}

// belongsToNode reports whether the pod is static or of a DaemonSet. No drain evicts those.
func (p *Pod) belongsToNode() bool {
	kind := p.controller().Kind
	return kind == DaemonSet || kind == "Node"
}

// isOperator reports whether the owner's controller is no part of Kubernetes.
func (o ownerReference) isOperator() bool {
	return !slices.Contains([]string{"", "v1", "apps/v1", "batch/v1"}, o.APIVersion)
}

func (p *Pod) isManagedByOperator() bool { return p.controller().isOperator() }

// HasClaim reports whether the pod uses a PersistentVolumeClaim.
func (p *Pod) HasClaim() bool {
	return slices.ContainsFunc(p.Spec.Volumes, func(v podVolume) bool { return v.PersistentVolumeClaim.ClaimName != "" })
}

// InStatefulSet reports whether a StatefulSet manages the pod.
func (p *Pod) InStatefulSet() bool { return p.controller().Kind == StatefulSet }

func (p *Pod) isFinished() bool { return p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed" }

func (p *Pod) isTerminating() bool { return !p.Metadata.DeletionTimestamp.IsZero() }

func (p *Pod) isLive() bool { return !p.isFinished() && !p.isTerminating() }

func (p *Pod) isUnschedulable() bool {
	return p.Spec.NodeName == "" && p.Status.Conditions.get("PodScheduled").Status == "False"
}

func (p *Pod) hasReadyCondition() bool { return p.Status.Conditions.get("Ready").Status == "True" }

// steadyAfter is how long a container must run after a crash. Without a readiness probe, it is Ready between two crashes.
const steadyAfter = 20 * time.Second

func (p *Pod) isReady(now time.Time) bool {
	justCrashed := slices.ContainsFunc(p.Status.ContainerStatuses, func(c containerStatus) bool {
		return c.LastState.Terminated.isCrash() && now.Sub(c.State.Running.StartedAt).Abs() < steadyAfter
	})
	return p.isLive() && p.hasReadyCondition() && !justCrashed
}

// failureReason returns Kubernetes' reason why a pod does not start, or "" if it reports no error.
func (p *Pod) failureReason() string {
	if p.Spec.NodeName == "" {
		scheduled := p.Status.Conditions.get("PodScheduled")
		return withMessage(cmp.Or(scheduled.Reason, "Pending"), scheduled.Message)
	}
	for _, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		waiting := c.State.Waiting
		if !slices.Contains([]string{"", "ContainerCreating", "PodInitializing"}, waiting.Reason) {
			return withMessage(waiting.Reason, waiting.Message)
		}
		if end := c.State.Terminated; end.isCrash() {
			return fmt.Sprintf("%s: exit code %d", end.Reason, end.ExitCode)
		}
	}
	return ""
}

// crashedStart returns when the container that keeps a pod in its crash back-off last started, or the zero time.
func (p *Pod) crashedStart() time.Time {
	for _, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		switch {
		case c.State.Terminated.isCrash():
			return c.State.Terminated.StartedAt
		case c.State.Waiting.Reason == "CrashLoopBackOff":
			return c.LastState.Terminated.StartedAt
		}
	}
	return time.Time{}
}

// progressText says what a pod that is not Ready, and has no failure, is doing.
func (p *Pod) progressText() string {
	if p.isTerminating() {
		return "Terminating"
	}
	for _, c := range p.Status.ContainerStatuses {
		if reason := c.State.Waiting.Reason; reason != "" {
			return reason
		}
	}
	if p.hasReadyCondition() {
		return "just restarted after a crash"
	}
	return p.Status.Phase + ", not Ready"
}

// maxMessageLength is how much of a message of Kubernetes is shown, in characters.
const maxMessageLength = 200

func withMessage(reason, message string) string {
	text := []rune(strings.Join(strings.Fields(message), " "))
	switch {
	case len(text) == 0:
		return reason
	case len(text) > maxMessageLength:
		return reason + ": " + string(text[:maxMessageLength]) + "..."
	}
	return reason + ": " + string(text)
}
