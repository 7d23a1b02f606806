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
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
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
}

func runJSON(r *controllerv1.RunRecord) runDoc {
	doc := runDoc{Run: r.GetRun(), By: r.GetBy(), What: r.GetWhat(), Started: terminal.TimeOrNull(terminal.Time(r.GetStarted())), Ended: terminal.TimeOrNull(terminal.Time(r.GetEnded())), State: r.GetState()}
	if r.GetSummary() != nil {
		s := show.SummaryJSON(r.GetSummary())
		doc.Summary = &s
	}
	return doc
}

func (a *app) runsCommand() *cobra.Command {
	var limit int32
	cmd := &cobra.Command{
		Use: "runs", Short: "Show the latest runs", Args: cobra.NoArgs,
		Long: `runs lists the latest applies and other changes, newest first, and who made them. A run
is running, done, partial, failed or interrupted.`,
		Example: "  hlctl runs\n  hlctl runs show 17\n  hlctl runs follow",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.Connect(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			resp, err := client.Ask(cmd.Context(), c.ListRuns, &controllerv1.ListRunsRequest{Limit: limit})
			if err != nil {
				return err
			}
			docs := []runDoc{}
			for _, r := range resp.GetRuns() {
				docs = append(docs, runJSON(r))
			}
			return a.Print(docs, func() { a.showRuns(resp.GetRuns()) })
		},
	}
	cmd.Flags().Int32Var(&limit, "limit", 20, "how many at most")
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
				return a.followRun(cmd.Context(), run, follow)
			},
		}
	}
	cmd.AddCommand(
		follow("show [RUN]", "Show what a run did (default the latest)",
			"show prints everything that happened in a run, with each command that ran on the hosts.\nAt the end, it draws how long each step took, and names the slowest.", false),
		follow("follow [RUN]", "Watch a run until it ends (default the latest)",
			"follow shows a run from its start until it ends. Ctrl-C does not stop the run.", true),
	)
	return cmd
}

func (a *app) showRuns(runs []*controllerv1.RunRecord) {
	if len(runs) == 0 {
		fmt.Fprintln(a.Out, "There are no runs yet.  hlctl apply -f homelab.yaml")
		return
	}
	colours := map[string]string{"done": terminal.Green, "partial": terminal.Yellow, "failed": terminal.Red, "interrupted": terminal.Red, "running": terminal.Yellow}
	var rows [][]terminal.Cell
	for _, r := range runs {
		took := ""
		if r.GetEnded() != nil {
			took = show.Brief(r.GetEnded().AsTime().Sub(terminal.Time(r.GetStarted())))
		}
		rows = append(rows, []terminal.Cell{
			terminal.Plain(fmt.Sprint(r.GetRun())), {Text: r.GetState(), Colour: colours[r.GetState()]}, terminal.Plain(terminal.Ago(terminal.Time(r.GetStarted()), a.Now())),
			terminal.Plain(took), terminal.Plain(r.GetBy()), terminal.Plain(strings.Trim(r.GetWhat()+": "+sumText(r.GetSummary()), ": ")),
		})
	}
	a.Table([]string{"RUN", "STATE", "STARTED", "TOOK", "BY", "WHAT, STEPS"}, rows)
}

// sumText formats the counts of a run's summary.
func sumText(s *homelabv1.Summary) string {
	return strings.Join(show.Parts(
		show.Part{N: int(s.GetDone()), Word: "done"}, show.Part{N: int(s.GetUnchanged()), Word: "unchanged"}, show.Part{N: int(s.GetSkipped()), Word: "skipped"},
		show.Part{N: int(s.GetRefused()), Word: "refused"}, show.Part{N: int(s.GetFailed()), Word: "failed"},
	), ", ")
}

func (a *app) followRun(ctx context.Context, run int64, follow bool) error {
	c, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	stream, err := c.FollowRun(ctx, &controllerv1.FollowRunRequest{Run: run, Follow: follow})
	if err != nil {
		return err
	}
	js := &show.JSONLines{Out: a.Out, YAML: a.Format == "yaml"}
	told, line := &eventLog{a: a}, &show.Timeline{}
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
			if a.Format == "table" {
				told.event(part.Event)
				line.Event(part.Event)
			} else {
				js.Event(part.Event, true)
			}
		case *controllerv1.FollowRunResponse_Record:
			if a.Format == "table" {
				if !follow {
					line.Print(a.Out, 80)
				}
				a.showRecord(part.Record)
			} else {
				js.Line(map[string]runDoc{"run": runJSON(part.Record)})
			}
		}
	}
}

func (a *app) showRecord(r *controllerv1.RunRecord) {
	text := fmt.Sprintf("run %d by %s: %s", r.GetRun(), r.GetBy(), r.GetState())
	if sum := sumText(r.GetSummary()); sum != "" {
		text += ", " + sum
	}
	if r.GetEnded() != nil && r.GetStarted() != nil {
		text += " in " + show.Brief(r.GetEnded().AsTime().Sub(r.GetStarted().AsTime()))
	}
	if r.GetState() == "running" {
		text += "   hlctl runs follow " + fmt.Sprint(r.GetRun())
	}
	fmt.Fprintln(a.Out, text)
}

// eventLog prints the events of a run as lines of a log. It drops repeated progress texts, which a waiting step
// sends every few seconds.
type eventLog struct {
	a        *app
	last     map[string]string // the last progress text, by step
	throttle show.Throttle
}

// eventWords are the labels of the kinds of events.
var eventWords = map[homelabv1.EventKind]string{
	homelabv1.EventKind_EVENT_KIND_RUN_STARTED:   "run",
	homelabv1.EventKind_EVENT_KIND_RUN_ENDED:     "ended",
	homelabv1.EventKind_EVENT_KIND_STEP_STARTED:  "started",
	homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS: "",
	homelabv1.EventKind_EVENT_KIND_STEP_DONE:     "done",
	homelabv1.EventKind_EVENT_KIND_STEP_FAILED:   "failed",
	homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED:  "skipped",
	homelabv1.EventKind_EVENT_KIND_CALL:          "call",
	homelabv1.EventKind_EVENT_KIND_WAITING:       "waiting",
}

func (t *eventLog) event(e *homelabv1.Event) {
	word, ok := eventWords[e.GetKind()]
	switch {
	case e.GetKind() == homelabv1.EventKind_EVENT_KIND_NOTE:
		word = e.GetNote()
	case !ok:
		word = human.Word(e.GetKind(), "EVENT_KIND_")
	}
	text := e.GetText()
	switch e.GetKind() {
	case homelabv1.EventKind_EVENT_KIND_CALL:
		text = show.CallLine(e.GetCall())
	case homelabv1.EventKind_EVENT_KIND_WAITING:
		text = strings.TrimPrefix(text, "waiting: ")
	case homelabv1.EventKind_EVENT_KIND_STEP_STARTED:
		t.throttle.Begin(e)
	case homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS:
		if strings.HasPrefix(e.GetStep(), "fetch/") && !t.throttle.Due(e) {
			return
		}
		text = strings.TrimSpace(e.GetPhase() + "  " + text)
		if t.last[e.GetStep()] == text {
			return
		}
		if t.last == nil {
			t.last = map[string]string{}
		}
		t.last[e.GetStep()] = text
	}
	name := e.GetGuest()
	if name == "" {
		name = e.GetHost()
	}
	if took := e.GetTook().AsDuration(); e.GetTook() != nil && e.GetKind() != homelabv1.EventKind_EVENT_KIND_CALL {
		text += "  " + show.Brief(took)
	}
	line := fmt.Sprintf("%s  %-9s  %-8s  %s", terminal.Time(e.GetTime()).Local().Format("15:04:05"), word, name, strings.ReplaceAll(text, "\n", "\n    "))
	fmt.Fprintln(t.a.Out, strings.TrimRight(line, " "))
}
