// Package fail defines the errors that end a simulated program. Each has Proxmox's message and the exit code
// recorded from a real host.
package fail

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// failure ends a program: a text for stderr and an exit code. Proxmox's codes
// are whatever errno was left, so each place states the one that was seen.
type failure struct {
	code int
	text string
}

func (f *failure) Error() string { return f.text }

// With returns an error with an exit code and the text that Proxmox prints.
func With(code int, format string, a ...any) error {
	return &failure{code: code, text: fmt.Sprintf(format, a...)}
}

// BadParams is a failed check of parameters, by parameter. Its text ends with
// the usage line of the program, which only that knows.
type BadParams struct {
	Code   int
	Faults map[string]string
}

func (b *BadParams) Error() string {
	keys := make([]string, 0, len(b.Faults))
	for k := range b.Faults {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	var s strings.Builder
	s.WriteString("400 Parameter verification failed.\n")
	for _, k := range keys {
		fmt.Fprintf(&s, "%s: %s\n", k, b.Faults[k])
	}
	return s.String()
}

// BadParam returns the error for an invalid parameter.
func BadParam(code int, key, format string, a ...any) error {
	return &BadParams{Code: code, Faults: map[string]string{key: fmt.Sprintf(format, a...)}}
}

// NotSimulated refuses what the lab does not do. No real program says this.
func NotSimulated(format string, a ...any) error {
	return With(255, "the lab does not simulate %s", fmt.Sprintf(format, a...))
}

// Code returns the exit code of an error: 255 is Perl's die without an errno.
func Code(err error) int {
	var f *failure
	var b *BadParams
	switch {
	case err == nil:
		return 0
	case errors.As(err, &f):
		return f.code
	case errors.As(err, &b):
		return b.Code
	}
	return 255
}

// Errno returns the system's own words for an error, as Perl's $! gives them.
func Errno(err error) string {
	var errno interface{ Error() string }
	for e := err; e != nil; e = errors.Unwrap(e) {
		errno = e
	}
	if errno == nil {
		return ""
	}
	text := errno.Error()
	if text == "" {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}
