package k3s

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// workloadAPI serves one resource of the workloads.
type workloadAPI[T apiObject] struct {
	*server
	resource, kind string
	all            func(*workloads) []T
	// add and remove are nil for a resource that can only be read.
	add    func(*workloads, T, time.Time)
	remove func(*workloads, T, time.Time)
}

func (s *server) registerWorkloadRoutes(mux *http.ServeMux) {
	workloadAPI[*pod]{
		server: s, resource: "pods", kind: "Pod",
		all:    func(w *workloads) []*pod { return w.Pods },
		add:    (*workloads).addPod,
		remove: func(_ *workloads, p *pod, now time.Time) { p.terminate(now) },
	}.register(mux)
	workloadAPI[*budget]{
		server: s, resource: "poddisruptionbudgets", kind: "PodDisruptionBudget",
		all:    func(w *workloads) []*budget { return w.Budgets },
		add:    (*workloads).addBudget,
		remove: func(w *workloads, b *budget, _ time.Time) { w.Budgets = without(w.Budgets, b.Meta.key()) },
	}.register(mux)
	workloadAPI[*deployment]{
		server: s, resource: "deployments", kind: "Deployment",
		all:    func(w *workloads) []*deployment { return w.Deployments },
		add:    (*workloads).addDeployment,
		remove: func(w *workloads, d *deployment, _ time.Time) { w.Deployments = without(w.Deployments, d.Meta.key()) },
	}.register(mux)
	workloadAPI[*service]{
		server: s, resource: "services", kind: "Service",
		all:    func(w *workloads) []*service { return w.Services },
		add:    (*workloads).addService,
		remove: func(w *workloads, o *service, _ time.Time) { w.Services = without(w.Services, o.Meta.key()) },
	}.register(mux)
	workloadAPI[*networkPolicy]{
		server: s, resource: "networkpolicies", kind: "NetworkPolicy",
		all:    func(w *workloads) []*networkPolicy { return w.Policies },
		add:    func(w *workloads, p *networkPolicy, _ time.Time) { w.Policies = append(w.Policies, p) },
		remove: func(w *workloads, p *networkPolicy, _ time.Time) { w.Policies = without(w.Policies, p.Meta.key()) },
	}.register(mux)
	workloadAPI[*endpointSlice]{server: s, resource: "endpointslices", kind: "EndpointSlice", all: (*workloads).endpointSlices}.register(mux)
	workloadAPI[*deployment]{server: s, resource: "replicasets", kind: "ReplicaSet", all: (*workloads).replicaSets}.register(mux)
	workloadAPI[*deployment]{server: s, resource: "statefulsets", kind: "StatefulSet", all: (*workloads).statefulSets}.register(mux)

	mux.HandleFunc("POST /api/v1/namespaces/{ns}/pods/{name}/eviction", s.forAdmins("pods", s.evictPod))
	mux.HandleFunc("PATCH /api/v1/namespaces/{ns}/pods/{name}", s.forAdmins("pods", s.labelPod))
	mux.HandleFunc("PATCH /apis/apps/v1/namespaces/{ns}/deployments/{name}", s.forAdmins("deployments", s.patchDeployment))
	mux.HandleFunc("GET /lab/nodes/{name}/pods", s.requireClientCert(s.podsOfNode))
	mux.HandleFunc("GET /lab/pod-lists", s.forAdmins("pods", s.getPodLists))
}

func (a workloadAPI[T]) register(mux *http.ServeMux) {
	path := pathIn("{ns}", a.resource)
	mux.HandleFunc("GET "+pathIn("", a.resource), a.forAdmins(a.resource, a.list))
	mux.HandleFunc("GET "+path, a.forAdmins(a.resource, a.list))
	mux.HandleFunc("GET "+path+"/{name}", a.forAdmins(a.resource, a.get))
	if a.add != nil {
		mux.HandleFunc("POST "+path, a.forAdmins(a.resource, a.create))
		mux.HandleFunc("DELETE "+path+"/{name}", a.forAdmins(a.resource, a.delete))
	}
}

// forAdmins answers an administrator's request with the result of fn. A kubelet may list its own pods.
func (s *server) forAdmins(resource string, fn apiHandler) http.HandlerFunc {
	return s.answerWith(resource, selectedNode, fn)
}

// forNode is like forAdmins, and also answers the kubelet of the Node that the path names.
func (s *server) forNode(resource string, fn apiHandler) http.HandlerFunc {
	return s.answerWith(resource, func(r *http.Request) string { return r.PathValue("name") }, fn)
}

// apiHandler returns the object that answers a request.
type apiHandler func(*http.Request) (any, error)

// answerWith sends the result of fn to an administrator, or to the kubelet of permittedNode.
func (s *server) answerWith(resource string, permittedNode func(*http.Request) string, fn apiHandler) http.HandlerFunc {
	return s.requireClientCert(func(w http.ResponseWriter, r *http.Request) {
		if !requireAdminOrNode(w, r, permittedNode(r)) {
			return
		}
		answer, err := fn(r)
		if err != nil {
			writeStoreError(w, resource, r.PathValue("name"), err)
			return
		}

		if r.Method == http.MethodPost {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusCreated)
		}
		replyJSON(w, answer)
	})
}

// selectedNode returns the Node whose pods a request lists, or "".
func selectedNode(r *http.Request) string {
	if node, ok := strings.CutPrefix(r.URL.Query().Get("fieldSelector"), "spec.nodeName="); ok && r.URL.Path == pathIn("", "pods") {
		return node
	}
	return ""
}

func requestKey(r *http.Request) string { return r.PathValue("ns") + "/" + r.PathValue("name") }
func badRequest(message string) error {
	return apiFailure(http.StatusBadRequest, "BadRequest", message)
}

func (a workloadAPI[T]) list(r *http.Request) (any, error) {
	query := r.URL.Query()
	if r.URL.Path == pathIn("", "pods") && query.Get("continue") == "" {
		if err := a.countPodList(); err != nil {
			return nil, err
		}
	}

	w, err := a.currentWorkloads(r.Context())
	if err != nil {
		return nil, err
	}
	objects := filter(a.all(w), func(o T) bool { return matchesListRequest(r, o) })
	slices.SortFunc(objects, func(x, y T) int { return cmp.Compare(x.metadata().key(), y.metadata().key()) })

	if pods, ok := any(objects).([]*pod); ok && asTable(r) {
		rows := []any{}
		for _, p := range pods {
			rows = append(rows, tableRow(p.Meta, podCells(p)...))
		}
		return tableOf(podColumns, rows), nil
	}

	page := listOf(a.kind+"List", objects, 1)
	_, page.APIVersion, _ = strings.Cut(groupPath(a.resource)[1:], "/")
	if limit, _ := strconv.Atoi(query.Get("limit")); limit > 0 && limit < len(objects) {
		page.Items = objects[:limit]
		page.Meta["continue"] = continueToken(objects[limit-1])
	}
	return page, nil
}

// continueToken names the last object of a page. Tokens sort as the keys do.
func continueToken(o apiObject) string { return hex.EncodeToString([]byte(o.metadata().key())) }

// matchesListRequest reports whether an object passes the namespace, the selectors and the token of a request for a list.
func matchesListRequest(r *http.Request, o apiObject) bool {
	m := o.metadata()
	if ns := r.PathValue("ns"); ns != "" && ns != m.Namespace {
		return false
	}
	fields := map[string]string{"metadata.name": m.Name, "metadata.namespace": m.Namespace}
	if p, ok := o.(*pod); ok {
		fields["spec.nodeName"] = p.Spec.Node
		fields["status.phase"] = p.Status.Phase
	}
	query := r.URL.Query()
	return matchesSelector(m.Labels, query.Get("labelSelector")) && matchesSelector(fields, query.Get("fieldSelector")) && continueToken(o) > query.Get("continue")
}

func (a workloadAPI[T]) get(r *http.Request) (any, error) {
	w, err := a.currentWorkloads(r.Context())
	if err != nil {
		return nil, err
	}
	object, found := find(a.all(w), requestKey(r))
	if !found {
		return nil, errMissing
	}
	return object, nil
}

func (a workloadAPI[T]) create(r *http.Request) (any, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	sent, err := decode[namedObject](body)
	if err != nil {
		return nil, badRequest(err.Error())
	}
	if sent.Meta.Name == "" {
		return nil, badRequest("a " + a.kind + " has a name")
	}
	r.SetPathValue("name", sent.Meta.Name)

	var object T
	err = a.changeWorkloads(r.Context(), func(w *workloads, now time.Time) (err error) {
		if _, found := find(a.all(w), requestKey(r)); found {
			return errExists
		}
		object, err = decode[T](body) // again in each attempt, because add changes it
		if err != nil {
			return badRequest(err.Error())
		}
		object.metadata().Namespace = r.PathValue("ns")
		a.add(w, object, now)
		return nil
	})
	return object, err
}

func (a workloadAPI[T]) delete(r *http.Request) (any, error) {
	err := a.changeWorkloads(r.Context(), func(w *workloads, now time.Time) error {
		object, found := find(a.all(w), requestKey(r))
		if !found {
			return errMissing
		}
		a.remove(w, object, now)
		return nil
	})
	return status{"v1", "Status", "Success", "", "", http.StatusOK}, err
}

func (s *server) evictPod(r *http.Request) (any, error) {
	var e eviction
	if err := json.NewDecoder(r.Body).Decode(&e); err != nil {
		return nil, badRequest(err.Error())
	}
	if e.Meta.Name != r.PathValue("name") {
		return nil, badRequest("name in URL does not match name in Eviction object")
	}
	e.Meta.Namespace = r.PathValue("ns")
	e.Options.DryRun = append(e.Options.DryRun, r.URL.Query()["dryRun"]...)
	err := s.changeWorkloads(r.Context(), func(w *workloads, now time.Time) error { return w.evict(e, now) })
	return status{"v1", "Status", "Success", "", "", http.StatusCreated}, err
}

func (s *server) labelPod(r *http.Request) (any, error) {
	var patch labelPatch
	if err := json.NewDecoder(r.Body).Decode(&patch); err != nil {
		return nil, badRequest(err.Error())
	}

	var p *pod
	err := s.changeWorkloads(r.Context(), func(w *workloads, _ time.Time) error {
		p, _ = find(w.Pods, requestKey(r))
		if p == nil {
			return errMissing
		}
		patch.applyTo(&p.Meta)
		return nil
	})
	return p, err
}

// deploymentPatch is what can change in a Deployment.
type deploymentPatch struct {
	labelPatch
	Spec struct {
		Replicas *uint16 `json:"replicas"`
	} `json:"spec"`
}

func (s *server) patchDeployment(r *http.Request) (any, error) {
	var patch deploymentPatch
	if err := json.NewDecoder(r.Body).Decode(&patch); err != nil {
		return nil, badRequest(err.Error())
	}

	var patched *deployment
	err := s.changeWorkloads(r.Context(), func(w *workloads, _ time.Time) error {
		d, found := find(w.Deployments, requestKey(r))
		if !found {
			return errMissing
		}

		patch.applyTo(&d.Meta)
		d.Spec.Replicas = cmp.Or(patch.Spec.Replicas, d.Spec.Replicas)
		d.Meta.Generation++
		patched = d
		return nil
	})
	return patched, err
}

// podListsFile holds how often this server has listed the pods of all namespaces. It is a file so that the count
// survives a restart, and costs no write to etcd.
const podListsFile = "/var/lib/hl-lab-pod-lists"

func (s *server) countPodList() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.v.Put(podListsFile, []byte(strconv.Itoa(s.podLists()+1)), 0o644)
}

func (s *server) getPodLists(*http.Request) (any, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.podLists(), nil
}

func (s *server) podLists() int {
	text, _ := s.v.ReadFile(podListsFile) // it is missing before the first list
	count, _ := strconv.Atoi(string(text))
	return count
}
