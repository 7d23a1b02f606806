package k3s

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/lab/guest/shell"
)

// Each pod has one container, which is a file in tasksDir. Like a real container, it outlives k3s. endedLog records how each
// container was stopped, unless the API stopped it.
const (
	tasksDir = "/run/k3s/containerd/io.containerd.runtime.v2.task/k8s.io"
	endedLog = "/var/log/ended-containers"
)

// task is an entry of crictl ps.
type task struct {
	ID          string            `json:"id"`
	Metadata    map[string]string `json:"metadata"`
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
}

func taskOf(p *pod) task {
	grace := defaultGraceSeconds
	return task{
		ID:          p.Meta.Namespace + "_" + p.Meta.Name,
		Metadata:    map[string]string{"name": "main"},
		Labels:      map[string]string{"io.kubernetes.pod.name": p.Meta.Name, "io.kubernetes.pod.namespace": p.Meta.Namespace, "io.kubernetes.pod.uid": p.Meta.UID},
		Annotations: map[string]string{"io.kubernetes.pod.terminationGracePeriod": strconv.Itoa(*cmp.Or(p.Spec.GraceSeconds, &grace))},
	}
}

// nodeTasks are the containers that a Node should run.
type nodeTasks struct {
	Revision int64
	Tasks    []task
}

// podsOfNode stands for the kubelet's watch. It decodes the workloads only if they have changed.
func (s *server) podsOfNode(w http.ResponseWriter, r *http.Request) {
	key, err := s.store().c.Get(r.Context(), workloadsKey, clientv3.WithKeysOnly())
	if err != nil || len(key.Kvs) == 0 || fmt.Sprint(key.Kvs[0].ModRevision) == r.URL.Query().Get("since") {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	stored, err := s.store().workloads(r.Context())
	if err != nil {
		w.WriteHeader(http.StatusNotModified)
		return
	}

	wanted := nodeTasks{Revision: stored.modified}
	for _, p := range stored.Pods {
		if p.Spec.Node == r.PathValue("name") && !p.isFinished() && !p.isTerminating() {
			wanted.Tasks = append(wanted.Tasks, taskOf(p))
		}
	}
	replyJSON(w, wanted)
}

// syncContainers starts and stops containers to match the API. After a failure, the next call tries again.
func (k *kubelet) syncContainers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, failoverTimeout)
	defer cancel()
	body, code, _ := k.call(ctx, http.MethodGet, fmt.Sprintf("/lab/nodes/%s/pods?since=%d", k.name, k.synced), nil)
	wanted, err := decode[nodeTasks](body)
	if code != http.StatusOK || err != nil {
		return
	}

	running, _ := k.v.ReadDir(tasksDir)
	for _, file := range running {
		if !slices.ContainsFunc(wanted.Tasks, func(t task) bool { return t.ID == file.Name() }) {
			_ = k.v.Remove(tasksDir + "/" + file.Name())
		}
	}

	for _, t := range wanted.Tasks {
		text, err := json.Marshal(t)
		if err != nil || k.v.Put(tasksDir+"/"+t.ID, text, 0o600) != nil {
			return
		}
	}
	k.synced = wanted.Revision
}

// crictl knows "ps -o json" and "stop --timeout SECONDS ID". It answers without k3s too.
func crictl(ctx context.Context, c *shell.Call, args []string) int {
	if len(args) > 2 && args[0] == "--timeout" {
		args = args[2:]
	}

	switch {
	case slices.Equal(args, []string{"ps", "-o", "json"}):
		containers := []json.RawMessage{}
		files, _ := c.FS().ReadDir(tasksDir)
		for _, file := range files {
			if text, _ := c.FS().ReadFile(tasksDir + "/" + file.Name()); json.Valid(text) {
				containers = append(containers, text)
			}
		}
		_ = json.NewEncoder(c.Stdout).Encode(map[string][]json.RawMessage{"containers": containers})
		return 0
	case len(args) == 4 && args[0] == "stop" && args[1] == "--timeout":
		const stop = `rm "` + tasksDir + `/$1" && echo "stopped $1" >>` + endedLog
		return c.Shell().Exec(ctx, c.Proc, []string{"sh", "-c", stop, "sh", args[3]})
	}
	return c.Refuse("these arguments")
}
