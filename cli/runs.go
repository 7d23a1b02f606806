package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/outline"
	"github.com/homeiac/homelab/internal/text/human"
)

// runDoc is one run in JSON.
type runDoc struct {
	Run     int64            `json:"run"`
	By      string           `json:"by"`
	What    string           `json:"what"`
	Started *string          `json:"started"`
	Ended   *string          `json:"ended"`
	State   string           `json:"state"`
	Summary *show.SummaryDoc `json:"summary"`
	// Progress is what an active run has reported last.
	Progress string `json:"progress,omitempty"`
}

func runJSON(r *controllerv1.RunRecord) runDoc {
	doc := runDoc{
		Run: r.GetRun(), By: r.GetBy(), What: r.GetWhat(), State: r.GetState(), Progress: r.GetProgress(),
		Started: terminal.TimestampOrNull(r.GetStarted()), Ended: terminal.TimestampOrNull(r.GetEnded()),
	}
	if r.GetSummary() != nil {
		s := show.SummaryJSON(r.GetSummary())
		doc.Summary = &s
	}
	return doc
}

func runsCommand(env *command.Env) *cobra.Command {
	var limit int32
	cmd := &cobra.Command{
		Use: "runs", Short: "Show the latest runs", Args: cobra.NoArgs,
		Long: `runs lists the latest applies and other changes, newest first, and who made them. A run
is running, done, partial, failed or interrupted.`,
		Example: "  hlctl runs\n  hlctl runs show 17\n  hlctl runs follow",
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := command.Ask(cmd.Context(), env, client.Controller.ListRuns, &controllerv1.ListRunsRequest{Limit: limit})
			if err != nil {
				return err
			}

			docs := []runDoc{}
			for _, r := range resp.GetRuns() {
				docs = append(docs, runJSON(r))
			}
			return env.Print(docs, func() { showRuns(env.Terminal, resp.GetRuns()) })
		},
	}
	cmd.Flags().Int32Var(&limit, "limit", 20, "the maximum number of runs to show")

	follow := func(use, short, long string, follow bool) *cobra.Command {
		name, _, _ := strings.Cut(use, " ")
		return &cobra.Command{
			Use: use, Short: short, Long: long, Args: cobra.MaximumNArgs(1),
			Example: fmt.Sprintf("  hlctl runs %s\n  hlctl runs %s 17", name, name),
			RunE: func(cmd *cobra.Command, args []string) error {
				var run int64
				if len(args) == 1 {
					n, err := strconv.ParseInt(args[0], 10, 64)
					if err != nil || n < 1 {
						return fmt.Errorf("there is no run %q; to list them: hlctl runs", args[0])
					}
					run = n
				}
				return followRun(cmd.Context(), env, run, follow)
			},
		}
	}

	cmd.AddCommand(
		follow("show [RUN]", "Show what a run did (default the latest)",
			"show prints everything that happened in a run, with each command that ran on the hosts.\nAt the end, it draws how long each step took, and names the slowest.", false),
		follow("follow [RUN]", "Watch a run until it ends (default the active one)",
			"follow shows a run from its start until it ends. Ctrl-C does not stop the run.\nWithout RUN, follow prefers a run that a user has started.", true),
	)
	return cmd
}

func showRuns(term *terminal.Terminal, runs []*controllerv1.RunRecord) {
	if len(runs) == 0 {
		term.Println("There are no runs yet.  hlctl apply -f homelab.yaml")
		return
	}

	colours := map[string]string{"done": terminal.Green, "partial": terminal.Yellow, "failed": terminal.Red, "interrupted": terminal.Red, "running": terminal.Yellow}
	var rows [][]terminal.Cell
	for _, r := range runs {
		// Next to TOOK, an age without "ago" reads as a duration.
		started := strings.Replace(terminal.FormatPast(terminal.Time(r.GetStarted()), term.Now()), ")", " ago)", 1)
		took := ""
		if r.GetEnded() != nil {
			took = show.ShortDuration(r.GetEnded().AsTime().Sub(terminal.Time(r.GetStarted())))
		}
		rows = append(rows, []terminal.Cell{
			terminal.Plain(fmt.Sprint(r.GetRun())), {Text: r.GetState(), Colour: colours[r.GetState()]}, terminal.Plain(started),
			terminal.Plain(took), terminal.Plain(r.GetBy()), terminal.Plain(human.Join(": ", r.GetWhat(), stepCountsText(r.GetSummary()), r.GetProgress())),
		})
	}
	term.PrintTable([]string{"RUN", "STATE", "STARTED", "TOOK", "BY", "WHAT, STEPS"}, rows)
}

// stepCountsText counts the steps of a run by their result.
func stepCountsText(s *homelabv1.Summary) string {
	return strings.Join(outline.FormatCounts(
		outline.LabelledCount{N: int(s.GetDone()), Word: "done"}, outline.LabelledCount{N: int(s.GetSkipped()), Word: "skipped"},
		outline.LabelledCount{N: int(s.GetRefused()), Word: "refused"}, outline.LabelledCount{N: int(s.GetFailed()), Word: "failed"},
	), ", ")
}

func followRun(ctx context.Context, env *command.Env, run int64, follow bool) error {
	c, err := env.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()

	stream, err := c.FollowRun(ctx, &controllerv1.FollowRunRequest{Run: run, Follow: follow})
	if err != nil {
		return err
	}

	js := &show.JSONLines{Out: env.Out, YAML: env.Format == "yaml"}
	log := &eventLog{term: env.Terminal}
	line := &show.Timeline{}
	for {
		resp, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}

		switch part := resp.GetPart().(type) {
		case *controllerv1.FollowRunResponse_Event:
			if env.Format == "table" {
				log.printEvent(part.Event)
				line.RecordEvent(part.Event)
			} else {
				js.ShowEvent(part.Event, true)
			}
		case *controllerv1.FollowRunResponse_Record:
			if env.Format == "table" {
				if !follow {
					line.Print(env.Out, env.Columns)
				}
				showRecord(env.Terminal, part.Record)
			} else {
				js.PrintDoc(map[string]runDoc{"run": runJSON(part.Record)})
			}
		}
	}
}

func showRecord(term *terminal.Terminal, r *controllerv1.RunRecord) {
	text := fmt.Sprintf("run %d by %s: %s", r.GetRun(), r.GetBy(), r.GetState())
	if r.GetEnded() != nil && r.GetStarted() != nil {
		text += " in " + show.ShortDuration(r.GetEnded().AsTime().Sub(r.GetStarted().AsTime()))
	}
	if sum := stepCountsText(r.GetSummary()); sum != "" {
		text += " (steps: " + sum + ")"
	}
	if r.GetState() == "running" {
		text += "   hlctl runs follow " + fmt.Sprint(r.GetRun())
	}
	term.Println(text)
}
