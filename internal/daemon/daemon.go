// Package daemon is the shell that agent and controller share: command line, logging, systemd
// notifications and shutdown.
//
// A daemon is ready when its certificate is loaded, gRPC listens, and the agent's driver has
// answered once or the controller's store is open. The daemon's main loop, which never blocks,
// notifies the watchdog. A daemon that cannot use its configuration exits with 78, and systemd does
// not restart it. The file life.json in the state folder records how the last process ended, so
// that the next process can log why it was started.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/daemon/manual"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/version"
	"github.com/homeiac/homelab/internal/text/flaghelp"
)

// Command returns a daemon's root command, with --config FILE (default: file), --verbose and the
// version subcommand. run receives the configuration file's name, and must return nil when ctx
// ends.
func Command(name, short, file string, run func(ctx context.Context, file string, log *slog.Logger) error) *cobra.Command {
	var verbose bool
	root := &cobra.Command{
		Use:           name + " --config FILE",
		Short:         short,
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			level := slog.LevelInfo
			if verbose {
				level = slog.LevelDebug
			}
			log := slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: level}))
			return runAndLog(cmd.Context(), name, log, func(ctx context.Context) error { return run(ctx, file, log) })
		},
	}
	root.Flags().StringVar(&file, "config", file, "configuration file")
	root.Flags().BoolVarP(&verbose, "verbose", "v", false, "log every call")

	root.AddCommand(&cobra.Command{
		Use: "version", Short: "Print the version", Args: cobra.NoArgs,
		Run: func(cmd *cobra.Command, _ []string) { fmt.Fprintln(cmd.OutOrStdout(), version.String()) },
	})
	root.CompletionOptions.HiddenDefaultCmd = true // the Debian package installs the completions
	flaghelp.Install(root)
	manual.Add(root, "8")
	return root
}

// runAndLog runs a daemon, and logs the reason for a shutdown as soon as it begins, because
// shutting down can take more than a minute. The caller prints the error.
func runAndLog(ctx context.Context, name string, log *slog.Logger, run func(context.Context) error) error {
	told := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(told)
		log.Info("stopping", "program", name, "version", version.String(), "reason", context.Cause(ctx).Error())
	})

	err := run(ctx)
	if !stop() {
		<-told
	}
	if err == nil {
		log.Info("stopped", "program", name)
	}
	return err
}

// exitUnusable is the exit code when a configuration, certificate or key is missing or cannot be
// used (EX_CONFIG of sysexits.h). The systemd units do not restart the daemon after it, because a
// person must fix the file first.
const exitUnusable = 78

// Main runs the command until SIGTERM or SIGINT. On an error it prints the error and exits with 1,
// or with 78 if the daemon's files are unusable.
func Main(cmd *cobra.Command) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal kills the process at once
	err := cmd.ExecuteContext(ctx)
	stop()
	if err != nil {
		text, code := exitStatus(err)
		fmt.Fprintf(os.Stderr, "%s: %s\n", cmd.Name(), text)
		os.Exit(code)
	}
}

// exitStatus returns the text and the exit code for the error that ended a daemon.
func exitStatus(err error) (text string, code int) {
	text = err.Error()
	switch {
	case !errors.Is(err, errdefs.ErrInvalid):
		return text, 1
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, config.ErrEmpty):
		text += "\n  " + remediation.AddHost.To("if this host is not enrolled yet", "root@HOST").String()
	}
	return text, exitUnusable
}
