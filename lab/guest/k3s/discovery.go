package k3s

import (
	"net/http"
	"strings"
	"time"
)

// discovery answers what the real kubectl asks before it asks for an object.
func (s *server) discovery(mux *http.ServeMux) {
	answer := func(path string, v any) {
		mux.HandleFunc("GET "+path, s.authorized(func(w http.ResponseWriter, _ *http.Request) { reply(w, v) }))
	}
	answer("/api", map[string]any{"kind": "APIVersions", "versions": []string{"v1"}})
	answer("/apis", map[string]any{"kind": "APIGroupList", "apiVersion": "v1", "groups": []any{}})
	var resources []any
	for _, r := range []struct {
		name, kind, short string
		namespaced        bool
	}{
		{"nodes", "Node", "no", false}, {"namespaces", "Namespace", "ns", false}, {"persistentvolumes", "PersistentVolume", "pv", false},
		{"pods", "Pod", "po", true}, {"secrets", "Secret", "", true}, {"events", "Event", "ev", true},
	} {
		resources = append(resources, map[string]any{
			"name": r.name, "singularName": strings.ToLower(r.kind), "kind": r.kind, "namespaced": r.namespaced, "shortNames": strings.Fields(r.short),
			"verbs": []string{"get", "list"},
		})
	}
	answer("/api/v1", map[string]any{"kind": "APIResourceList", "groupVersion": "v1", "resources": resources})
}

// asTable says whether kubectl wants an answer as the table that it prints.
func asTable(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "as=Table") }

// table is what kubectl get nodes prints. Without Nodes, it is that of any empty list.
func table(nodes ...node) map[string]any {
	columns, rows := []any{}, []any{}
	for _, c := range []string{"Name", "Status", "Roles", "Age", "Version"} {
		columns = append(columns, map[string]any{"name": c, "type": "string", "format": "", "priority": 0})
	}
	for _, n := range nodes {
		rows = append(rows, map[string]any{
			"cells":  []any{n.Meta.Name, nodeState(n), roles(n), age(time.Since(n.Meta.Created)), n.Status.Info.KubeletVersion},
			"object": map[string]any{"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": n.Meta},
		})
	}
	return map[string]any{"kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": map[string]any{}, "columnDefinitions": columns, "rows": rows}
}

// nodeState is a Node's status in a word.
func nodeState(n node) string {
	state := "NotReady"
	for _, c := range n.Status.Conditions {
		if c.Type == "Ready" && c.Status == "True" {
			state = "Ready"
		}
	}
	if n.Spec.Unschedulable {
		state += ",SchedulingDisabled"
	}
	return state
}
