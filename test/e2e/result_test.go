//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

// mustExit stops the test unless the command ended with that exit code.
func (r result) mustExit(t *testing.T, code int) {
	t.Helper()
	if r.exit != code {
		t.Fatalf("exit code = %d, want %d\n%s", r.exit, code, r)
	}
}

// wantExit fails the test unless the command ended with that exit code.
func (r result) wantExit(t *testing.T, code int) {
	t.Helper()
	if r.exit != code {
		t.Errorf("exit code = %d, want %d\n%s", r.exit, code, r)
	}
}

// mustExit stops the test unless the run ended with that exit code.
func (a runResult) mustExit(t *testing.T, code int) {
	t.Helper()
	if a.exit != code {
		t.Fatalf("exit code = %d, want %d\n%s", a.exit, code, a)
	}
}

// wantExit fails the test unless the run ended with that exit code.
func (a runResult) wantExit(t *testing.T, code int) {
	t.Helper()
	if a.exit != code {
		t.Errorf("exit code = %d, want %d\n%s", a.exit, code, a)
	}
}

// wantStdout reports each part that the command's standard output lacks.
func (r result) wantStdout(t *testing.T, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(r.stdout, part) {
			t.Errorf("want %q on stdout\n%s", part, r)
		}
	}
}

// wantStderr reports each part that the command's standard error lacks.
func (r result) wantStderr(t *testing.T, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(r.stderr, part) {
			t.Errorf("want %q on stderr\n%s", part, r)
		}
	}
}
