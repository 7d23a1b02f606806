package setup

import (
	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/firstspec"
	"github.com/homeiac/homelab/internal/spec"
)

// SchemaCommand returns hlctl schema.
func SchemaCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "schema", Short: "Print the JSON Schema of a Spec, for editors", Args: cobra.NoArgs,
		Long: `schema prints the JSON Schema of a Spec. With it, editors such as VS Code (with the YAML
extension) complete keys, explain them, and mark mistakes while you type.

hlctl init writes the schema beside the Spec. For another Spec, write it there, and put
this line at the top of the Spec:

  # yaml-language-server: $schema=` + firstspec.SchemaFile + `

After an upgrade of hlctl, write it again.`,
		Example: "  hlctl schema > " + firstspec.SchemaFile,
		RunE: func(*cobra.Command, []string) error {
			_, err := env.Out.Write(spec.JSONSchema())
			return err
		},
	}
}
