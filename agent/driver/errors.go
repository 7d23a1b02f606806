package driver

import "github.com/homeiac/homelab/internal/errdefs"

// Kind is the kind of an error. It tells the agent what to do next, and errors.Is finds it.
type Kind = errdefs.Kind

// The kinds of the errors that a driver returns.
const (
	// ErrInvalid means that the request is wrong, and can never succeed.
	ErrInvalid = errdefs.ErrInvalid
	// ErrNotFound means that the VM does not exist. A failed search is ErrUnavailable.
	ErrNotFound = errdefs.ErrNotFound
	// ErrExists means that the object to create exists already.
	ErrExists = errdefs.ErrExists
	// ErrBusy means that a lock, a task or another call held the VM until the deadline.
	ErrBusy = errdefs.ErrBusy
	// ErrUnavailable means that the result is unknown: the change may or may not have happened.
	ErrUnavailable = errdefs.ErrUnavailable
	// ErrRefused means that nothing was changed. The text of the error must say why.
	ErrRefused = errdefs.ErrRefused
	// ErrDenied means that the caller may not make this call.
	ErrDenied = errdefs.ErrDenied
	// ErrUnsupported means that the driver does not have this feature.
	ErrUnsupported = errdefs.ErrUnsupported
)

// Errorf is fmt.Errorf for an error of a kind. The kind is not part of the text.
func Errorf(kind Kind, format string, args ...any) error {
	return errdefs.Errorf(kind, format, args...)
}
