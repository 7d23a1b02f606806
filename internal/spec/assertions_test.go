package spec

import (
	"strings"
	"testing"
)

// wantMessage checks that got contains part. If part is empty, got must be empty too.
func wantMessage(t *testing.T, what, got, part string) {
	t.Helper()
	if part == "" && got != "" {
		t.Errorf("%.200s: got %q, want no message", what, got)
	}
	if !strings.Contains(got, part) {
		t.Errorf("%.200s: got %q, want a message with %q", what, got, part)
	}
}

func mustBeNone(t *testing.T, what string, faults Faults) {
	t.Helper()
	if len(faults) > 0 {
		t.Fatalf("%s: want none, got:\n%s", what, faults)
	}
}

// onlyFault returns the fault of a list that must have exactly one.
func onlyFault(t *testing.T, faults Faults) Fault {
	t.Helper()
	if len(faults) != 1 {
		t.Fatalf("want one fault, got:\n%s", faults)
	}
	return faults[0]
}
