package selftest

import (
	"errors"
	"testing"
)

func TestAFailedLookupOfK3sNamesTheHostAndItsError(t *testing.T) {
	const cause = "pve1: update.k3s.io: dial tcp: lookup update.k3s.io: no such host"
	for message, want := range map[string]string{
		"cannot find out which release of k3s is stable\n  " + cause + "\n  try again when a host reaches update.k3s.io": cause,
		"no controller answers\n  to check it: hlctl doctor":                                                             "no controller answers",
	} {
		if got := lookupFailure(errors.New(message)); got != want {
			t.Errorf("%q gives %q, want %q", message, got, want)
		}
	}
}
