package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/internal/sys/sh"
)

// applyOptions say how a plan is confirmed and how its run is shown.
type applyOptions struct {
	yes           bool
	dryRun        bool
	verbose       bool
	destroy       []string
	ignoreBudgets []string // guests that are removed although pods stay on their Nodes
	takeOver      []string // guests, or the Spec, whose k3s installations are taken over
	renamesSpec   bool     // a person has confirmed that the Spec is renamed
	newSpec       string   // --new-spec: the name of a Spec that the fleet does not have yet
	confirm       string   // --confirm: the name of the Spec or guest that may be destroyed

	defaultFile string // the Spec's file, if -f was not given
	command     string // the command line, for a hint that confirms several names; may be empty
	consequence string // what typing a name confirms; empty is "destroy it"
	nameFlag    string // the flag that confirms by name; empty is --destroy
	secondPhase string // what follows after the old cluster is retired
	snapshot    string // the etcd snapshot that is restored
}

// withConfirm adds the name of --confirm to the names of --destroy: the controller has one list of confirmed names.
func (o applyOptions) withConfirm() applyOptions {
	if o.confirm != "" {
		o.destroy = append(slices.Clone(o.destroy), o.confirm)
	}
	return o
}

// nextPhaseText returns the sentence that follows the plan of a first phase, or "".
func (o applyOptions) nextPhaseText() string {
	if o.secondPhase == "" {
		return ""
	}
	return "Phase 2 will then " + o.secondPhase + "."
}

// addRunFlags adds the flags of every command that starts a run.
func addRunFlags(cmd *cobra.Command, o *applyOptions) {
	f := cmd.Flags()
	f.BoolVarP(&o.yes, "yes", "y", false, "answer yes; this does not confirm prompts that require typing a name")
	command.AddDryRunFlag(cmd, &o.dryRun)
	f.BoolVar(&o.verbose, "verbose", false, "show all steps and reasons, and each command on the hosts")
}

// addApplyFlags adds the flags of a command whose run can destroy guests.
func addApplyFlags(cmd *cobra.Command, o *applyOptions) {
	addRunFlags(cmd, o)
	cmd.Flags().StringSliceVar(&o.destroy, "destroy", nil, "confirm by name what is destroyed: a guest, an object, or the whole Spec")
}

// addIgnoreBudgetsFlag adds --ignore-budgets to a command that can destroy a node's disk or remove it from the cluster.
func addIgnoreBudgetsFlag(cmd *cobra.Command, guests *[]string) {
	cmd.Flags().StringSliceVar(guests, "ignore-budgets", nil, "continue with this guest even if pods cannot be evicted")
}

// addTakeOverFlag adds --take-over to a command that changes k3s.
func addTakeOverFlag(cmd *cobra.Command, names *[]string) {
	cmd.Flags().StringSliceVar(names, "take-over", nil, "let homelab take over the existing k3s of this guest, or of the whole Spec")
}

func addNoRestartFlag(cmd *cobra.Command, noRestart *bool) {
	cmd.Flags().BoolVar(noRestart, "no-restart", false, "postpone changes that restart a guest")
}

func addPruneFlag(cmd *cobra.Command, prune *bool) {
	cmd.Flags().BoolVar(prune, "prune", false, "delete the guests that are no longer in the Spec")
}

// typedCommand returns the command line of cmd, without the flags that confirm its plan.
func typedCommand(cmd *cobra.Command) string {
	words := strings.Fields(cmd.CommandPath())
	cmd.Flags().Visit(func(f *pflag.Flag) {
		name := "--" + f.Name
		value := f.Value.String()
		if f.Shorthand != "" {
			name = "-" + f.Shorthand
		}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			value = strings.Join(list.GetSlice(), ",")
		}

		switch {
		case f.Name == "yes" || f.Name == "destroy":
		case f.NoOptDefVal == "":
			words = append(words, name, value)
		case f.NoOptDefVal == value:
			words = append(words, name)
		}
	})
	return sh.ReadableLine(words)
}

func addNewSpecFlag(cmd *cobra.Command, name *string) {
	cmd.Flags().StringVar(name, "new-spec", "", "confirm the name of a new Spec, which gets its own cluster")
}

// repeatedFlag is a flag of type string that may be given several times.
type repeatedFlag []string

func (r *repeatedFlag) String() string { return strings.Join(*r, ",") }
func (r *repeatedFlag) Type() string   { return "string" }

func (r *repeatedFlag) Set(value string) error {
	*r = append(*r, value)
	return nil
}
