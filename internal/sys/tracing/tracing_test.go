package tracing

import (
	"context"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
)

var quiet = slog.New(slog.DiscardHandler)

// The other side of a call gets the span of the caller, and all spans arrive at the collector.
func TestTraceSpansTwoProcesses(t *testing.T) {
	type span struct{ Parent, Error string }
	got := make(map[string]span)
	ids := map[string]string{"": ""}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		req := new(collector.ExportTraceServiceRequest)
		if err := proto.Unmarshal(body, req); err != nil {
			t.Error(err)
		}
		for _, resource := range req.GetResourceSpans() {
			for _, scope := range resource.GetScopeSpans() {
				for _, s := range scope.GetSpans() {
					ids[hex.EncodeToString(s.GetSpanId())] = s.GetName()
					got[s.GetName()] = span{hex.EncodeToString(s.GetParentSpanId()), s.GetStatus().GetMessage()}
				}
			}
		}
	}))
	defer server.Close()

	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", server.URL)
	stop := Start(t.Context(), "test", quiet)
	defer func() { tracer = nil }()

	command := StartRoot("hlctl apply")
	sent, _ := metadata.FromOutgoingContext(outgoingContext(command.AddToContext(t.Context())))
	arrived := incomingContext(metadata.NewIncomingContext(context.Background(), sent))
	step := FromContext(arrived).StartChild("step create", "guest", "k3s-1", "host", "")
	step.RecordChild("qm create", time.Second, "exit 255: no space\nthe log of a guest")
	step.End(nil)
	command.End(errors.New("partial"))
	stop()

	for name, s := range got {
		s.Parent = ids[s.Parent]
		got[name] = s
	}
	want := map[string]span{
		"hlctl apply": {"", "partial"}, "step create": {"hlctl apply", ""}, "qm create": {"step create", "exit 255: no space"},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("spans (-want +got):\n%s", diff)
	}
}

func TestTracingIsOffWithoutVariables(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "")
	Start(t.Context(), "test", quiet)()
	s := StartRoot("hlctl apply")
	s.StartChild("x").RecordChild("y", time.Second, "")
	s.End(nil)
	if s.AddToContext(t.Context()) != t.Context() {
		t.Error("the context carries a span, want none")
	}
	if got := len(DialOptions()) + len(ServerOptions()); got != 0 {
		t.Errorf("number of gRPC options = %v, want 0", got)
	}

	for name, env := range map[string]map[string]string{
		"disabled":    {"OTEL_EXPORTER_OTLP_ENDPOINT": "http://127.0.0.1:4318", "OTEL_SDK_DISABLED": "true"},
		"no exporter": {"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "http://127.0.0.1:4318", "OTEL_TRACES_EXPORTER": "none"},
	} {
		if isEnabled(func(key string) string { return env[key] }) {
			t.Errorf("%s: tracing is on, want it off", name)
		}
	}

	if _, err := newExporter(t.Context(), "carrier-pigeon"); err == nil {
		t.Error("an unknown protocol was accepted")
	}
}
