// Package report writes one Markdown file about a fleet, which people can attach to a public bug report. It uploads
// nothing.
//
// The file has only the fields of the type content. No Spec and no configuration is read for it. Messages can quote
// both, so a message gets in only through a vocabulary.
//
// The package also writes the support bundle, which adds logs to that report, and which a person must read before sharing it.
package report

import (
	"context"
	"fmt"
	"time"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// Row is the result of one test.
type Row struct {
	// Name is a constant of the program. State is passed, failed or skipped.
	Name, State string
	Took        time.Duration
	// Text may quote a guest. The report has its first line, as far as the vocabulary allows.
	Text string
}

// Write asks a controller for the state of the fleet, writes the report, and says so on stderr. If no controller
// answers, the report says that, and Write succeeds. rows may be nil.
func Write(ctx context.Context, env *command.Env, file string, rows []Row) error {
	text := renderMarkdown(contentOf(collectAnswers(ctx, env), rows, env.Now()))
	if err := CheckPath(file); err != nil {
		return err
	}
	if err := durable.Rewrite(file, []byte(text)); err != nil {
		return reportFile.unwritableError(file, err)
	}
	fmt.Fprintf(env.ErrOut, "Wrote the report to %s. Nothing was uploaded.\n", file)
	return nil
}
