package k3s

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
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
	return list[T]{"v1", kind, map[string]string{"resourceVersion": formatRevision(rev)}, items}
}

// registerObjectRoutes registers the routes for the resources of the Kubernetes API that exist here.
func (s *server) registerObjectRoutes(mux *http.ServeMux) {
	mux.HandleFunc("GET /api/v1/nodes", s.requireClientCert(s.listNodes))
	mux.HandleFunc("POST /api/v1/nodes", s.requireClientCert(s.createNode))
	mux.HandleFunc("GET /api/v1/nodes/{name}", s.forNode("nodes", s.getNode))
	mux.HandleFunc("PATCH /api/v1/nodes/{name}", s.forNode("nodes", s.patchNode))
	mux.HandleFunc("DELETE /api/v1/nodes/{name}", s.forAdmins("nodes", s.deleteNode))

	mux.HandleFunc("GET /api/v1/secrets", s.forAdmins("secrets", s.listSecrets))
	mux.HandleFunc("GET /api/v1/namespaces/{ns}/secrets", s.forAdmins("secrets", s.listSecrets))
	mux.HandleFunc("POST /api/v1/namespaces/{ns}/secrets", s.forAdmins("secrets", s.createSecret))
	mux.HandleFunc("GET /api/v1/namespaces/{ns}/secrets/{name}", s.forAdmins("secrets", s.getSecret))
	mux.HandleFunc("DELETE /api/v1/namespaces/{ns}/secrets/{name}", s.forAdmins("secrets", s.deleteSecret))
	mux.HandleFunc("PUT /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}", s.forNode("leases", s.renewLease))
	mux.HandleFunc("GET /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}", s.forNode("leases.coordination.k8s.io", s.getLease))

	s.registerDiscoveryRoutes(mux)
	s.registerVolumeRoutes(mux)
	s.registerDeployedRoutes(mux)
	s.registerConfigMapRoutes(mux)
	s.registerWorkloadRoutes(mux)

	empty := func(kind string) http.HandlerFunc {
		return s.requireClientCert(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case !requireAdminOrNode(w, r, ""):
			case asTable(r):
				replyJSON(w, nodesAsTable())
			default:
				replyJSON(w, listOf(kind, []any{}, 1))
			}
		})
	}
	mux.HandleFunc("GET "+pathIn("{ns}", "customresourcedefinitions"), empty("List"))
	mux.HandleFunc("GET /api/v1/events", empty("EventList"))
	mux.HandleFunc("GET /api/v1/namespaces/{ns}/events", empty("EventList"))
}

func (s *server) nodeGracePeriod() time.Duration { return ms(s.o.Settings().NodeGraceMs) }

func (s *server) listNodes(w http.ResponseWriter, r *http.Request) {
	// The node authorizer lets a kubelet list its own Node, and only when it asks
	// for no other.
	only, byName := strings.CutPrefix(r.URL.Query().Get("fieldSelector"), "metadata.name=")
	if !byName {
		only = ""
	}
	if !requireAdminOrNode(w, r, only) {
		return
	}

	if watch, _ := strconv.ParseBool(r.URL.Query().Get("watch")); watch {
		s.watchNodes(w, r, only)
		return
	}

	nodes, rev, err := s.selectedNodes(r, only)
	switch {
	case err != nil:
		writeStoreError(w, "nodes", "", err)
	case asTable(r):
		replyJSON(w, nodesAsTable(nodes...))
	default:
		replyJSON(w, listOf("NodeList", nodes, rev))
	}
}

// selectedNodes returns the Nodes that match the request's labels, and the name only if that is set.
func (s *server) selectedNodes(r *http.Request, only string) ([]node, int64, error) {
	nodes, rev, err := s.allNodes(r.Context())
	out := []node{}
	for _, n := range nodes {
		if matchesSelector(n.Meta.Labels, r.URL.Query().Get("labelSelector")) && (only == "" || n.Meta.Name == only) {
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
		nodes[i] = withReady(n, leases[n.Meta.Name], s.leaseCheckTime(leases), s.nodeGracePeriod(), cni)
	}
	return nodes, rev, nil
}

// matchesSelector answers a label selector of "key", "key=value", "key!=value" and
// "!key" parts.
func matchesSelector(labels map[string]string, selector string) bool {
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
	return withReady(n, leases[name], s.leaseCheckTime(leases), s.nodeGracePeriod(), s.hasCNI(ctx)), nil
}

func (s *server) getNode(r *http.Request) (any, error) {
	name := r.PathValue("name")
	n, err := s.oneNode(r.Context(), name)
	if err != nil {
		return nil, err
	}
	if asTable(r) {
		return nodesAsTable(n), nil
	}
	return n, nil
}

func (s *server) createNode(w http.ResponseWriter, r *http.Request) {
	var n node
	if err := json.NewDecoder(r.Body).Decode(&n); err != nil {
		writeAPIError(w, http.StatusBadRequest, "BadRequest", err.Error())
		return
	}
	if !requireAdminOrNode(w, r, n.Meta.Name) {
		return
	}

	n.Meta.Version = ""
	n, err := s.store().putNode(r.Context(), n)
	if err != nil {
		writeStoreError(w, "nodes", n.Meta.Name, err)
		return
	}
	w.WriteHeader(http.StatusCreated)
	replyJSON(w, n)
}

// patchNode applies a JSON merge patch.
func (s *server) patchNode(r *http.Request) (any, error) {
	name := r.PathValue("name")
	var patch map[string]any
	if err := json.NewDecoder(r.Body).Decode(&patch); err != nil {
		return nil, badRequest(err.Error())
	}

	return s.store().changeNode(r.Context(), name, func(n *node) error {
		before := n.Meta
		b, err := json.Marshal(n)
		if err != nil {
			return err
		}
		var doc map[string]any
		if err := json.Unmarshal(b, &doc); err != nil {
			return err
		}

		applyMergePatch(doc, patch)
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
}

// applyMergePatch applies a JSON merge patch (RFC 7396).
func applyMergePatch(doc, patch map[string]any) {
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
			applyMergePatch(d, p)
			doc[k] = d
		default:
			doc[k] = v
		}
	}
}

// deleteNode marks a Node for deletion. The controllers then remove it.
func (s *server) deleteNode(r *http.Request) (any, error) {
	name := r.PathValue("name")
	return s.store().changeNode(r.Context(), name, func(n *node) error {
		if n.Meta.Deleted == nil {
			n.Meta.Deleted = new(time.Now().UTC().Truncate(time.Second))
			n.Meta.Grace = new(0)
		}
		return nil
	})
}

func (s *server) listSecrets(r *http.Request) (any, error) {
	prefix := secretsKey
	if namespace := r.PathValue("ns"); namespace != "" {
		prefix += namespace + "/"
	}

	secrets, rev, err := listObjects[secretObject](r.Context(), s.client, prefix)
	secrets = slices.DeleteFunc(secrets, func(o secretObject) bool { return !matchesSelector(o.Meta.Labels, r.URL.Query().Get("labelSelector")) })
	slices.SortFunc(secrets, func(a, b secretObject) int { return strings.Compare(a.Meta.Name, b.Meta.Name) })
	return listOf("SecretList", secrets, rev), err
}

func (s *server) getSecret(r *http.Request) (any, error) {
	return getObject[secretObject](r.Context(), s.client, secretsKey+requestKey(r))
}

func (s *server) deleteSecret(r *http.Request) (any, error) {
	if err := s.store().dropSecret(r.Context(), r.PathValue("ns"), r.PathValue("name")); err != nil {
		return nil, err
	}
	return status{"v1", "Status", "Success", "", "", http.StatusOK}, nil
}

func (s *server) renewLease(r *http.Request) (any, error) {
	name := r.PathValue("name")
	if err := s.store().renewLease(r.Context(), name, s.nodeGracePeriod()); err != nil {
		return nil, err
	}
	if name == s.name {
		s.outage.recordHeartbeat(time.Now(), s.lateBeat())
	}
	return map[string]string{"kind": "Lease"}, nil
}
