// Package notify implements hlctl notify. The controller sends the notifications; see its package of the same name.
package notify

import (
	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// resultDoc is the result for one service in JSON.
type resultDoc struct {
	Service string  `json:"service"`
	Error   *string `json:"error"`
}

// Command returns hlctl notify.
func Command(env *command.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "notify", Short: "Set up notifications",
		Long:    "notify manages the URLs that are notified of problems. Only admins may use it.",
		Example: "  hlctl notify ls",
	}
	cmd.AddCommand(addCommand(env), listCommand(env), removeCommand(env), testCommand(env))
	return cmd
}

func testCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "test", Short: "Send a test message", Args: cobra.NoArgs,
		Long: `test sends one message to each URL, even during quiet hours. It also requests the
heartbeat URL and logs in to the MQTT broker. The exit code is 1 if any of these fails.`,
		Example: "  hlctl notify test",
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := command.Ask(cmd.Context(), env, client.Controller.TestNotifications, &controllerv1.TestNotificationsRequest{})
			if err != nil {
				return err
			}

			docs := []resultDoc{}
			failed := false
			for _, r := range resp.GetResults() {
				doc := resultDoc{Service: r.GetService()}
				if r.GetError() != "" {
					text := r.GetError()
					doc.Error = &text
					failed = true
				}
				docs = append(docs, doc)
			}

			err = env.Print(docs, func() {
				for _, d := range docs {
					if d.Error != nil {
						env.Println(env.Wrap("failed: "+*d.Error, 2))
						continue
					}
					env.Printf("%s: ok\n", d.Service)
				}
			})
			if err == nil && failed {
				return &exit.Error{Code: exit.Failed}
			}
			return err
		},
	}
}
