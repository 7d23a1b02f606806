package dashboard

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// sessionDoc is the access of one browser in JSON.
type sessionDoc struct {
	ID      string  `json:"id"`
	Name    string  `json:"name"`
	Role    string  `json:"role"`
	By      string  `json:"by"`
	Created *string `json:"created"`
	// Opened is null for a link that was not used yet.
	Opened  *string `json:"opened"`
	Expires *string `json:"expires"`
}

func sessionJSON(s *controllerv1.SessionStatus) sessionDoc {
	return sessionDoc{
		s.GetId(), s.GetName(), s.GetRole(), s.GetBy(), terminal.TimestampOrNull(s.GetCreated()),
		terminal.TimestampOrNull(s.GetOpened()), terminal.TimestampOrNull(s.GetExpires()),
	}
}

// printInvitation prints a link for another browser, and its QR code.
func printInvitation(ctx context.Context, env *command.Env, role, name string) error {
	resp, err := command.Ask(ctx, env, client.Controller.CreateSession, &controllerv1.CreateSessionRequest{Role: role, Name: name})
	if err != nil {
		return err
	}

	doc := struct {
		sessionDoc
		URL string `json:"url"`
	}{sessionJSON(resp.GetStatus()), resp.GetUrl()}
	return env.Print(doc, func() {
		if env.OutIsTerm {
			fmt.Fprint(env.Out, qrCode(resp.GetUrl()))
		}
		env.Printf("%s\nThis link works once and expires on %s.\nIt gives the browser access as %s.\nTo revoke the access: hlctl dashboard revoke %s\n",
			resp.GetUrl(), terminal.FormatDate(terminal.Time(resp.GetStatus().GetExpires()), true), role, resp.GetStatus().GetId())
	})
}

func sessionsCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "sessions", Short: "List the browsers that have access", Args: cobra.NoArgs,
		Long: `sessions lists the browsers that got access with hlctl dashboard --invite, and the links
that were not opened yet.`,
		Example: "  hlctl dashboard sessions",
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := command.Ask(cmd.Context(), env, client.Controller.ListSessions, &controllerv1.ListSessionsRequest{})
			if err != nil {
				return err
			}

			docs := []sessionDoc{}
			for _, s := range resp.GetSessions() {
				docs = append(docs, sessionJSON(s))
			}
			return env.Print(docs, func() { showSessions(env, resp.GetSessions()) })
		},
	}
}

func showSessions(env *command.Env, sessions []*controllerv1.SessionStatus) {
	if len(sessions) == 0 {
		env.Println("No browser has access.  hlctl dashboard --invite viewer")
		return
	}

	var rows [][]terminal.Cell
	for _, s := range sessions {
		state := terminal.Cell{Text: "invited", Colour: terminal.Yellow}
		if s.GetOpened() != nil {
			state = terminal.Cell{Text: "in use", Colour: terminal.Green}
		}
		rows = append(rows, []terminal.Cell{
			terminal.Plain(s.GetId()), terminal.Plain(s.GetName()), terminal.Plain(s.GetRole()), state,
			terminal.Plain(terminal.FormatDate(terminal.Time(s.GetExpires()), true)), terminal.Plain(s.GetBy()),
		})
	}
	env.PrintTable([]string{"ID", "NAME", "ROLE", "STATE", "EXPIRES", "BY"}, rows)
}

func revokeCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Short: "Revoke the access of a browser", Args: cobra.ExactArgs(1),
		Long: `revoke signs one browser out and closes its pages. A run that was started from that
browser continues. To list the IDs: hlctl dashboard sessions`,
		Example: "  hlctl dashboard revoke 7zq2mfx4kd3a",
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := command.Ask(cmd.Context(), env, client.Controller.RevokeSession, &controllerv1.RevokeSessionRequest{Id: args[0]}); err != nil {
				return err
			}
			return env.Print(map[string]string{"revoked": args[0]}, func() { env.Printf("Session %s is revoked.\n", args[0]) })
		},
	}
}
