package rpc

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/redact"
)

// viewerInterceptors returns interceptors that truncate each string in a viewer's responses and
// errors to its first line. Later lines can come from inside a guest, such as log or journal
// excerpts. These interceptors must run after those from Authorize.
func viewerInterceptors() (grpc.UnaryServerInterceptor, grpc.StreamServerInterceptor) {
	unary := func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		reply, err := next(ctx, req)
		if !IsViewer(ctx) {
			return reply, err
		}
		if m, ok := reply.(proto.Message); ok && err == nil {
			reply = messageForViewer(m)
		}
		return reply, errorForViewer(err)
	}

	stream := func(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		if !IsViewer(ss.Context()) {
			return next(srv, ss)
		}
		return errorForViewer(next(srv, viewerStream{ss}))
	}
	return unary, stream
}

// IsViewer reports whether the caller must get no secrets.
func IsViewer(ctx context.Context) bool {
	id, err := PeerIdentity(ctx)
	return err != nil || id.Role == pki.RoleViewer
}

// viewerLine returns what a viewer gets of a text: its first line, without a part such as password=VALUE.
func viewerLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	if strings.Contains(line, "=") {
		return redact.Value("", line)
	}
	return line
}

// messageForViewer applies viewerLine to a copy, because the server may still use the message.
func messageForViewer(m proto.Message) proto.Message {
	if part, ok := m.(*controllerv1.FollowRunResponse); ok && part.GetEvent() != nil {
		return &controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Event{Event: EventForViewer(part.GetEvent())}}
	}

	m = proto.Clone(m)
	if planned, ok := m.(*controllerv1.PlanResponse); ok && planned.GetPlan() != nil {
		planned.Plan.Digest = "" // it covers the whole Spec, and so would confirm a guess at a secret
	}
	hideFileNames(m.ProtoReflect())
	rewriteTexts(m.ProtoReflect(), func(s string) bool { return viewerLine(s) == s }, viewerLine)
	return m
}

// EventForViewer returns what a viewer gets of an event: the first lines, without evidence and without a verify command.
func EventForViewer(e *homelabv1.Event) *homelabv1.Event {
	e, _ = messageForViewer(e).(*homelabv1.Event)
	e.Evidence = nil
	if args := e.GetCall().GetArgs(); len(args) == 2 && args[0] == "verify" {
		args[1] = redact.Hidden
	}
	return e
}

// errorForViewer applies viewerLine to an error's text, and keeps its kind and the fixes in that line.
func errorForViewer(err error) error {
	if err == nil {
		return nil
	}
	first := viewerLine(err.Error())
	if first == err.Error() {
		return err
	}

	visible := remediation.Text{Words: first}
	for _, fix := range remediation.FixesIn(err) {
		if strings.Contains(first, fix.String()) {
			visible.Fixes = append(visible.Fixes, fix)
		}
	}
	if kind := errdefs.KindOf(err); kind != "" {
		return errdefs.Errorf(kind, "%v", visible)
	}
	return remediation.Errorf("%v", visible)
}

type viewerStream struct{ grpc.ServerStream }

func (s viewerStream) SendMsg(m any) error {
	if m, ok := m.(proto.Message); ok {
		return s.ServerStream.SendMsg(messageForViewer(m))
	}
	return s.ServerStream.SendMsg(m)
}
