package k3s

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

const (
	phasePending = "Pending"
	phaseRunning = "Running"
	reasonCrash  = "CrashLoopBackOff"

	defaultGraceSeconds = 30
)

// pod is a Pod. Nothing runs in it: its status follows from its Node and the time.
type pod struct {
	APIVersion string    `json:"apiVersion"`
	Kind       string    `json:"kind"`
	Meta       meta      `json:"metadata"`
	Spec       podSpec   `json:"spec"`
	Status     podStatus `json:"status"`
	Lab        podRecord `json:"lab"`
}

type podSpec struct {
	Node          string            `json:"nodeName,omitempty"`
	NodeSelector  map[string]string `json:"nodeSelector,omitempty"`
	Affinity      json.RawMessage   `json:"affinity,omitempty"`
	Tolerations   []toleration      `json:"tolerations,omitempty"`
	Volumes       []json.RawMessage `json:"volumes,omitempty"`
	RestartPolicy string            `json:"restartPolicy,omitempty"`
	Priority      int               `json:"priority,omitempty"`
	HostNetwork   bool              `json:"hostNetwork,omitempty"`
	GraceSeconds  *int              `json:"terminationGracePeriodSeconds,omitempty"`
	Containers    []container       `json:"containers,omitempty"`
}

type container struct {
	Name      string          `json:"name"`
	Image     string          `json:"image,omitempty"`
	Ports     json.RawMessage `json:"ports,omitempty"`
	Resources json.RawMessage `json:"resources,omitempty"`
	Security  json.RawMessage `json:"securityContext,omitempty"`
	Mounts    json.RawMessage `json:"volumeMounts,omitempty"`
	Readiness *probe          `json:"readinessProbe,omitempty"`
	Lifecycle struct {
		PreStop struct {
			Sleep struct {
				Seconds int `json:"seconds"`
			} `json:"sleep"`
		} `json:"preStop"`
	} `json:"lifecycle,omitzero"`
}

type probe struct {
	DelaySeconds int `json:"initialDelaySeconds"`
}

type podStatus struct {
	Phase      string            `json:"phase"`
	Address    string            `json:"podIP,omitempty"`
	Conditions []podCondition    `json:"conditions,omitempty"`
	Containers []containerStatus `json:"containerStatuses,omitempty"`
}

type podCondition struct {
	Type    string `json:"type"`
	Status  string `json:"status"`
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`
}

type containerStatus struct {
	Name  string `json:"name"`
	Ready bool   `json:"ready"`
	State struct {
		Running struct {
			Started time.Time `json:"startedAt"`
		} `json:"running,omitzero"`
		Waiting struct {
			Reason  string `json:"reason"`
			Message string `json:"message"`
		} `json:"waiting,omitzero"`
	} `json:"state"`
}

// podRecord is what the simulation remembers of a pod. Kubernetes has no such field.
type podRecord struct {
	Serial  int       `json:"serial"`
	Creator string    `json:"creator,omitempty"` // the uid of a Deployment or of a budget
	Crashes bool      `json:"crashes,omitempty"`
	NodeUID string    `json:"nodeUID,omitempty"`
	BootID  string    `json:"bootID,omitempty"` // of the Node, when the pod started
	Started time.Time `json:"started,omitzero"`
	Ends    time.Time `json:"ends,omitzero"`
}

var (
	podScheduled = podCondition{Type: "PodScheduled", Status: "True"}
	podReady     = podCondition{Type: "Ready", Status: "True"}
	podNotReady  = podCondition{Type: "Ready", Status: "False", Reason: "ContainersNotReady"}
)

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }

func (p *pod) metadata() *meta     { return &p.Meta }
func (p *pod) path() string        { return pathIn(p.Meta.Namespace, "pods") + "/" + p.Meta.Name }
func (p *pod) isReady() bool       { return slices.Contains(p.Status.Conditions, podReady) }
func (p *pod) isTerminating() bool { return p.Meta.Deleted != nil }
func (p *pod) isFinished() bool    { return p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed" }

// countHealthy counts the pods that a Service would use. A terminating pod keeps its condition Ready, but gets no requests.
func countHealthy(pods []*pod) int {
	return len(filter(pods, func(p *pod) bool { return p.isReady() && !p.isTerminating() }))
}

// updateStatus gives the pod the status that its kubelet would report.
func (p *pod) updateStatus(c cluster) {
	n, found := c.node(p.Spec.Node)
	if !found {
		return
	}
	p.Lab.NodeUID = n.Meta.UID
	if p.isFinished() {
		return
	}
	if !n.isReady() {
		if !c.leasesStale {
			p.Status.Conditions = []podCondition{podScheduled, podNotReady}
		}
		return
	}

	// A guest of the lab can reboot before its Node is NotReady. Its pods were down all the same.
	rebooted := p.Status.Phase == phaseRunning && p.Lab.BootID != n.Status.Info.BootID
	if rebooted || p.Status.Phase == phasePending {
		p.Status.Phase = phaseRunning
		p.Status.Address = fmt.Sprintf("10.42.%d.%d", p.Lab.Serial/250%250, 2+p.Lab.Serial%250)
		p.Lab.BootID = n.Status.Info.BootID
		p.Lab.Started = c.now
	}

	p.Status.Containers = p.containerStatuses(c.now)
	p.Status.Conditions = []podCondition{podScheduled, podReady}
	if rebooted || slices.ContainsFunc(p.Status.Containers, func(s containerStatus) bool { return !s.Ready }) {
		p.Status.Conditions = []podCondition{podScheduled, podNotReady}
	}
}

func (p *pod) containerStatuses(now time.Time) []containerStatus {
	var statuses []containerStatus
	for _, c := range p.Spec.Containers {
		s := containerStatus{Name: c.Name}
		if p.Lab.Crashes {
			s.State.Waiting.Reason = reasonCrash
			s.State.Waiting.Message = fmt.Sprintf("back-off 10s restarting failed container=%s pod=%s_%s(%s)", c.Name, p.Meta.Name, p.Meta.Namespace, p.Meta.UID)
		} else {
			s.State.Running.Started = p.Lab.Started.Truncate(time.Second)
			s.Ready = c.Readiness == nil || now.Sub(p.Lab.Started) >= seconds(c.Readiness.DelaySeconds)
		}
		statuses = append(statuses, s)
	}
	return statuses
}

// terminate begins the pod's deletion. As in Kubernetes, deletionTimestamp is the end of the grace period.
func (p *pod) terminate(now time.Time) {
	if p.isTerminating() {
		return
	}

	grace := *p.Spec.GraceSeconds
	if p.Status.Phase != phaseRunning {
		grace = 0
	}
	pause := 0
	for _, c := range p.Spec.Containers {
		if !p.Lab.Crashes {
			pause = max(pause, c.Lifecycle.PreStop.Sleep.Seconds)
		}
	}

	p.Meta.Grace = &grace
	p.Meta.Deleted = new(now.Add(seconds(grace)).Truncate(time.Second))
	p.Lab.Ends = now.Add(seconds(min(pause, grace)))
}

// isGone reports whether the pod has ended, or its Node was deleted. Only a kubelet confirms the end of a pod with a
// grace period, so that pod stays while its Node is not Ready.
func (p *pod) isGone(c cluster) bool {
	n, _ := c.node(p.Spec.Node)
	switch {
	case p.Lab.NodeUID != "" && p.Lab.NodeUID != n.Meta.UID:
		return true
	case !p.isTerminating():
		return false
	case *p.Meta.Grace == 0:
		return true
	}
	rebooted := p.Lab.BootID != n.Status.Info.BootID
	return n.isReady() && (rebooted || !c.now.Before(p.Lab.Ends))
}

// mountAll returns volumeMounts with each of the volumes.
func mountAll(volumes []json.RawMessage) json.RawMessage {
	if len(volumes) == 0 {
		return nil
	}

	mounts := make([]struct {
		Name string `json:"name"`
	}, len(volumes))
	for i, v := range volumes {
		_ = json.Unmarshal(v, &mounts[i]) // a volume without a name is not mounted
	}
	text, _ := json.Marshal(mounts) // strings always encode
	return text
}
