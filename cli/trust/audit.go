package trust

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// auditDoc is one entry of the audit log in JSON.
type auditDoc struct {
	Time       *string  `json:"time"`
	Who        string   `json:"who"`
	Method     string   `json:"method"`
	What       string   `json:"what"`
	On         []string `json:"on"`
	Result     string   `json:"result"`
	Text       string   `json:"text"`
	Count      int32    `json:"count"`
	Ended      *string  `json:"ended"`
	Controller string   `json:"controller"`
}

func auditJSON(e *controllerv1.AuditEntry) auditDoc {
	return auditDoc{
		Time: terminal.TimestampOrNull(e.GetTime()), Who: e.GetWho(), Method: e.GetMethod(), What: e.GetWhat(),
		On: append([]string{}, e.GetOn()...), Result: e.GetResult(), Text: e.GetText(), Count: e.GetCount(),
		Ended: terminal.TimestampOrNull(e.GetEnded()), Controller: e.GetController(),
	}
}

// AuditCommand returns hlctl audit.
func AuditCommand(env *command.Env) *cobra.Command {
	var limit int32
	var since, by string
	cmd := &cobra.Command{
		Use: "audit", Short: "Show who changed what, and who read secrets", Args: cobra.NoArgs,
		Long: `audit lists all calls that change something or read a secret, newest first: who made
them, on which guests, hosts and images, and the result. Refused calls are listed too.
The latest 10,000 are kept, without the text of the Spec, the arguments of commands or
secrets.`,
		Example: "  hlctl audit\n  hlctl audit --since 2h\n  hlctl audit --by laptop --since 2026-11-01 -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			req := &controllerv1.ListAuditRequest{Limit: limit, By: by}
			if since != "" {
				at, err := command.ParseSince(since, env.Now())
				if err != nil {
					return err
				}
				req.Since = timestamppb.New(at)
			}

			resp, err := command.Ask(cmd.Context(), env, client.Controller.ListAudit, req)
			if err != nil {
				return err
			}

			docs := []auditDoc{}
			for _, e := range resp.GetEntries() {
				docs = append(docs, auditJSON(e))
			}
			return env.Print(docs, func() { showAudit(env, resp.GetEntries()) })
		},
	}

	cmd.Flags().Int32Var(&limit, "limit", 100, "maximum number of entries")
	cmd.Flags().StringVar(&since, "since", "", "nothing older than this: 2h, 3d, 2026-11-25 or a time in RFC 3339")
	cmd.Flags().StringVar(&by, "by", "", "only this caller: a name, or role@name")
	return cmd
}

// widestCall is the width of the column WHAT. The details of a longer call move to the last column.
const widestCall = 35

func showAudit(env *command.Env, entries []*controllerv1.AuditEntry) {
	if len(entries) == 0 {
		env.Println("The audit log has no matching entries.")
		return
	}

	var rows [][]terminal.Cell
	for _, e := range entries {
		colour := terminal.Red
		switch e.GetResult() {
		case "ok":
			colour = terminal.Green
		case "running", "partial", "interrupted":
			colour = terminal.Yellow
		}

		text := strings.ReplaceAll(e.GetText(), "\n", " ")
		if e.GetCount() > 1 {
			text = fmt.Sprintf("%d times: %s", e.GetCount(), text)
		}

		// The targets of a call are too wide for a column of their own, so they go into the last column.
		what := callText(e)
		about := ""
		if on := targetsText(e.GetOn()); on != "" {
			about = "on " + on
		}
		if utf8.RuneCountInString(what) > widestCall {
			call := methodWords(e.GetMethod())
			about = human.Join("; ", strings.TrimPrefix(what, call+" "), about)
			what = call
		}
		if about != "" {
			text = human.Join(": ", about, text)
		}

		rows = append(rows, []terminal.Cell{
			terminal.Plain(terminal.Time(e.GetTime()).Local().Format("2006-01-02 15:04:05")), terminal.Plain(e.GetWho()), terminal.Plain(what),
			{Text: e.GetResult(), Colour: colour}, terminal.Plain(text),
		})
	}
	env.PrintTable([]string{"TIME", "WHO", "WHAT", "RESULT", ""}, rows)
}

// callText returns the call and its details without repeating a word, such as "create token for agent@pve9".
func callText(e *controllerv1.AuditEntry) string {
	call := methodWords(e.GetMethod())
	what := e.GetWhat()
	last := call[strings.LastIndexByte(call, ' ')+1:]
	for _, said := range []string{last, last + "s"} {
		if what == said {
			return call
		}
		what = strings.TrimPrefix(what, said+" ")
	}
	return strings.TrimSpace(call + " " + what)
}

// methodWords splits the name of a call into words: createtoken becomes "create token".
func methodWords(method string) string {
	service := controllerv1.File_homelab_controller_v1_controller_proto.Services().ByName("ControllerService")
	for i := range service.Methods().Len() {
		name := string(service.Methods().Get(i).Name())
		if strings.EqualFold(name, method) {
			return strings.ToLower(strings.TrimSpace(wordStart.ReplaceAllString(name, " $0")))
		}
	}
	return method
}

var wordStart = regexp.MustCompile(`[A-Z]`)

// targetsText names the first targets of a call.
func targetsText(on []string) string {
	const shown = 3
	if len(on) <= shown {
		return strings.Join(on, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(on[:shown], ", "), len(on)-shown)
}
