package k3s

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/google/uuid"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const budgetsKey = "/registry/poddisruptionbudgets/"

// budget is a PodDisruptionBudget. No pods run here: each stands for one pod, NAME-0, on every Node, and does
// not let it go.
type budget struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Meta       meta   `json:"metadata"`
	Spec       struct {
		Selector struct {
			Labels map[string]string `json:"matchLabels"`
		} `json:"selector"`
	} `json:"spec"`
	Status struct {
		Allowed int `json:"disruptionsAllowed"`
	} `json:"status"`
}

func (s *server) budgets(mux *http.ServeMux) {
	mux.HandleFunc("GET /apis/policy/v1/poddisruptionbudgets", s.authorized(s.listBudgets))
	mux.HandleFunc("POST /apis/policy/v1/poddisruptionbudgets", s.authorized(s.createBudget))
	mux.HandleFunc("DELETE /apis/policy/v1/namespaces/{ns}/poddisruptionbudgets/{name}", s.authorized(s.deleteBudget))
	mux.HandleFunc("POST /api/v1/namespaces/{ns}/pods/{name}/eviction", s.authorized(func(w http.ResponseWriter, r *http.Request) {
		if may(w, r, "") {
			refuse(w, http.StatusTooManyRequests, "TooManyRequests", "Cannot evict pod as it would violate the pod's disruption budget.")
		}
	}))
}

func (s *server) listBudgets(w http.ResponseWriter, r *http.Request) {
	if !may(w, r, "") {
		return
	}
	got, err := s.client.Get(r.Context(), budgetsKey, clientv3.WithPrefix())
	if err != nil {
		failed(w, "poddisruptionbudgets", "", err)
		return
	}
	out := []json.RawMessage{}
	for _, kv := range got.Kvs {
		out = append(out, kv.Value)
	}
	reply(w, listOf("PodDisruptionBudgetList", out, got.Header.Revision))
}

// listPods lists the pods that the budgets stand for.
func (s *server) listPods(w http.ResponseWriter, r *http.Request) {
	if !may(w, r, "") {
		return
	}
	got, err := s.client.Get(r.Context(), budgetsKey, clientv3.WithPrefix())
	if err != nil {
		failed(w, "pods", "", err)
		return
	}
	pods := []namespaceObject{}
	for _, kv := range got.Kvs {
		b, err := decode[budget](kv.Value)
		if err != nil {
			failed(w, "pods", "", err)
			return
		}
		b.Meta.Name, b.Meta.Labels = b.Meta.Name+"-0", b.Spec.Selector.Labels
		pods = append(pods, namespaceObject{APIVersion: "v1", Kind: "Pod", Meta: b.Meta})
	}
	if asTable(r) && len(pods) == 0 {
		reply(w, table())
		return
	}
	reply(w, listOf("PodList", pods, got.Header.Revision))
}

func (s *server) createBudget(w http.ResponseWriter, r *http.Request) {
	if !may(w, r, "") {
		return
	}
	var b budget
	if err := json.NewDecoder(r.Body).Decode(&b); err != nil || b.Meta.Name == "" {
		refuse(w, http.StatusBadRequest, "BadRequest", "a PodDisruptionBudget has a name")
		return
	}
	if b.Meta.Namespace == "" {
		b.Meta.Namespace = "default"
	}
	if b.Spec.Selector.Labels == nil {
		b.Spec.Selector.Labels = map[string]string{"app": b.Meta.Name}
	}
	b.Meta.UID, b.Meta.Created = uuid.NewString(), time.Now().UTC().Truncate(time.Second)
	text, err := json.Marshal(b)
	if err == nil {
		_, err = s.client.Put(r.Context(), budgetsKey+b.Meta.Namespace+"/"+b.Meta.Name, string(text))
	}
	if err != nil {
		failed(w, "poddisruptionbudgets", b.Meta.Name, err)
		return
	}
	w.WriteHeader(http.StatusCreated)
	reply(w, b)
}

func (s *server) deleteBudget(w http.ResponseWriter, r *http.Request) {
	if !may(w, r, "") {
		return
	}
	gone, err := s.client.Delete(r.Context(), budgetsKey+r.PathValue("ns")+"/"+r.PathValue("name"))
	if err == nil && gone.Deleted == 0 {
		err = errMissing
	}
	if err != nil {
		failed(w, "poddisruptionbudgets.policy", r.PathValue("name"), err)
		return
	}
	reply(w, status{"v1", "Status", "Success", "", "", http.StatusOK})
}

// evict is what kubectl drain does after it has cordoned the Node. It tries once, and not until its timeout.
func (k *kube) evict(ctx context.Context, node string) error {
	text, err := k.call(ctx, http.MethodGet, "/apis/policy/v1/poddisruptionbudgets", nil)
	if err != nil {
		return err
	}
	all, err := decode[list[budget]](text)
	if err != nil {
		return err
	}
	for _, b := range all.Items {
		ns, pod := b.Meta.Namespace, b.Meta.Name+"-0"
		k.c.Printf("evicting pod %s/%s\n", ns, pod)
		if _, err := k.call(ctx, http.MethodPost, "/api/v1/namespaces/"+ns+"/pods/"+pod+"/eviction", map[string]string{"kind": "Eviction"}); err != nil {
			var api *apiError
			if !errors.As(err, &api) || api.Code != http.StatusTooManyRequests {
				return err
			}
			fmt.Fprintf(k.c.Stderr, "error when evicting pods/%q -n %q (will retry after 5s): %s\n", pod, ns, api.Message)
		}
	}
	if len(all.Items) > 0 {
		return fmt.Errorf("unable to drain node %q due to error: global timeout reached: %s, continuing command", node, k.timeout)
	}
	k.c.Printf("node/%s drained\n", node)
	return nil
}
