// Package expect has the assertions that the tests of all packages share. Only Error and NoError stop a test.
package expect

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// Contains reports each part that got lacks.
func Contains(t testing.TB, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("want %q in:\n%s", part, got)
		}
	}
}

// Absent reports each part that got contains.
func Absent(t testing.TB, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if strings.Contains(got, part) {
			t.Errorf("want no %q in:\n%s", part, got)
		}
	}
}

// Equal compares two values with ==.
func Equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s = %+v, want %+v", what, got, want)
	}
}

// DeepEqual compares two values field by field, including their private fields.
func DeepEqual[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	allFields := cmp.Exporter(func(reflect.Type) bool { return true })
	if diff := cmp.Diff(want, got, allFields); diff != "" {
		t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

// None reports a list that is not empty.
func None[T any](t testing.TB, what string, got []T) {
	t.Helper()
	if len(got) != 0 {
		t.Errorf("%s = %v, want none", what, got)
	}
}

// NoError stops the test if a call has failed.
func NoError(t testing.TB, call string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s failed: %v", call, err)
	}
}

// Error stops the test unless err is of that kind. The text of err must contain all parts.
func Error(t testing.TB, err, kind error, parts ...string) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Fatalf("error = %v, want one of kind %q", err, kind)
	}
	if len(parts) > 0 {
		Contains(t, err.Error(), parts...)
	}
}

// ErrorOf is like Error for one call of several. It names the call, and lets the test continue.
func ErrorOf(t testing.TB, call string, err, kind error, parts ...string) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Errorf("%s: error = %v, want one of kind %q", call, err, kind)
	} else if kind != nil {
		ErrorText(t, call, err, parts...)
	}
}

// ErrorText is like ErrorOf for an error of any kind.
func ErrorText(t testing.TB, call string, err error, parts ...string) {
	t.Helper()
	if err == nil {
		t.Errorf("%s: got no error, want one with %q", call, parts)
		return
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%s: error = %q, want it to contain %q", call, err, part)
		}
	}
}
