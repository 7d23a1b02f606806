// Package command holds what all commands of hlctl share: the terminal, the client for controllers, the global
// flags, the help, the SSH options, and the mapping of errors to messages and exit codes. Other packages define the commands,
// and package cli assembles them.
package command

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// Env is the environment of a command: where it prints, and the controllers that it calls.
type Env struct {
	show.Printer
	*client.Client
	// Groups are the overview in the help of hlctl itself.
	Groups      []Group
	Suggestions Suggestions
	started     bool // the command has begun to run, so an error is not a usage error
}

// New returns the environment for a terminal.
func New(t *terminal.Terminal) *Env {
	return &Env{Terminal: t, Client: &client.Client{Warnings: t.ErrOut}}
}

// Prepare connects the root command with the environment, and adds the global flags.
func (env *Env) Prepare(root *cobra.Command) {
	root.SilenceUsage = true
	root.SilenceErrors = true
	root.DisableSuggestions = true // cobra would also suggest destructive commands; see Suggestions
	root.SetIn(env.In)
	root.SetOut(env.Out)
	root.SetErr(env.ErrOut)

	f := root.PersistentFlags()
	f.StringVar(&env.Config, "config", "", "client configuration (default "+client.DefaultConfigText()+")")
	f.StringVar(&env.Context, "context", "", "the context to use (default the current context)")
	f.StringVar(&env.Spec, "spec", "", "the Spec, if the fleet has several (default the one applied last)")
	f.StringVarP(&env.Format, "output", "o", "table", "table, json or yaml")
	_ = root.MarkPersistentFlagFilename("config", "yaml", "yml")
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "json", "yaml"}, cobra.ShellCompDirectiveNoFileComp))

	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		switch env.Format {
		case "table", "json", "yaml":
			env.started = true
			cmd.SetContext(rpc.WithSpec(cmd.Context(), env.Spec))
			return nil
		}
		return fmt.Errorf("-o %s: choose table, json or yaml", env.Format)
	}
}

// Run executes one command line, prints its error, and returns the exit code.
func (env *Env) Run(ctx context.Context, root *cobra.Command, args []string) int {
	env.useOwnHelp(root)
	rejectUnknownSubcommands(root)
	root.SetArgs(args)

	cmd, err := root.ExecuteContextC(ctx)
	if err != nil {
		if text := env.errorMessage(cmd, err); text != "" {
			fmt.Fprintln(env.ErrOut, env.WrapLongLines(text))
		}
	}
	var e *exit.Error
	if err != nil && cmd.Name() == "exec" && !errors.As(err, &e) {
		return exit.Exec // distinct from the exit codes of the command in the guest
	}
	return exit.Code(err)
}

// conflictingFlags matches cobra's error for mutually exclusive flags, which has no type.
var conflictingFlags = regexp.MustCompile(`^if any flags in the group .*; \[(\S+) (\S+)\] were all set$`)

// errorMessage returns the text to print for an error, or "" if the command has printed everything.
func (env *Env) errorMessage(cmd *cobra.Command, err error) string {
	var faults *faultsError
	text := strings.TrimSpace(remediation.ForSpec(err, env.Spec).Error())
	conflict := conflictingFlags.FindStringSubmatch(text)
	switch {
	case errors.As(err, &faults):
		return faults.Error()
	case text == "":
		return ""
	case conflict != nil:
		return env.Suggestions.usageErrorMessage(cmd, "--"+conflict[1]+" and --"+conflict[2]+" cannot be used together")
	// cobra checks required flags after PersistentPreRunE.
	case !env.started, strings.HasPrefix(text, "required flag(s)"):
		return env.Suggestions.usageErrorMessage(cmd, text)
	case errors.Is(err, context.Canceled):
		return "interrupted"
	case errors.Is(err, terminal.ErrDeclined):
		return text
	}
	return "error: " + text
}

// rejectUnknownSubcommands makes a mistyped subcommand a usage error. Without it cobra prints the help
// of the command above, and the exit code is 0.
func rejectUnknownSubcommands(root *cobra.Command) {
	for _, group := range root.Commands() {
		if group.HasSubCommands() && !group.Runnable() {
			group.Args = cobra.NoArgs
			group.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		}
		rejectUnknownSubcommands(group)
	}
}

// faultsError holds the faults of a Spec. It is printed without "error: ", because each line begins with its
// position in the file.
type faultsError struct{ faults spec.Faults }

func (e *faultsError) Error() string { return e.faults.String() }

// FaultsError returns the faults of a Spec as an error, or nil if there are none.
func FaultsError(faults spec.Faults) error {
	if len(faults) == 0 {
		return nil
	}
	return &faultsError{faults}
}

// Call is a unary method of a controller, such as client.Controller.Status.
type Call[Q, R any] func(client.Controller, context.Context, Q, ...grpc.CallOption) (*R, error)

// Ask connects to a controller, makes one call, and closes the connection.
func Ask[Q, R any](ctx context.Context, env *Env, call Call[Q, R], req Q) (*R, error) {
	return askOnce(ctx, env.Connect, call, req)
}

// AskAnyVersion is like Ask for a frozen call, which also works if the controller has another version.
func AskAnyVersion[Q, R any](ctx context.Context, env *Env, call Call[Q, R], req Q) (*R, error) {
	return askOnce(ctx, env.ConnectToAnyVersion, call, req)
}

func askOnce[Q, R any](ctx context.Context, connect func(context.Context) (*client.Controller, error), call Call[Q, R], req Q) (*R, error) {
	c, err := connect(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	return client.Ask(ctx, func(ctx context.Context, req Q, _ ...grpc.CallOption) (*R, error) { return call(*c, ctx, req) }, req)
}

// Status asks the controller for the state of the fleet.
func (env *Env) Status(ctx context.Context, depth rpc.Depth) (*controllerv1.StatusResponse, error) {
	return Ask(ctx, env, client.Controller.Status, depth.Request())
}

// FrozenStatus asks a controller of any version. Read only the hosts, the current run and the pause from the result.
func (env *Env) FrozenStatus(ctx context.Context, depth rpc.Depth) (*controllerv1.StatusResponse, error) {
	return AskAnyVersion(ctx, env, client.Controller.Status, depth.Request())
}

// CommandLine returns what to type for another command that is about the same Spec as this one.
func (env *Env) CommandLine(c remediation.Command, args ...string) string {
	return c.To("", args...).ForSpec(env.Spec).Line()
}
