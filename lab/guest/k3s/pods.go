package k3s

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/google/uuid"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const podsKey = "/registry/pods/"

// pod is a Pod. Nothing runs in it: it is ready as soon as it is created on a Node that is Ready.
type pod struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Meta       meta   `json:"metadata"`
	Spec       struct {
		Node string `json:"nodeName"`
	} `json:"spec"`
	Status struct {
		Phase      string      `json:"phase"`
		Address    string      `json:"podIP,omitempty"`
		Conditions []condition `json:"conditions,omitempty"`
	} `json:"status"`
}

// start gives the pod the status that follows from its Node. host is the last number of its address.
func (p *pod) start(nodes []node, host int) {
	p.Status.Phase = "Pending"
	if i := slices.IndexFunc(nodes, func(n node) bool { return n.Meta.Name == p.Spec.Node && n.ready() }); i >= 0 {
		p.Status.Phase, p.Status.Address = "Running", fmt.Sprintf("10.42.%d.%d", i, host)
		p.Status.Conditions = []condition{{Type: "Ready", Status: "True"}}
	}
}

func (n node) ready() bool {
	return slices.ContainsFunc(n.Status.Conditions, func(c condition) bool { return c.Type == "Ready" && c.Status == "True" })
}

// pods lets pods be created, listed and deleted in one namespace. It also has what k3s ships: a pod of CoreDNS, and the
// settings of local-storage.
func (s *server) pods(mux *http.ServeMux) {
	mux.HandleFunc("GET /api/v1/namespaces/{ns}/pods", s.authorized(s.listNamespacePods))
	mux.HandleFunc("POST /api/v1/namespaces/{ns}/pods", s.authorized(s.createPod))
	mux.HandleFunc("DELETE /api/v1/namespaces/{ns}/pods/{name}", s.authorized(s.deletePod))
	mux.HandleFunc("GET /api/v1/namespaces/kube-system/configmaps/local-path-config", s.authorized(s.localPathConfig))
}

func (s *server) disabled(addon string) bool { return slices.Contains(s.cfg.list("disable"), addon) }

func (s *server) localPathConfig(w http.ResponseWriter, r *http.Request) {
	const helper = "apiVersion: v1\nkind: Pod\nspec:\n  containers:\n  - name: helper-pod\n    image: \"rancher/mirrored-library-busybox:1.37.0\"\n"
	switch {
	case !may(w, r, ""):
	case s.disabled("local-storage"):
		failed(w, "configmaps", "local-path-config", errMissing)
	default:
		reply(w, map[string]any{
			"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta{Name: "local-path-config", Namespace: "kube-system"},
			"data": map[string]string{"helperPod.yaml": helper},
		})
	}
}

// podsIn returns the pods of a namespace. CoreDNS is on the first Node that is Ready.
func (s *server) podsIn(ctx context.Context, namespace string) ([]pod, error) {
	got, err := s.client.Get(ctx, podsKey+namespace+"/", clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	pods := []pod{}
	for _, kv := range got.Kvs {
		p, err := decode[pod](kv.Value)
		if err != nil {
			return nil, err
		}
		pods = append(pods, p)
	}
	if namespace != "kube-system" || s.disabled("coredns") {
		return pods, nil
	}
	nodes, _, err := s.allNodes(ctx)
	dns := pod{APIVersion: "v1", Kind: "Pod", Meta: meta{Name: "coredns", Namespace: namespace, Labels: map[string]string{"k8s-app": "kube-dns"}}}
	if i := slices.IndexFunc(nodes, node.ready); i >= 0 {
		dns.Spec.Node = nodes[i].Meta.Name
	}
	dns.start(nodes, 2)
	return append(pods, dns), err
}

func (s *server) listNamespacePods(w http.ResponseWriter, r *http.Request) {
	if !may(w, r, "") {
		return
	}
	pods, err := s.podsIn(r.Context(), r.PathValue("ns"))
	pods = slices.DeleteFunc(pods, func(p pod) bool { return !selected(p.Meta.Labels, r.URL.Query().Get("labelSelector")) })
	switch {
	case err != nil:
		failed(w, "pods", "", err)
	case asTable(r) && len(pods) == 0:
		reply(w, table())
	default:
		reply(w, listOf("PodList", pods, 1))
	}
}

func (s *server) createPod(w http.ResponseWriter, r *http.Request) {
	if !may(w, r, "") {
		return
	}
	var p pod
	if err := json.NewDecoder(r.Body).Decode(&p); err != nil || p.Meta.Name == "" {
		refuse(w, http.StatusBadRequest, "BadRequest", "a Pod has a name")
		return
	}
	p.Meta.Namespace, p.Meta.UID, p.Meta.Created = r.PathValue("ns"), uuid.NewString(), time.Now().UTC().Truncate(time.Second)
	if err := s.storePod(r.Context(), &p); err != nil {
		failed(w, "pods", p.Meta.Name, err)
		return
	}
	w.WriteHeader(http.StatusCreated)
	reply(w, p)
}

func (s *server) storePod(ctx context.Context, p *pod) error {
	nodes, _, err := s.allNodes(ctx)
	if err != nil {
		return err
	}
	p.start(nodes, 3)
	b, err := json.Marshal(p)
	if err != nil {
		return err
	}
	key := podsKey + p.Meta.Namespace + "/" + p.Meta.Name
	put, err := s.client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).Then(clientv3.OpPut(key, string(b))).Commit()
	if err == nil && !put.Succeeded {
		return errExists
	}
	return err
}

func (s *server) deletePod(w http.ResponseWriter, r *http.Request) {
	if !may(w, r, "") {
		return
	}
	gone, err := s.client.Delete(r.Context(), podsKey+r.PathValue("ns")+"/"+r.PathValue("name"))
	if err == nil && gone.Deleted == 0 {
		err = errMissing
	}
	if err != nil {
		failed(w, "pods", r.PathValue("name"), err)
		return
	}
	reply(w, status{"v1", "Status", "Success", "", "", http.StatusOK})
}
