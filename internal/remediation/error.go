package remediation

import "fmt"

// Error is an error whose text contains fixes.
type Error interface {
	error
	Fixes() []Fix
}

// advisedError is an error with fixes. They include those of its cause.
type advisedError struct {
	text  Text
	cause error
}

func (e *advisedError) Error() string { return e.text.Words }
func (e *advisedError) Unwrap() error { return e.cause }
func (e *advisedError) Fixes() []Fix  { return e.text.Fixes }

// Errorf is like fmt.Errorf, and keeps the fixes among its arguments as Textf does:
//
//	Errorf("guest %s is stopped; %v", name, Start.To("to start it", name))
func Errorf(format string, args ...any) error {
	return WithFixes(fmt.Errorf(format, args...), fixesAmong(args))
}

// WithFixes returns err with the fixes that its text already contains. err may be nil.
func WithFixes(err error, fixes []Fix) error {
	if err == nil || len(fixes) == 0 {
		return err
	}
	return &advisedError{Text{Words: err.Error(), Fixes: fixes}, err}
}

// FixesIn returns the fixes of an error, however it is wrapped or joined. err may be nil.
func FixesIn(err error) (fixes []Fix) {
	switch err := err.(type) { //nolint:errorlint // errors.As would find only the first of joined errors
	case Error:
		return err.Fixes()
	case interface{ Unwrap() error }:
		return FixesIn(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, one := range err.Unwrap() {
			fixes = append(fixes, FixesIn(one)...)
		}
	}
	return fixes
}

// TextOf returns the text of an error, with its fixes.
func TextOf(err error) Text { return Text{Words: err.Error(), Fixes: FixesIn(err)} }

// ForSpec returns err with its fixes meant for one of several Specs. err may be nil, and an empty name changes nothing.
func ForSpec(err error, name string) error {
	if name == "" || len(FixesIn(err)) == 0 {
		return err
	}
	return &advisedError{TextOf(err).ForSpec(name), err}
}
