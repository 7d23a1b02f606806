package cli

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/internal/spec"
)

// validateDoc is what validate found, in JSON.
type validateDoc struct {
	File     string     `json:"file"`
	Name     string     `json:"name"`
	Hosts    int        `json:"hosts"`
	Guests   int        `json:"guests"`
	Faults   []faultDoc `json:"faults"`
	Warnings []faultDoc `json:"warnings"`
}

// faultDoc is one fault. Line and Column are null for a fault of the whole file.
type faultDoc struct {
	File    string `json:"file"`
	Line    *int32 `json:"line"`
	Column  *int32 `json:"column"`
	Path    string `json:"path"`
	Message string `json:"message"`
}

func faultsJSON(faults spec.Faults) []faultDoc {
	docs := []faultDoc{}
	for _, f := range faults {
		docs = append(docs, faultDoc{f.File, numberOrNull(int32(f.Line)), numberOrNull(int32(f.Column)), f.Path, f.Message})
	}
	return docs
}

func validateCommand(env *command.Env) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use: "validate -f homelab.yaml", Short: "Check a Spec, without a controller", Args: cobra.NoArgs,
		Long: `validate checks a Spec and lists all errors with line and column. It works without a
controller. A missing key file is only a warning here, but an error for plan and apply.
Only plan can check what depends on the hosts, such as free capacity for the guests.

Exit codes: 0 valid (perhaps with warnings), 1 errors.`,
		Example: "  hlctl validate -f homelab.yaml\n  hlctl validate -o json | jq '.faults[].message'",
		RunE:    func(cmd *cobra.Command, _ []string) error { return validateSpecFile(cmd.Context(), env.Terminal, file) },
	}
	addSpecFlag(cmd, &file)
	return cmd
}

func validateSpecFile(ctx context.Context, term *terminal.Terminal, file string) error {
	f, err := readSpec(ctx, term, file)
	if err != nil {
		return err
	}

	doc := validateDoc{File: file}
	warnings := slices.Clone(f.missing)
	if f.spec != nil && len(f.faults) == 0 {
		doc.Name = f.spec.Name
		doc.Hosts = len(f.spec.Hosts)
		doc.Guests = len(f.spec.Guests)
		warnings = sortFaults(append(warnings, f.spec.Warnings...))
	}
	doc.Faults = faultsJSON(f.faults)
	doc.Warnings = faultsJSON(warnings)

	showWarnings(term, warnings)
	err = term.Print(doc, func() {
		switch {
		case len(f.faults) > 0:
		case f.spec.Open != nil:
			term.Printf("%s is valid: %s.\nTo see the values that are assigned automatically: hlctl plan -f %s\n", f.name, terminal.Plural(doc.Guests, "guest", "guests"), file)
		case doc.Hosts+doc.Guests == 0:
			term.Printf("%s is valid, but defines no hosts or guests.\n", f.name)
		default:
			term.Printf("%s is valid: %s, %s.   hlctl plan -f %s\n", f.name, terminal.Plural(doc.Hosts, "host", "hosts"), terminal.Plural(doc.Guests, "guest", "guests"), file)
		}
	})
	if err != nil {
		return err
	}
	return command.FaultsError(f.faults)
}
