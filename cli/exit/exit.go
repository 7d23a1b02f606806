// Package exit defines the exit codes of hlctl, on which scripts rely.
package exit

import "errors"

// Exit codes of hlctl, relied on by scripts.
const (
	Failed  = 1
	Steps   = 2
	Partial = 3
	Exec    = 255
)

// Error ends hlctl with a code. Err is printed if it is set.
type Error struct {
	Code int
	Err  error
}

func (e *Error) Error() string {
	if e.Err == nil {
		return ""
	}
	return e.Err.Error()
}

func (e *Error) Unwrap() error { return e.Err }

// Code returns the exit code for an error: 0 for nil, the code of an Error, else Failed.
func Code(err error) int {
	var e *Error
	switch {
	case err == nil:
		return 0
	case errors.As(err, &e):
		return e.Code
	}
	return Failed
}
