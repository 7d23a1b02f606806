// Package errdefs defines the kinds of errors that code checks: busy, refused, unavailable and so
// on. Package rpc sends the kind of an error over the wire.
package errdefs

import (
	"errors"

	"github.com/homeiac/homelab/internal/remediation"
)

// Kind classifies an error, so that code need not parse its text: errors.Is(err, errdefs.ErrBusy).
// A Kind is itself an error, but tells the user nothing. Return Errorf(kind, ...) instead.
type Kind string

// The kinds. Their gRPC codes are in internal/link/rpc/status.go.
const (
	// ErrInvalid means that the request is malformed, so a retry cannot help.
	ErrInvalid Kind = "invalid"
	// ErrNotFound means that a lookup succeeded and the object does not exist. A failed lookup is
	// ErrUnavailable.
	ErrNotFound Kind = "not found"
	// ErrExists means that the object to create already exists.
	ErrExists Kind = "exists"
	// ErrBusy means that a lock, a run or a running step holds the object. A retry may succeed.
	ErrBusy Kind = "busy"
	// ErrUnavailable means that the peer did not answer, or cannot know the answer now. The request
	// may or may not have been carried out.
	ErrUnavailable Kind = "unavailable"
	// ErrRefused means that the request is valid and authorized, but unsafe or impossible in the
	// current state. Nothing was changed.
	ErrRefused Kind = "refused"
	// ErrDenied means that the caller or the called peer has the wrong identity.
	ErrDenied Kind = "denied"
	// ErrUnsupported means that this driver, host or version lacks the feature.
	ErrUnsupported Kind = "unsupported"
	// ErrDamaged means that stored data is proven to be damaged or cut short. It is never the result of a failure to read that data.
	ErrDamaged Kind = "damaged"
)

// Error returns the name of the kind.
func (k Kind) Error() string { return string(k) }

// kindError is an error with a Kind. Unwrap returns the kind first, so that KindOf finds the
// outermost kind.
type kindError struct {
	kind Kind
	err  error
}

func (e *kindError) Error() string   { return e.err.Error() }
func (e *kindError) Unwrap() []error { return []error{e.kind, e.err} }

// Errorf is like remediation.Errorf, including %w, but attaches a kind. The kind is not part of the text.
// If kinds are nested, KindOf returns the outermost.
func Errorf(kind Kind, format string, args ...any) error {
	return &kindError{kind: kind, err: remediation.Errorf(format, args...)}
}

// KindOf returns the outermost kind of err, or "" if err is nil or has no kind. An error without a
// kind is either a bug or unclassified.
func KindOf(err error) Kind {
	if k, ok := errors.AsType[Kind](err); ok {
		return k
	}
	return ""
}

// unknownError marks an error that is neither yes nor no.
type unknownError struct{ error }

func (e unknownError) Unwrap() error { return e.error }

// Unknownf returns an ErrUnavailable for a request that got no answer, as after a timeout or a lost connection. A run
// retries for wait.UnreachableTimeout, and rolls nothing back meanwhile. A refused connection or an exit code is an answer.
func Unknownf(format string, args ...any) error {
	return unknownError{Errorf(ErrUnavailable, format, args...)}
}

// IsUnknown reports whether err comes from Unknownf, and has not been given another kind since.
func IsUnknown(err error) bool {
	_, marked := errors.AsType[unknownError](err)
	return marked && KindOf(err) == ErrUnavailable
}
