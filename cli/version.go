package cli

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/internal/sys/version"
)

func versionCommand(env *command.Env) *cobra.Command {
	var client bool
	cmd := &cobra.Command{
		Use: "version", Short: "Show the versions of hlctl and the controller", Args: cobra.NoArgs,
		Long: `version prints the version of hlctl and of the controller. If no controller responds, it
exits with 1.`,
		Example: "  hlctl version\n  hlctl version --client",
		RunE: func(cmd *cobra.Command, _ []string) error {
			doc := struct {
				Client     string  `json:"client"`
				Controller *string `json:"controller"`
				Name       *string `json:"controllerName"`
			}{Client: version.String()}

			var why error
			if !client {
				c, err := env.ConnectToAnyVersion(cmd.Context())
				if err == nil {
					defer c.Close()
					v := c.Program.GetVersion()
					n := c.Program.GetName()
					doc.Controller = &v
					doc.Name = &n
				}
				why = err
			}

			err := env.Print(doc, func() {
				env.Println("hlctl      ", doc.Client)
				if doc.Controller != nil {
					env.Printf("controller  %s (%s)\n", *doc.Controller, *doc.Name)
				}
			})
			return cmp.Or(err, why)
		},
	}

	cmd.Flags().BoolVar(&client, "client", false, "only the version of hlctl")
	return cmd
}
