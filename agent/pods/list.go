package pods

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/sh"
)

var (
	//go:embed list.sh
	listScript string
	//go:embed main-processes.sh
	mainProcessesSh string
)

const (
	// tasksDir has a folder for each container that runs, also while containerd does not.
	tasksDir       = "/run/k3s/containerd/io.containerd.runtime.v2.task/k8s.io"
	prioritiesPath = "/run/hl-pods.json"
)

var (
	savePrioritiesScript = fmt.Sprintf("[ -d %s ] || exit 0\numask 077\n{\n%s} >%s.new && mv -f %[3]s.new %[3]s\n", tasksDir, k3s.OwnPodsScript, prioritiesPath)
	mainProcessesScript  = sh.WithArgs(mainProcessesSh, tasksDir)
)

var errNoRuntime = errors.New("containerd cannot stop the pods")

// listMode says what listPods does if containerd does not answer.
type listMode string

const (
	ifUp        listMode = "ask"
	startIfDown listMode = "start"
)

// noRuntimeExit is the exit code of list.sh if containers run, and containerd does not answer.
const noRuntimeExit = 3

// container is an entry of crictl ps. The kubelet copies all that is needed to stop a container into its annotations.
type container struct {
	ID       string
	Sandbox  string `json:"podSandboxId"`
	Metadata struct{ Name string }
	Labels   struct {
		Pod       string `json:"io.kubernetes.pod.name"`
		Namespace string `json:"io.kubernetes.pod.namespace"`
		UID       string `json:"io.kubernetes.pod.uid"`
	}
	Annotations struct {
		GraceSeconds int64  `json:"io.kubernetes.pod.terminationGracePeriod,string"`
		PreStop      string `json:"io.kubernetes.container.preStopHandler"`
		Ports        string `json:"io.kubernetes.container.ports"`
	}
}

// savedPod is a pod as the API has listed it.
type savedPod struct {
	Metadata struct{ UID string }
	Spec     struct {
		Priority       int
		InitContainers []struct{ Name string }
	}
}

// listPods returns the pods that have a running container. The result is nil only if containerd was not needed for that.
func (m Node) listPods(ctx context.Context, mode listMode) ([]*pod, error) {
	listed, err := m.Shell.Run(ctx, guest.LocalPath+sh.WithArgs(listScript, tasksDir, string(mode), k3s.RuntimeUnit), nil)
	switch {
	case err != nil:
		return nil, err
	case listed.Exit == noRuntimeExit:
		return nil, fmt.Errorf("%w: %s", errNoRuntime, guest.Tail(listed.Stderr, 1))
	case listed.Exit != 0:
		return nil, listed.Check("list the containers")
	case len(listed.Stdout) == 0:
		return nil, nil
	}
	var running struct{ Containers []container }
	if err := json.Unmarshal(listed.Stdout, &running); err != nil {
		return nil, fmt.Errorf("%w: list the containers: %w", errNoRuntime, err)
	}

	note, err := m.Shell.Run(ctx, "cat "+prioritiesPath, nil)
	if err != nil {
		return nil, err
	}
	noted, _, _ := k3s.ParsePage[savedPod](note.Stdout) // the priorities may not have been saved
	// The pattern ends above the mounts, which may hang.
	volumes, err := m.Shell.Run(ctx, "echo /var/lib/kubelet/pods/*/volume*/*", nil)
	if err != nil {
		return nil, err
	}
	return podsOf(running.Containers, noted, string(volumes.Stdout)), nil
}

// claimFolder matches the kubelet's folder for those volumes of a pod that outlive it.
var claimFolder = regexp.MustCompile(`/pods/([^/ ]+)/volume(?:s|Devices)/kubernetes\.io~(?:csi|nfs|iscsi|fc|local-volume)\b`)

func podsOf(running []container, noted []savedPod, volumeFolders string) []*pod {
	hasClaim := map[string]bool{}
	for _, match := range claimFolder.FindAllStringSubmatch(volumeFolders, -1) {
		hasClaim[match[1]] = true
	}
	notes := map[string]savedPod{}
	for _, n := range noted {
		notes[n.Metadata.UID] = n
	}

	pods := []*pod{}
	byUID := map[string]*pod{}
	for _, c := range running {
		uid := c.Labels.UID
		if byUID[uid] == nil {
			byUID[uid] = podOf(c, hasClaim[uid])
			pods = append(pods, byUID[uid])
		}

		p := byUID[uid]
		note, known := notes[uid]
		if known {
			p.group = groupByPriority(note.Spec.Priority)
		}
		if slices.Contains(note.Spec.InitContainers, c.Metadata) {
			p.sidecars = append(p.sidecars, c)
		} else {
			p.containers = append(p.containers, c)
		}
	}
	return pods
}

func podOf(c container, hasClaim bool) *pod {
	seconds := min(c.Annotations.GraceSeconds, int64(k3s.MaxGracePeriod/time.Second))
	return &pod{
		uid:      c.Labels.UID,
		sandbox:  c.Sandbox,
		name:     c.Labels.Namespace + "/" + c.Labels.Pod,
		group:    groupByVolumes(c.Labels.Namespace, hasClaim),
		hasClaim: hasClaim,
		grace:    time.Duration(seconds) * time.Second,
	}
}

// releaseRuntime stops the containerd that listPods may have started. If that fails, the next start or removal of k3s stops it.
func (m Node) releaseRuntime(ctx context.Context) {
	_, _ = m.Shell.Run(ctx, "timeout -k 1 20 systemctl stop "+k3s.RuntimeUnit, nil)
}
