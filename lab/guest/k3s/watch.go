package k3s

import (
	"net/http"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

// watchNodes serves kubectl get nodes --watch, and kubectl delete node, which waits until the Node is gone. It
// compares lists, because here a Node becomes NotReady without a write to etcd.
func (s *server) watchNodes(w http.ResponseWriter, r *http.Request, only string) {
	if r.URL.Query().Has("sendInitialEvents") { // the client then lists first
		writeAPIError(w, http.StatusUnprocessableEntity, "Invalid", "sendInitialEvents is forbidden for watch unless the WatchList feature gate is enabled")
		return
	}

	send := func(kind string, n node) {
		var object any = n
		if asTable(r) {
			object = nodesAsTable(n)
		}
		replyJSON(w, map[string]any{"type": kind, "object": object})
	}

	var known map[string]node
	for {
		nodes, _, err := s.selectedNodes(r, only)
		if err != nil {
			return // the client watches again
		}

		now := map[string]node{}
		for _, n := range nodes {
			now[n.Meta.Name] = n
			switch old, there := known[n.Meta.Name]; {
			case known == nil: // the client has listed them
			case !there:
				send("ADDED", n)
			case old.Meta.Version != n.Meta.Version || nodeState(old) != nodeState(n):
				send("MODIFIED", n)
			}
		}

		if known == nil && only != "" { // it may have gone since the client's list
			known = map[string]node{only: {APIVersion: "v1", Kind: "Node", Meta: meta{Name: only}}}
		}
		for name, n := range known {
			if _, there := now[name]; !there {
				send("DELETED", n)
			}
		}

		known = now
		w.Header().Set("Content-Type", "application/json")
		if http.NewResponseController(w).Flush() != nil || !sleep.For(r.Context(), controllerTick) {
			return
		}
	}
}
