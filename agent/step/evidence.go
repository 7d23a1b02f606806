package step

import (
	"context"
	"errors"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// outputError is the failure of a program, with its output.
type outputError struct {
	error
	output *homelabv1.Evidence
}

func (e outputError) Unwrap() error { return e.error }

// WithOutput returns err with a program's output, which is kept as evidence if err fails the step. The message stays the same.
func WithOutput(err error, output *homelabv1.Evidence) error {
	return outputError{err, output}
}

// OutputOf returns the output in an error, or nil.
func OutputOf(err error) *homelabv1.Evidence {
	failure, _ := errors.AsType[outputError](err)
	return failure.output
}

type rollbackKey struct{}

// OnRollback returns a context in which AnnounceRollback calls collect.
func OnRollback(ctx context.Context, collect func(context.Context)) context.Context {
	return context.WithValue(ctx, rollbackKey{}, collect)
}

// AnnounceRollback has the step's evidence collected now, before a rollback buries it.
func AnnounceRollback(ctx context.Context) {
	if collect, ok := ctx.Value(rollbackKey{}).(func(context.Context)); ok {
		collect(ctx)
	}
}
