package rpc

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/status"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

func TestErrorKeepsFixAcrossCalls(t *testing.T) {
	fix := remediation.Start.To("first", "a").Then(remediation.Apply)
	for _, cause := range []error{errdefs.ErrRefused, context.DeadlineExceeded, errors.New("no kind"), io.ErrUnexpectedEOF} {
		sent := remediation.Errorf("%w; %v", cause, fix)
		wire := ToStatus(FromStatus(ToStatus(sent)))
		if got := status.Convert(wire).Message(); got != sent.Error() {
			t.Errorf("message = %q, want %q", got, sent.Error())
		}

		got := FromStatus(wire)
		if diff := cmp.Diff([]remediation.Fix{fix}, remediation.FixesIn(got)); diff != "" {
			t.Errorf("next steps of %v (-want +got):\n%s", got, diff)
		}
		if got, want := errdefs.KindOf(got), errdefs.KindOf(sent); got != want {
			t.Errorf("kind = %q, want %q", got, want)
		}
	}
}

func TestViewerGetsOnlyFixesOfFirstLine(t *testing.T) {
	err := errorForViewer(errdefs.Errorf(errdefs.ErrRefused, "no; %v\n%v", remediation.Status.See(), remediation.InGuest("a", "then", "ls private")))
	if diff := cmp.Diff([]remediation.Fix{remediation.Status.See()}, remediation.FixesIn(err)); diff != "" {
		t.Errorf("next steps (-want +got):\n%s", diff)
	}
}
