package k3s

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"
)

type list[T any] struct {
	APIVersion string            `json:"apiVersion"`
	Kind       string            `json:"kind"`
	Meta       map[string]string `json:"metadata"`
	Items      []T               `json:"items"`
}

func listOf[T any](kind string, items []T, rev int64) list[T] {
	return list[T]{"v1", kind, map[string]string{"resourceVersion": version(rev)}, items}
}

// objects are the resources of the Kubernetes API that exist here.
func (s *server) objects(mux *http.ServeMux) {
	mux.HandleFunc("GET /api/v1/nodes", s.authorized(s.listNodes))
	mux.HandleFunc("POST /api/v1/nodes", s.authorized(s.createNode))
	mux.HandleFunc("GET /api/v1/nodes/{name}", s.authorized(s.getNode))
	mux.HandleFunc("PATCH /api/v1/nodes/{name}", s.authorized(s.patchNode))
	mux.HandleFunc("DELETE /api/v1/nodes/{name}", s.authorized(s.deleteNode))

	mux.HandleFunc("GET /api/v1/secrets", s.authorized(s.listSecrets))
	mux.HandleFunc("GET /api/v1/namespaces/{ns}/secrets", s.authorized(s.listSecrets))
	mux.HandleFunc("GET /api/v1/namespaces/{ns}/secrets/{name}", s.authorized(s.getSecret))
	mux.HandleFunc("DELETE /api/v1/namespaces/{ns}/secrets/{name}", s.authorized(s.deleteSecret))
	mux.HandleFunc("PUT /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}", s.authorized(s.renewLease))
	mux.HandleFunc("GET /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}", s.authorized(s.getLease))

	s.discovery(mux)
	s.volumes(mux)
	s.deployed(mux)
	s.configMaps(mux)
	s.workloadRoutes(mux)

	empty := func(kind string) http.HandlerFunc {
		return s.authorized(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case !permitted(w, r, ""):
			case asTable(r):
				reply(w, table())
			default:
				reply(w, listOf(kind, []any{}, 1))
			}
		})
	}
	mux.HandleFunc("GET "+pathIn("{ns}", "customresourcedefinitions"), empty("List"))
	mux.HandleFunc("GET /api/v1/events", empty("EventList"))
	mux.HandleFunc("GET /api/v1/namespaces/{ns}/events", empty("EventList"))
}

func (s *server) grace() time.Duration { return ms(s.o.Settings().NodeGraceMs) }

func (s *server) listNodes(w http.ResponseWriter, r *http.Request) {
	// The node authorizer lets a kubelet list its own Node, and only when it asks
	// for no other.
	only, byName := strings.CutPrefix(r.URL.Query().Get("fieldSelector"), "metadata.name=")
	if !byName {
		only = ""
	}
	if !permitted(w, r, only) {
		return
	}

	if watch, _ := strconv.ParseBool(r.URL.Query().Get("watch")); watch {
		s.watchNodes(w, r, only)
		return
	}

	nodes, rev, err := s.selectedNodes(r, only)
	switch {
	case err != nil:
		failed(w, "nodes", "", err)
	case asTable(r):
		reply(w, table(nodes...))
	default:
		reply(w, listOf("NodeList", nodes, rev))
	}
}

// selectedNodes are the Nodes with the request's labels; with a name, only that one.
func (s *server) selectedNodes(r *http.Request, only string) ([]node, int64, error) {
	nodes, rev, err := s.allNodes(r.Context())
	out := []node{}
	for _, n := range nodes {
		if selected(n.Meta.Labels, r.URL.Query().Get("labelSelector")) && (only == "" || n.Meta.Name == only) {
			out = append(out, n)
		}
	}
	return out, rev, err
}

// allNodes returns the Nodes with their conditions.
func (s *server) allNodes(ctx context.Context) ([]node, int64, error) {
	nodes, rev, err := s.store().nodes(ctx)
	if err != nil {
		return nil, 0, err
	}
	leases, err := s.settledLeases(ctx)
	if err != nil {
		return nil, 0, err
	}
	cni := s.hasCNI(ctx)
	for i, n := range nodes {
		nodes[i] = withReady(n, leases[n.Meta.Name], s.judgedAt(leases), s.grace(), cni)
	}
	return nodes, rev, nil
}

// selected answers a label selector of "key", "key=value", "key!=value" and
// "!key" parts.
func selected(labels map[string]string, selector string) bool {
	if selector == "" {
		return true
	}

	for part := range strings.SplitSeq(selector, ",") {
		k, want, eq := strings.Cut(strings.Replace(part, "==", "=", 1), "=")
		k, not := strings.CutSuffix(k, "!")
		if absent, ok := strings.CutPrefix(k, "!"); ok {
			if _, there := labels[absent]; there {
				return false
			}
			continue
		}

		got, there := labels[k]
		matches := there
		if eq {
			matches = (there && got == want) != not
		}
		if !matches {
			return false
		}
	}
	return true
}

func (s *server) oneNode(ctx context.Context, name string) (node, error) {
	n, err := s.store().node(ctx, name)
	if err != nil {
		return n, err
	}
	leases, err := s.settledLeases(ctx)
	if err != nil {
		return n, err
	}
	return withReady(n, leases[name], s.judgedAt(leases), s.grace(), s.hasCNI(ctx)), nil
}

func (s *server) getNode(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	if !permitted(w, r, name) {
		return
	}
	n, err := s.oneNode(r.Context(), name)
	if err != nil {
		failed(w, "nodes", name, err)
		return
	}
	if asTable(r) {
		reply(w, table(n))
		return
	}
	reply(w, n)
}

func (s *server) createNode(w http.ResponseWriter, r *http.Request) {
	var n node
	if err := json.NewDecoder(r.Body).Decode(&n); err != nil {
		refuse(w, http.StatusBadRequest, "BadRequest", err.Error())
		return
	}
	if !permitted(w, r, n.Meta.Name) {
		return
	}

	n.Meta.Version = ""
	n, err := s.store().putNode(r.Context(), n)
	if err != nil {
		failed(w, "nodes", n.Meta.Name, err)
		return
	}
	w.WriteHeader(http.StatusCreated)
	reply(w, n)
}

// patchNode is a JSON merge patch.
func (s *server) patchNode(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	if !permitted(w, r, name) {
		return
	}
	var patch map[string]any
	if err := json.NewDecoder(r.Body).Decode(&patch); err != nil {
		refuse(w, http.StatusBadRequest, "BadRequest", err.Error())
		return
	}

	n, err := s.store().changeNode(r.Context(), name, func(n *node) error {
		before := n.Meta
		b, err := json.Marshal(n)
		if err != nil {
			return err
		}
		var doc map[string]any
		if err := json.Unmarshal(b, &doc); err != nil {
			return err
		}

		merge(doc, patch)
		if b, err = json.Marshal(doc); err != nil {
			return err
		}
		var out node
		if err := json.Unmarshal(b, &out); err != nil {
			return err
		}
		out.manageCordon(n.Spec.Unschedulable, cmp.Or(r.URL.Query().Get("fieldManager"), "kubectl"))

		*n = out
		n.Meta.Name = name
		n.Meta.Version = before.Version
		n.Meta.UID = before.UID
		n.Meta.Created = before.Created
		n.Meta.Deleted = before.Deleted
		return nil
	})
	if err != nil {
		failed(w, "nodes", name, err)
		return
	}
	reply(w, n)
}

// merge is RFC 7396.
func merge(doc, patch map[string]any) {
	for k, v := range patch {
		p, isMap := v.(map[string]any)
		switch {
		case v == nil:
			delete(doc, k)
		case isMap:
			d, ok := doc[k].(map[string]any)
			if !ok {
				d = map[string]any{}
			}
			merge(d, p)
			doc[k] = d
		default:
			doc[k] = v
		}
	}
}

// deleteNode marks a node; the controllers do the rest and take it away.
func (s *server) deleteNode(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	if !permitted(w, r, "") {
		return
	}

	n, err := s.store().changeNode(r.Context(), name, func(n *node) error {
		if n.Meta.Deleted == nil {
			now := time.Now().UTC().Truncate(time.Second)
			zero := 0
			n.Meta.Deleted = &now
			n.Meta.Grace = &zero
		}
		return nil
	})
	if err != nil {
		failed(w, "nodes", name, err)
		return
	}
	reply(w, n)
}

func (s *server) listSecrets(w http.ResponseWriter, r *http.Request) {
	if !permitted(w, r, "") {
		return
	}
	list, rev, err := s.store().secrets(r.Context(), r.PathValue("ns"))
	if err != nil {
		failed(w, "secrets", "", err)
		return
	}
	reply(w, listOf("SecretList", list, rev))
}

func (s *server) getSecret(w http.ResponseWriter, r *http.Request) {
	if !permitted(w, r, "") {
		return
	}
	o, err := s.store().secret(r.Context(), r.PathValue("ns"), r.PathValue("name"))
	if err != nil {
		failed(w, "secrets", r.PathValue("name"), err)
		return
	}
	reply(w, o)
}

func (s *server) deleteSecret(w http.ResponseWriter, r *http.Request) {
	if !permitted(w, r, "") {
		return
	}
	if err := s.store().dropSecret(r.Context(), r.PathValue("ns"), r.PathValue("name")); err != nil {
		failed(w, "secrets", r.PathValue("name"), err)
		return
	}
	reply(w, status{"v1", "Status", "Success", "", "", http.StatusOK})
}

func (s *server) renewLease(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	if !permitted(w, r, name) {
		return
	}
	if err := s.store().renew(r.Context(), name, s.grace()); err != nil {
		failed(w, "leases", name, err)
		return
	}
	if name == s.name {
		s.outage.note(time.Now(), s.lateBeat())
	}
	reply(w, map[string]string{"kind": "Lease"})
}
