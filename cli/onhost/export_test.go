package onhost

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// WithShortLockPoll returns a Root that retries dpkg's lock at once.
func (r Root) WithShortLockPoll() Root {
	r.poll = time.Nanosecond
	return r
}

// WantError checks that err is of a kind, or is any error if kind is nil, and that its text contains each of the parts.
func WantError(t *testing.T, err, kind error, parts ...string) {
	t.Helper()
	if err == nil {
		t.Fatalf("got no error, want one of the kind %v with %q", kind, parts)
	}
	if kind != nil && !errors.Is(err, kind) {
		t.Errorf("error = %v, want the kind %v", err, kind)
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("error = %v, want %q in it", err, part)
		}
	}
}
