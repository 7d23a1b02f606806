// Package flaghelp lists flags in a program's help without the [=true|false] that pflag adds to every switch.
// The rest of the help is left to cobra, or to the program.
package flaghelp

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Usages lists flags as pflag does, but without the suffix. The lines are wrapped at the given width, unless it is 0.
func Usages(flags *pflag.FlagSet, width int) string {
	plain := pflag.NewFlagSet("", pflag.ContinueOnError)
	plain.SortFlags = flags.SortFlags
	flags.VisitAll(func(f *pflag.Flag) {
		shown := *f
		hideSuffix(&shown)
		plain.AddFlag(&shown)
	})
	return plain.FlagUsagesWrapped(width)
}

// Install removes the suffix from cobra's own help for a command and its subcommands. It sets no usage template, because
// text/template makes the linker keep the unused methods of the whole program.
func Install(root *cobra.Command) {
	usage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		cmd.LocalFlags().VisitAll(hideSuffix)
		cmd.InheritedFlags().VisitAll(hideSuffix)
		return usage(cmd)
	})
}

func hideSuffix(f *pflag.Flag) {
	if f.Value.Type() == "bool" {
		f.Value = struct{ pflag.Value }{f.Value} // hides IsBoolFlag, by which pflag recognises a switch
	}
}
