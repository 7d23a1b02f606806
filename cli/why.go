package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/present/words"
)

// whyDoc is one entry of a guest's event log in JSON.
type whyDoc struct {
	Time *string `json:"time"`
	Kind string  `json:"kind"`
	Text string  `json:"text"`
	Run  *int64  `json:"run"`
}

func whyCommand(env *command.Env) *cobra.Command {
	var limit int32
	cmd := &cobra.Command{
		Use: "why GUEST", Short: "Show what happened to a guest, and why", Args: cobra.ExactArgs(1),
		Long: `why prints the history of a guest, oldest first: what was observed, what was planned as
a result, what was done, what failed, and what was skipped and why. The last line is the
guest's current state.

With -o json or yaml, the entries are a list, without that last line.`,
		Example: "  hlctl why k3s-2\n  hlctl why k3s-2 -o json | jq -r '.[] | select(.kind == \"planned\").text'",
		RunE:    func(cmd *cobra.Command, args []string) error { return runWhy(cmd.Context(), env, args[0], limit) },
	}
	cmd.Flags().Int32Var(&limit, "limit", 100, "the maximum number of recent entries to show")
	return cmd
}

func runWhy(ctx context.Context, env *command.Env, guest string, limit int32) error {
	resp, err := command.Ask(ctx, env, client.Controller.Why, &controllerv1.WhyRequest{Guest: guest, Limit: limit})
	if err != nil {
		return err
	}
	docs := []whyDoc{}
	for _, e := range resp.GetEntries() {
		docs = append(docs, whyDoc{Time: terminal.TimestampOrNull(e.GetTime()), Kind: e.GetKind(), Text: e.GetText(), Run: numberOrNull(e.GetRun())})
	}
	return env.Print(docs, func() { showWhy(env.Terminal, guest, resp) })
}

var whyColours = map[string]string{"failed": terminal.Red, "refused": terminal.Red, "parked": terminal.Red, "skipped": terminal.Yellow, "done": terminal.Green}

// showWhy prints one line for each entry of an event log. It prints the date whenever the day changes, starting from
// today.
func showWhy(term *terminal.Terminal, guest string, resp *controllerv1.WhyResponse) {
	const indent = 20
	day := term.Now()
	line := func(t time.Time, kind, colour, text string) {
		if !words.SameDay(t, day) {
			term.Println(t.Local().Format("2006-01-02"))
			day = t
		}
		term.Printf("%s  %s  %s\n", t.Local().Format("15:04:05"), term.Paint(colour, fmt.Sprintf("%-8s", kind)), term.Wrap(text, indent))
	}

	for _, e := range resp.GetEntries() {
		text := words.History(e)
		line(terminal.Time(e.GetTime()), e.GetKind(), whyColours[e.GetKind()], text)
	}
	if len(resp.GetEntries()) == 0 {
		term.Printf("There is no history of %s yet.\n", guest)
	}

	now := resp.GetNow()
	if now == nil {
		line(term.Now(), "now", terminal.Yellow, "the guest is not in the Spec that was applied last")
		return
	}

	health := words.Health(now)
	text := health
	more := conditionText(term, now)
	if more != "" && now.GetSince() == nil {
		text += ":"
	}
	text = strings.TrimSpace(text + " " + more)
	switch {
	case now.GetParked() != "":
		text += "\nrepair is suspended: " + now.GetParked()
	case health == "unhealthy" && now.GetPolicy() != "":
		text += "; policy " + now.GetPolicy()
	case health == "healthy":
		text += fmt.Sprintf(", VM %d on %s", now.GetVmid(), now.GetHost())
	}
	line(term.Now(), "now", healthColours[health], text)
}
