package rpc_test

import (
	"context"
	"testing"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

// Responses contain the output of guests and programs. protobuf refuses a whole response for one invalid byte, and a
// terminal obeys control characters.
func TestInvalidTextIsSanitizedAndSent(t *testing.T) {
	f := newFleet(t, "home")
	h := echoHandlers()
	h.unary = func(context.Context, string, string) (string, error) { return "caf\xe9\r\n\ttea", nil }
	h.stream = func(_ context.Context, send func(string) error) error { return send("caf\x1b[2J") }
	conn := dial(t, rpc.Target{Address: serve(t, f.creds(pki.RoleAgent, "pve1"), h, quiet), Credentials: f.creds(pki.RoleAdmin, "x")})

	wantAnswer(t, conn, echoMethod, "", "caf\uFFFD\n\ttea")

	s, err := openStream(t.Context(), conn, "")
	if err != nil {
		t.Fatal(err)
	}
	wantMessage(t, s, "caf\uFFFD[2J")
}

func TestMessageTextsAreSanitized(t *testing.T) {
	bad := func() *structpb.Value { return structpb.NewStringValue("\xff") }
	m := &structpb.Struct{Fields: map[string]*structpb.Value{
		"list": structpb.NewListValue(&structpb.ListValue{Values: []*structpb.Value{bad(), structpb.NewNumberValue(1)}}),
		"\xfe": bad(),
	}}

	rpc.SanitizeText(m)
	if got := m.GetFields()["list"].GetListValue().GetValues()[0].GetStringValue(); got != "\uFFFD" {
		t.Errorf("in a list: %q", got)
	}
	if got, want := m.GetFields()["\uFFFD"].GetStringValue(), "\uFFFD"; got != want {
		t.Errorf("value in a map = %q, want %q", got, want)
	}
	if len(m.GetFields()) != 2 {
		t.Errorf("map = %v, want 2 keys", m)
	}
}

func TestErrorTextIsSanitized(t *testing.T) {
	err := rpc.FromStatus(rpc.ToStatus(errdefs.Errorf(errdefs.ErrRefused, "caf\xe9")))
	expect.Error(t, err, errdefs.ErrRefused)
	if got, want := err.Error(), "caf\uFFFD"; got != want {
		t.Errorf("text = %q, want %q", got, want)
	}
}
