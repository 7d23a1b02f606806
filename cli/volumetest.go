package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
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
	req := &controllerv1.TestVolumesRequest{}
	cmd := &cobra.Command{
		Use: "test [GUEST|VOLUME...]", Short: "Check that the newest backups hold the files",
		Long: `test reads each guest's newest backup in full. It counts the files of each volume, and
checks each SQLite database. No live file changes, and nothing restarts.

A volume fails if a database is damaged or emptied, or if it has lost all its files, or
more than half and at least 20. The newest backup that has passed is protected from
pruning until another one passes. After --accept VOLUME, later tests compare that volume
with the accepted number of files.

Exit code 0 if all volumes have passed, and 3 if one has failed or was not tested.`,
		Example: "  hlctl volumes test\n  hlctl volumes test --accept worker",
		RunE: func(cmd *cobra.Command, guests []string) error {
			req.Guests = guests
			return testVolumes(cmd.Context(), env, req, o)
		},
	}

	addRunFlags(cmd, &o)
	cmd.Flags().BoolVar(&req.Accept, "accept", false, "accept what has failed the last test as the new state, and test again")
	return cmd
}

func testVolumes(ctx context.Context, env *command.Env, req *controllerv1.TestVolumesRequest, o applyOptions) error {
	c, err := env.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := confirmTest(ctx, env, c, req, o); err != nil {
		return err
	}

	req.StopId = rand.Text()
	results, err := followTest(ctx, env, c, req, o)
	if ctx.Err() != nil {
		_, err = stopRequest(ctx, c, req.GetStopId())
		err = errors.Join(errors.New("interrupted"), err)
	} else if errors.Is(err, errdefs.ErrUnavailable) {
		err = fmt.Errorf("%w\n  if the controller is still running, it continues without hlctl; to see the results: hlctl volumes", err)
	}
	if err != nil && len(results) == 0 {
		return err
	}
	docs := []*volumeTestDoc{}
	for _, t := range results {
		docs = append(docs, volumeTestJSON(t))
	}
	err = errors.Join(err, env.Print(docs, func() { showTestResults(env, results) }))

	if err == nil && slices.ContainsFunc(results, func(t *homelabv1.VolumeTest) bool { return t.GetOutcome() != homelabv1.TestOutcome_TEST_OUTCOME_PASSED }) {
		return &exit.Error{Code: exit.Partial}
	}
	return err
}

// confirmTest shows the plan of a test, and asks for it unless it does nothing.
func confirmTest(ctx context.Context, env *command.Env, c *client.Controller, req *controllerv1.TestVolumesRequest, o applyOptions) error {
	asked := proto.CloneOf(req)
	asked.DryRun = true
	stream, err := c.TestVolumes(ctx, asked)
	if err != nil {
		return err
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}

	var p command.ClientPlan
	var lines []string
	for _, s := range first.GetPlan().GetSteps() {
		p.Add(command.Step{Action: "test", Host: s.GetHost(), Object: s.GetGuest(), Reason: s.GetReason()})
		lines = append(lines, env.Wrap(s.GetGuest()+": test "+s.GetReason(), 2))
	}
	for _, n := range first.GetPlan().GetNotes() {
		if n.GetKind() == homelabv1.NoteKind_NOTE_KIND_WARNING {
			p.Warn(n.GetText())
		} else {
			p.Skip(n.GetHost(), n.GetText())
		}
		lines = append(lines, env.Wrap(n.GetGuest()+": "+n.GetText(), 2))
	}

	doesNothing := len(p.Steps) == 0 && !req.GetAccept()
	if doesNothing && !o.dryRun {
		return nil // the results give the reasons
	}
	if env.Format == "table" {
		env.Println(strings.Join(lines, "\n"))
	}
	if o.dryRun {
		return env.EndDryRun(p)
	}
	return confirmer{env.Printer, o}.askYesNo(ctx, "No live file changes, and nothing restarts. Do it?", "")
}

// followTest shows the progress of a test like that of a run. It also returns the results so far with an error.
func followTest(ctx context.Context, env *command.Env, c *client.Controller, req *controllerv1.TestVolumesRequest, o applyOptions) (results []*homelabv1.VolumeTest, _ error) {
	stream, err := c.TestVolumes(ctx, req)
	if err != nil {
		return nil, err
	}
	first, err := stream.Recv()
	if err != nil {
		return nil, err
	}

	plan := &homelabv1.Plan{}
	for _, s := range first.GetPlan().GetSteps() {
		plan.Steps = append(plan.Steps, &homelabv1.Step{Id: s.GetId(), Guest: s.GetGuest(), Host: s.GetHost()})
	}
	state := show.NewRunState(plan)
	var view show.View = show.NoView{}
	if env.Format == "table" {
		view = env.Verbose(o.verbose).NewView(state)
	}
	defer view.Close()

	state.RecordEvent(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_RUN_STARTED}, env.Now())
	for {
		resp, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return results, nil
		case err != nil:
			return results, err
		case resp.GetEvent() != nil:
			view.ShowEvent(resp.GetEvent(), state.RecordEvent(resp.GetEvent(), env.Now()))
		}
		results = append(results, resp.GetResults()...)
	}
}

func showTestResults(env *command.Env, results []*homelabv1.VolumeTest) {
	if len(results) == 0 {
		env.Println("There is no volume or data disk to test.")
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
	env.PrintTable([]string{"VOLUME", "BACKUP", "RESULT", ""}, rows)
}
