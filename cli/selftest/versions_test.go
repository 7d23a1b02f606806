package selftest

import (
	"testing"

	"github.com/homeiac/homelab/internal/errdefs"
)

func TestFailedLookupOfK3sNamesTheHostAndItsError(t *testing.T) {
	const cause = "pve1: update.k3s.io: dial tcp: lookup update.k3s.io: no such host"

	refused := errdefs.Errorf(errdefs.ErrRefused, "the channel is unknown\n  %s\n  try again later", cause)
	down := errdefs.Errorf(errdefs.ErrUnavailable, "no controller answers\n  to check it: hlctl doctor")

	for err, want := range map[error]string{refused: cause, down: "no controller answers"} {
		if got := lookupFailure(err); got != want {
			t.Errorf("lookupFailure(%q) = %q, want %q", err, got, want)
		}
	}
}
