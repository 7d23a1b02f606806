package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// appliedSpecDoc is the Spec that was applied last, in JSON.
type appliedSpecDoc struct {
	File    string  `json:"file"`
	By      string  `json:"by"`
	Applied *string `json:"applied"`
	Text    string  `json:"text"`
}

func specCommand(env *command.Env) *cobra.Command {
	var resolved bool
	cmd := &cobra.Command{
		Use: "spec", Short: "Print the Spec that was applied last", Args: cobra.NoArgs,
		Long: `spec prints the Spec that was applied last. It contains the files that the Spec named,
such as SSH keys and manifests, so apply needs nothing else. -o json adds who applied
it, and when.

--resolved adds the values that were assigned automatically: hosts, VMIDs, IP and MAC
addresses, bridges, storages and versions. You can use the result as a lock file.
Applying it changes no guest.

The output can contain secrets, such as the Secrets in manifest files and passwords in
cloudInit. Check the output before you commit or share it.`,
		Example: "  hlctl spec > homelab.yaml\n  hlctl spec --resolved",
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := command.AskAnyVersion(cmd.Context(), env, client.Controller.GetSpec, &controllerv1.GetSpecRequest{Resolved: resolved})
			if err != nil {
				return err
			}

			if resolved {
				fmt.Fprintln(env.ErrOut, env.Wrap("warning: the output can contain secrets from manifest files and cloudInit. Check it before you commit or share it.", 0))
			}

			doc := appliedSpecDoc{resp.GetFile(), resp.GetBy(), terminal.TimestampOrNull(resp.GetAt()), string(resp.GetText())}
			if env.Format == "yaml" { // the Spec is YAML already
				env.Format = "table"
			}
			return env.Print(doc, func() { fmt.Fprint(env.Out, string(spec.WithEditableFiles(resp.GetText()))) })
		},
	}

	cmd.Flags().BoolVar(&resolved, "resolved", false, "include the values that were assigned automatically")
	return cmd
}
