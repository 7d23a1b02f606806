package step

import "context"

type reporterKey struct{}

// NewContext returns the context of a step that is shown as phase. Connections that are opened with it wait for a guest that stalls.
func (e Emit) NewContext(ctx context.Context, phase string) context.Context {
	return context.WithValue(ctx, reporterKey{}, func(text string) { e.Progress(phase, text) })
}

// IsStepContext reports whether ctx belongs to a step.
func IsStepContext(ctx context.Context) bool { return ctx.Value(reporterKey{}) != nil }

// ReportWait tells the user what the step of ctx is waiting for.
func ReportWait(ctx context.Context, text string) {
	if report, ok := ctx.Value(reporterKey{}).(func(string)); ok {
		report(text)
	}
}
