package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/outline"
	"github.com/homeiac/homelab/internal/present/phases"
	"github.com/homeiac/homelab/internal/text/human"
)

// runDoc is a request, or one of its runs, in JSON.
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
	// Phases are the runs of a request that has several.
	Phases []runDoc `json:"phases,omitempty"`
}

// joinPhases returns a record that stands for a whole request.
func joinPhases(p phases.Phases, now time.Time) *controllerv1.RunRecord {
	if len(p) == 1 {
		return p[0]
	}

	whole := proto.CloneOf(p[0])
	whole.State = p.State(now)
	whole.Summary = p.Summary()
	whole.Progress = p.Last().GetProgress()
	whole.Ended = p.Last().GetEnded()
	if whole.GetState() == "running" {
		whole.Ended = nil
	}
	return whole
}

func requestJSON(p phases.Phases, now time.Time) runDoc {
	doc := runJSON(joinPhases(p, now))
	if len(p) > 1 {
		for _, r := range p {
			doc.Phases = append(doc.Phases, runJSON(r))
		}
	}
	return doc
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
			resp, err := command.Ask(cmd.Context(), env, client.Controller.ListRuns, &controllerv1.ListRunsRequest{Limit: phases.AllRuns})
			if err != nil {
				return err
			}

			requests := phases.Group(resp.GetRuns())
			if limit > 0 {
				requests = requests[:min(int(limit), len(requests))]
			}
			docs := []runDoc{}
			for _, p := range requests {
				docs = append(docs, requestJSON(p, env.Now()))
			}
			return env.Print(docs, func() { showRuns(env.Terminal, requests) })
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

func showRuns(term *terminal.Terminal, requests []phases.Phases) {
	if len(requests) == 0 {
		term.Println("There are no runs yet.  hlctl apply -f homelab.yaml")
		return
	}

	colours := map[string]string{"done": terminal.Green, "partial": terminal.Yellow, "failed": terminal.Red, "interrupted": terminal.Red, "running": terminal.Yellow}
	var rows [][]terminal.Cell
	for _, p := range requests {
		r := joinPhases(p, term.Now())
		// Next to TOOK, an age without "ago" reads as a duration.
		started := strings.Replace(terminal.FormatPast(terminal.Time(r.GetStarted()), term.Now()), ")", " ago)", 1)
		took := ""
		if r.GetEnded() != nil {
			took = show.ShortDuration(r.GetEnded().AsTime().Sub(terminal.Time(r.GetStarted())))
		}
		rows = append(rows, []terminal.Cell{
			terminal.Plain(fmt.Sprint(r.GetRun())), {Text: r.GetState(), Colour: colours[r.GetState()]}, terminal.Plain(started),
			terminal.Plain(took), terminal.Plain(r.GetBy()), terminal.Plain(human.Join(": ", r.GetWhat(), phaseCountsText(p), r.GetProgress())),
		})
	}
	term.PrintTable([]string{"RUN", "STATE", "STARTED", "TOOK", "BY", "WHAT, STEPS"}, rows)
}

// phaseCountsText counts the steps of a request, and its phases if it has several.
func phaseCountsText(p phases.Phases) string {
	if len(p) == 1 {
		return stepCountsText(p.Summary())
	}
	return human.Join(" in ", stepCountsText(p.Summary()), fmt.Sprint(len(p), " phases"))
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

	stream, err := c.FollowRun(ctx, &controllerv1.FollowRunRequest{Run: run, Follow: follow, AllPhases: true})
	if err != nil {
		return err
	}

	js := &show.JSONLines{Out: env.Out, YAML: env.Format == "yaml"}
	log := &eventLog{term: env.Terminal}
	line := &show.Timeline{}
	var all phases.Phases
	for {
		resp, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF) && env.Format == "table" && len(all) > 0:
			if !follow {
				line.Print(env.Out, env.Columns)
			}
			showResult(env.Terminal, all)
			return nil
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}

		switch record := resp.GetRecord(); {
		case record != nil && env.Format == "table":
			all = append(all, record)
		case record != nil:
			js.PrintDoc(map[string]runDoc{"run": runJSON(record)})
		case env.Format == "table":
			log.printEvent(resp.GetEvent())
			line.RecordEvent(resp.GetEvent())
		default:
			js.ShowEvent(resp.GetEvent(), true)
		}
	}
}

func showResult(term *terminal.Terminal, p phases.Phases) {
	r := joinPhases(p, term.Now())
	text := fmt.Sprintf("run %d by %s: %s", r.GetRun(), r.GetBy(), r.GetState())
	if r.GetEnded() != nil && r.GetStarted() != nil {
		text += " in " + show.ShortDuration(r.GetEnded().AsTime().Sub(r.GetStarted().AsTime()))
	}
	if sum := phaseCountsText(p); sum != "" {
		text += " (steps: " + sum + ")"
	}
	if r.GetState() == "running" {
		text += "   hlctl runs follow " + fmt.Sprint(r.GetRun())
	}
	term.Println(text)
}
