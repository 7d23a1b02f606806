// Package tracing sends traces to an OpenTelemetry collector. One trace covers one run: the hlctl
// command, the controller's run and its steps, and the agents' calls to qm and other programs.
//
// The standard OTEL_* environment variables configure it. Without OTEL_EXPORTER_OTLP_ENDPOINT or
// OTEL_EXPORTER_OTLP_TRACES_ENDPOINT, nothing is recorded and calls carry no trace context. The
// controller's background observation of hosts is never traced.
package tracing

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/homeiac/homelab/internal/sys/version"
)

// flushTimeout limits the time to send the remaining spans at exit.
const flushTimeout = 3 * time.Second

// tracer is nil if tracing is off. Only Start sets it, before anything else runs.
var tracer trace.Tracer

// Start enables tracing if the environment configures it. stop flushes the remaining spans.
func Start(ctx context.Context, program string, log *slog.Logger) (stop func()) {
	if !isEnabled(os.Getenv) {
		return func() {}
	}

	protocol := cmp.Or(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"), os.Getenv("OTEL_EXPORTER_OTLP_PROTOCOL"))
	exporter, err := newExporter(ctx, protocol)
	if err != nil {
		log.Warn("no traces", "error", err)
		return func() {}
	}
	about, err := resource.New(ctx, resource.WithAttributes(
		attribute.String("service.name", program), attribute.String("service.version", version.String()),
	), resource.WithHost(), resource.WithFromEnv())
	if err != nil {
		log.Debug("traces", "error", err)
	}

	provider := sdk.NewTracerProvider(sdk.WithBatcher(exporter), sdk.WithResource(about))
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { log.Warn("traces not sent", "error", err) }))
	tracer = provider.Tracer("github.com/homeiac/homelab")
	return func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), flushTimeout)
		defer cancel()
		if err := provider.Shutdown(ctx); err != nil {
			log.Warn("traces not sent", "error", err)
		}
	}
}

func isEnabled(env func(string) string) bool {
	return env("OTEL_EXPORTER_OTLP_ENDPOINT")+env("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") != "" &&
		!strings.EqualFold(env("OTEL_SDK_DISABLED"), "true") && env("OTEL_TRACES_EXPORTER") != "none"
}

// newExporter creates the OTLP exporter, which reads its endpoint, headers and certificates from
// the environment.
func newExporter(ctx context.Context, protocol string) (*otlptrace.Exporter, error) {
	switch protocol {
	case "", "http/protobuf":
		return otlptracehttp.New(ctx)
	case "grpc":
		return otlptracegrpc.New(ctx)
	}
	return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_PROTOCOL %q is neither http/protobuf nor grpc", protocol)
}

// Span is one operation in a trace. The zero value belongs to no trace, and its methods do nothing.
type Span struct {
	context trace.SpanContext
	span    trace.Span // nil if another process started the span
}

// StartRoot starts a new trace, and returns its root span.
func StartRoot(name string) Span { return startSpan(context.Background(), name, time.Now()) }

// FromContext returns the span in ctx. In a gRPC handler, that is the caller's span.
func FromContext(ctx context.Context) Span {
	if tracer == nil {
		return Span{}
	}
	return Span{context: trace.SpanContextFromContext(ctx)}
}

func startSpan(ctx context.Context, name string, at time.Time, pairs ...string) Span {
	if tracer == nil {
		return Span{}
	}
	var attributes []attribute.KeyValue
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			attributes = append(attributes, attribute.String("homelab."+pairs[i], pairs[i+1]))
		}
	}
	_, span := tracer.Start(ctx, name, trace.WithTimestamp(at), trace.WithAttributes(attributes...))
	return Span{context: span.SpanContext(), span: span}
}

// StartChild starts a child span of s. pairs are alternating attribute names and values.
func (s Span) StartChild(name string, pairs ...string) Span {
	if !s.context.IsValid() {
		return Span{}
	}
	return startSpan(s.AddToContext(context.Background()), name, time.Now(), pairs...)
}

// RecordChild records a child span that has just ended and lasted for took. text is its error message, or
// "" for success.
func (s Span) RecordChild(name string, took time.Duration, text string, pairs ...string) {
	if s.context.IsValid() {
		startSpan(s.AddToContext(context.Background()), name, time.Now().Add(-took), pairs...).finish(text)
	}
}

// AddToContext returns a context that carries s. gRPC calls with that context pass the span to the peer.
func (s Span) AddToContext(ctx context.Context) context.Context {
	if !s.context.IsValid() {
		return ctx
	}
	return trace.ContextWithSpanContext(ctx, s.context)
}

// End ends a span that this process started. A non-nil err marks the span as failed.
func (s Span) End(err error) {
	if err != nil {
		s.finish(err.Error())
		return
	}
	s.finish("")
}

// finish ends the span. It records only the first line of the error text, because later lines can
// come from inside a guest.
func (s Span) finish(text string) {
	if s.span == nil {
		return
	}
	if text != "" {
		first, _, _ := strings.Cut(text, "\n")
		s.span.SetStatus(codes.Error, first)
	}
	s.span.End()
}

// DialOptions returns options that send the context's span with each call, or nil if tracing is
// off.
func DialOptions() []grpc.DialOption {
	if tracer == nil {
		return nil
	}
	return []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			return invoke(outgoingContext(ctx), method, req, reply, conn, opts...)
		}),
		grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			return open(outgoingContext(ctx), desc, conn, method, opts...)
		}),
	}
}

// ServerOptions returns options that put the caller's span into each call's context.
func ServerOptions() []grpc.ServerOption {
	if tracer == nil {
		return nil
	}
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			return next(incomingContext(ctx), req)
		}),
		grpc.ChainStreamInterceptor(func(srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			return next(srv, tracedStream{stream, incomingContext(stream.Context())})
		}),
	}
}

type tracedStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s tracedStream) Context() context.Context { return s.ctx }

// carrier adapts gRPC metadata to propagation.TextMapCarrier.
type carrier metadata.MD

func (c carrier) Get(key string) string { return strings.Join(metadata.MD(c).Get(key), ",") }
func (c carrier) Set(key, value string) { metadata.MD(c).Set(key, value) }
func (c carrier) Keys() (keys []string) {
	for key := range c {
		keys = append(keys, key)
	}
	return keys
}

func outgoingContext(ctx context.Context) context.Context {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return ctx
	}
	md, _ := metadata.FromOutgoingContext(ctx)
	md = md.Copy()
	if md == nil {
		md = metadata.MD{}
	}
	propagation.TraceContext{}.Inject(ctx, carrier(md))
	return metadata.NewOutgoingContext(ctx, md)
}

func incomingContext(ctx context.Context) context.Context {
	md, _ := metadata.FromIncomingContext(ctx)
	return propagation.TraceContext{}.Extract(ctx, carrier(md))
}
