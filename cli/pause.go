package cli

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

func pauseCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "pause [REASON]", Short: "Stop all changes until resume",
		Long: `pause stops all changes until hlctl resume. Running steps finish, and no new ones start.
Automatic repairs, snapshots and updates stop too. status, plan and why still work. All
users see the reason.

pause cancels a running or waiting command, and resume does not restart it. The
guests that the command has stopped temporarily start again.`,
		Example: "  hlctl pause\n  hlctl pause replacing the switch",
		RunE: func(cmd *cobra.Command, args []string) error {
			resp, err := command.AskAnyVersion(cmd.Context(), env, client.Controller.Pause, &controllerv1.PauseRequest{Reason: strings.Join(args, " ")})
			if err != nil {
				return err
			}

			return env.Print(map[string]string{"paused": resp.GetPaused()}, func() {
				env.Println(env.Wrap("Paused: "+resp.GetPaused(), 0))
				for _, ended := range resp.GetEnded() {
					env.Println(env.Wrap("Cancelled: "+ended.GetWhat()+". It will not continue after the pause.", 0))
					for _, fix := range remediation.FromProtos(ended.GetWaysOut()) {
						env.Println("  " + env.Wrap(fix.String(), 2))
					}
				}
			})
		},
	}
}

func resumeCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "resume [GUEST|NAMESPACE/NAME]...", Short: "Resume changes, or retry a guest after repeated failures",
		Long: `Without arguments, resume undoes hlctl pause. If the fleet is not paused, resume instead
removes a failed command from hlctl status. Use that if you do not want to retry the
command.

With GUEST, homelab tries again to repair that guest. Repairs are suspended after
recreating the guest has failed several times.

If there is nothing else to resume, both forms dismiss the warning about backups that
have stopped. Use that if you have ended the backups on purpose.

With NAMESPACE/NAME, homelab stops waiting for a workload that has not recovered from a
drain. Later drains wait only for as many pods as are Ready now. The workload itself is
not changed.`,
		Example: "  hlctl resume\n  hlctl resume k3s-2",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := env.ConnectToAnyVersion(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()

			if len(args) == 0 {
				args = []string{""}
			}
			var lines []string
			var failures error
			for _, name := range args {
				resp, err := client.Ask(cmd.Context(), c.Resume, &controllerv1.ResumeRequest{Guest: name})
				if err != nil {
					failures = errors.Join(failures, err)
					continue
				}
				lines = append(lines, resp.GetText())
			}
			if len(lines) == 0 {
				return failures
			}

			text := strings.Join(lines, "\n")
			err = env.Print(map[string]string{"text": text}, func() { env.Println(env.Wrap(text, 0)) })
			return errors.Join(failures, err)
		},
	}
}
