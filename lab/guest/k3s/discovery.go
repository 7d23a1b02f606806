package k3s

import (
	"cmp"
	"net/http"
	"strings"
	"time"
)

// registerDiscoveryRoutes answers what the real kubectl asks before it asks for an object.
func (s *server) registerDiscoveryRoutes(mux *http.ServeMux) {
	answer := func(path string, v any) {
		mux.HandleFunc("GET "+path, s.requireClientCert(func(w http.ResponseWriter, _ *http.Request) { replyJSON(w, v) }))
	}
	answer("/api", map[string]any{"kind": "APIVersions", "versions": []string{"v1"}})
	answer("/apis", map[string]any{"kind": "APIGroupList", "apiVersion": "v1", "groups": []any{}})

	var resources []any
	for _, r := range []struct {
		name, kind, short string
		namespaced        bool
	}{
		{name: "nodes", kind: "Node", short: "no", namespaced: false}, {name: "namespaces", kind: "Namespace", short: "ns", namespaced: false}, {name: "persistentvolumes", kind: "PersistentVolume", short: "pv", namespaced: false},
		{name: "pods", kind: "Pod", short: "po", namespaced: true}, {name: "secrets", kind: "Secret", short: "", namespaced: true}, {name: "events", kind: "Event", short: "ev", namespaced: true},
	} {
		resources = append(resources, map[string]any{
			"name": r.name, "singularName": strings.ToLower(r.kind), "kind": r.kind, "namespaced": r.namespaced, "shortNames": strings.Fields(r.short),
			"verbs": []string{"get", "list"},
		})
	}
	answer("/api/v1", map[string]any{"kind": "APIResourceList", "groupVersion": "v1", "resources": resources})
}

// asTable reports whether kubectl wants an answer as the table that it prints.
func asTable(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "as=Table") }

// nodesAsTable returns what kubectl get nodes prints. Without Nodes, it is that of any empty list.
func nodesAsTable(nodes ...node) map[string]any {
	rows := []any{}
	for _, n := range nodes {
		rows = append(rows, tableRow(n.Meta, n.Meta.Name, nodeState(n), rolesColumn(n), ageText(time.Since(n.Meta.Created)), n.Status.Info.KubeletVersion))
	}
	return tableOf([]string{"Name", "Status", "Roles", "Age", "Version"}, rows)
}

func tableRow(m meta, cells ...string) map[string]any {
	return map[string]any{"cells": cells, "object": map[string]any{"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": m}}
}

func tableOf(headers []string, rows []any) map[string]any {
	var columns []any
	for _, c := range headers {
		columns = append(columns, map[string]any{"name": c, "type": "string", "format": "", "priority": 0})
	}
	return map[string]any{"kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": map[string]any{}, "columnDefinitions": columns, "rows": rows}
}

// nodeState returns a Node's status in a word.
func nodeState(n node) string {
	state := "NotReady"
	if n.isReady() {
		state = "Ready"
	}
	if n.Spec.Unschedulable {
		state += ",SchedulingDisabled"
	}
	return state
}

var podColumns = []string{"NAME", "READY", "STATUS", "AGE", "NODE"}

// podCells returns a pod's row under podColumns.
func podCells(p *pod) []string {
	ready := "0/1"
	if p.isReady() {
		ready = "1/1"
	}
	state := p.Status.Phase
	switch {
	case p.isTerminating():
		state = "Terminating"
	case state == phaseRunning && p.Lab.Crashes:
		state = reasonCrash
	}
	return []string{p.Meta.Name, ready, state, ageText(time.Since(p.Meta.Created)), cmp.Or(p.Spec.Node, "<none>")}
}
