package cli

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/human"
)

// volumeTestDoc is the test of a volume's backup in JSON. Result is passed, failed, not-tested or never.
type volumeTestDoc struct {
	Spec            string   `json:"spec,omitempty"`
	Target          string   `json:"target"`
	Guest           string   `json:"guest"`
	Result          string   `json:"result"`
	Reason          string   `json:"reason"`
	Archive         string   `json:"archive"`
	Files           int64    `json:"files"`
	Bytes           int64    `json:"bytes"`
	IntactDatabases int32    `json:"intactDatabases"`
	Damaged         []string `json:"damaged"`
	NotChecked      []string `json:"notChecked"`
	PassedAt        *string  `json:"passedAt"`
	GoodArchive     string   `json:"goodArchive"`
}

func volumeTestJSON(t *homelabv1.VolumeTest) *volumeTestDoc {
	if t == nil {
		return nil
	}

	c := t.GetContent()
	doc := &volumeTestDoc{
		Spec: t.GetSpec(), Target: t.GetName(), Guest: t.GetGuest(),
		Result: human.Word(t.GetOutcome(), "TEST_OUTCOME_"), Reason: t.GetReason(), Archive: t.GetArchive().GetVolid(),
		Files: c.GetFiles(), Bytes: c.GetBytes(), IntactDatabases: c.GetIntactDatabases(), Damaged: terminal.EmptyIfNil(c.GetDamaged()),
		NotChecked: terminal.EmptyIfNil(c.GetUnchecked()), PassedAt: terminal.TimestampOrNull(t.GetPassed()), GoodArchive: t.GetGood().GetVolid(),
	}
	if t.GetOutcome() == homelabv1.TestOutcome_TEST_OUTCOME_UNSPECIFIED {
		doc.Result = "never"
	}
	return doc
}

func volumesTestCommand(env *command.Env) *cobra.Command {
	var o applyOptions
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_TEST_VOLUMES}
	cmd := &cobra.Command{
		Use: "test [GUEST|VOLUME...]", Short: "Check that the newest backups hold the files",
		Long: `test reads each guest's newest backup in full. It counts the files of each volume, and
checks each SQLite database. No live file changes, and nothing restarts.

A volume fails if a database is damaged or emptied, or if it has lost all its files, or
more than half and at least 20. The newest backup that has passed is held until another
one passes. After --accept VOLUME, only a loss of half of what is left counts.

Exit code 0 if all volumes have passed, and 3 if one has failed or was not tested.`,
		Example: "  hlctl volumes test\n  hlctl volumes test --accept worker",
		RunE: func(cmd *cobra.Command, names []string) error {
			op.Names = names
			return testVolumes(cmd.Context(), env, op, o)
		},
	}

	addRunFlags(cmd, &o)
	cmd.Flags().BoolVar(&op.Accept, "accept", false, "accept a loss of files, or what has failed the last test, as the new state")
	return cmd
}

func testVolumes(ctx context.Context, env *command.Env, op *controllerv1.Operation, o applyOptions) error {
	var results []*homelabv1.VolumeTest
	isComplete := true
	err := executeForDocument(ctx, env, op, o, func(resp *controllerv1.ApplyResponse) {
		results = append(results, resp.GetSummary().GetTests()...)
		isComplete = isComplete && show.ApplyExitError(resp.GetSummary()) == nil
	})
	if o.dryRun || (err != nil && len(results) == 0) {
		return err
	}

	docs := []*volumeTestDoc{}
	for _, t := range results {
		docs = append(docs, volumeTestJSON(t))
		isComplete = isComplete && t.GetOutcome() == homelabv1.TestOutcome_TEST_OUTCOME_PASSED
	}
	err = errors.Join(err, env.Print(docs, func() { showTestResults(env, results) }))
	if err == nil && !isComplete {
		return &exit.Error{Code: exit.Partial}
	}
	return err
}

func showTestResults(env *command.Env, results []*homelabv1.VolumeTest) {
	if len(results) == 0 {
		env.Println("No volume or data disk was tested.")
		return
	}

	var rows [][]terminal.Cell
	for _, group := range words.GroupUnreadVolumes(results) {
		t := group.Test
		backup := "-"
		if t.GetArchive() != nil {
			backup = words.BackupTime(t.GetArchive().GetAt().AsTime(), env.Now())
		}

		lines := []string{words.TestResult(t)}
		for _, text := range t.GetContent().GetUnchecked() {
			lines = append(lines, "not checked: "+text)
		}
		if t.GetOutcome() == homelabv1.TestOutcome_TEST_OUTCOME_FAILED {
			goBack, accept := words.FailedTestFixes(t, env.Now())
			lines = append(lines, goBack.ForSpec(t.GetSpec()).String(), accept.ForSpec(t.GetSpec()).String())
		}

		outcome := strings.ReplaceAll(human.Word(t.GetOutcome(), "TEST_OUTCOME_"), "-", " ")
		rows = append(rows, terminal.PlainRow(human.Join(": ", t.GetSpec(), t.GetName()), backup, outcome, strings.Join(lines, "\n")))
		for _, name := range group.Names[1:] {
			rows = append(rows, terminal.PlainRow(human.Join(": ", t.GetSpec(), name), backup, outcome, "for the same reason"))
		}
	}
	env.Println("")
	env.PrintTable([]string{"VOLUME", "BACKUP", "RESULT", ""}, rows)
}
