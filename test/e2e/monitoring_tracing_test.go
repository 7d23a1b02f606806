//go:build e2e

package e2e

import (
	"encoding/hex"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// With the usual variables set, one trace shows an apply from hlctl over the controller and an agent to qm.
func applyIsTraced(l *lab, mux *http.ServeMux, endpoint string) {
	t := l.t
	var mu sync.Mutex
	spans := make(map[string]*tracepb.Span)
	mux.HandleFunc("/v1/traces", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		req := new(collector.ExportTraceServiceRequest)
		if err := proto.Unmarshal(body, req); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}

		mu.Lock()
		defer mu.Unlock()
		for _, resource := range req.GetResourceSpans() {
			for _, scope := range resource.GetScopeSpans() {
				for _, s := range scope.GetSpans() {
					spans[hex.EncodeToString(s.GetSpanId())] = s
				}
			}
		}
	})
	env := []string{"env", "OTEL_EXPORTER_OTLP_ENDPOINT=" + endpoint}

	for kind, target := range map[string]string{"controller": "controller-1", "agent": "pve1"} {
		l.fault(kind+"-kill", target)
		runIn(t, env, "hl-lab", "fault", "--dir", l.dir, kind+"-start", target).mustExit(t, 0)
	}

	l.awaitOnline(l.hostNames()...)
	runIn(t, env, "hlctl", "--config", l.config, "apply", "-f", l.spec, "--yes").mustExit(t, 0)

	l.eventually("the call of qm is in the trace", func() (bool, string) {
		mu.Lock()
		defer mu.Unlock()
		var all []string
		for _, s := range spans {
			var path []string
			for at := s; at != nil; at = spans[hex.EncodeToString(at.GetParentSpanId())] {
				path = append(path, at.GetName())
			}
			slices.Reverse(path)
			all = append(all, strings.Join(path, " > "))
		}
		slices.Sort(all)
		return slices.Contains(all, "hlctl apply > run > step creating > qm create"), strings.Join(all, "\n")
	})
}
