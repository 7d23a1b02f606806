// Command hl-agent is the agent on a Proxmox host. It also runs the agent's VM driver, as a
// separate process.
package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/agent"
	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox"
	"github.com/homeiac/homelab/internal/daemon"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/enrol"
)

func main() {
	agent.ReduceMemory()
	cmd := daemon.Command("hl-agent", "The homelab agent on a Proxmox host", "/etc/homelab/agent.yaml", run)
	cmd.AddCommand(driverCommand(), enrolCommand(), portsCommand())
	daemon.Main(cmd)
}

func run(ctx context.Context, file string, log *slog.Logger) error {
	cfg, err := agent.LoadConfig(file)
	if err != nil {
		return errdefs.Errorf(errdefs.ErrInvalid, "%w", err)
	}
	return agent.New(cfg, log).Run(ctx)
}

func driverCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "driver NAME", Short: "Serve a driver to the agent (started by it)", Hidden: true}
	var cfg proxmox.Config
	one := &cobra.Command{
		Use: "proxmox", Short: "The driver for Proxmox VE", Args: cobra.NoArgs,
		Run: func(cmd *cobra.Command, _ []string) {
			// Leave a Ctrl-C in the terminal to the agent.
			signal.Ignore(os.Interrupt)
			cfg.Log = driver.PluginLog()
			d := proxmox.New(cfg)
			// The context ends when the agent sends SIGTERM.
			context.AfterFunc(cmd.Context(), d.BeginShutdown)
			driver.Serve(d)
		},
	}

	one.Flags().StringVar(&cfg.Root, "root", "/", "root of the host's file system")
	one.Flags().StringVar(&cfg.Proc, "proc", "/proc", "path of the proc file system")
	one.Flags().StringVar(&cfg.State, "state", "/var/lib/hl-agent/driver", "the driver's state folder")
	cmd.AddCommand(one)
	return cmd
}

func portsCommand() *cobra.Command {
	var file, address string
	cmd := &cobra.Command{
		Use: "ports", Short: "Print the rules to add if Proxmox's firewall blocks the agent or controller", Args: cobra.NoArgs, Hidden: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			why := agent.WhyPortsClosed(file, address)
			if why == "" {
				return nil
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), why)
			return err
		},
	}

	cmd.Flags().StringVar(&file, "config", "/etc/homelab/agent.yaml", "the agent's configuration")
	cmd.Flags().StringVar(&address, "address", "", "this host's IP address, for an agent that is not configured yet")
	return cmd
}

func enrolCommand() *cobra.Command {
	var q enrol.Request
	var token string
	cmd := &cobra.Command{
		Use: "enrol --controller IP:PORT --token -", Short: "Get a certificate for this host, with a token", Args: cobra.NoArgs,
		Long: `enrol gets this host's certificate from a controller. The token is read from
standard input, so that it does not appear in the process list. To print the
whole command, run hlctl token create HOST. The private key is created on this
host and never leaves it. It is safe to run enrol again.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			text, err := enrol.ReadToken(token, cmd.InOrStdin())
			if err != nil {
				return err
			}
			q.Token = text
			q.Out = cmd.OutOrStdout()
			return agent.Enrol(cmd.Context(), q)
		},
	}

	cmd.Flags().StringVar(&q.Controller, "controller", "", "IP:PORT of a controller's enrolment (port 8402)")
	cmd.Flags().StringVar(&token, "token", "", "- reads the token from standard input")
	cmd.Flags().StringVar(&q.Config, "config", "/etc/homelab/agent.yaml", "the agent's configuration; written if it is empty")
	cmd.Flags().StringVar(&q.Advertise, "advertise", "", "this host's IP address, for a new configuration file")
	cmd.Flags().StringVar(&q.State, "state", "", "the agent's state folder, for a new configuration file")
	_ = cmd.MarkFlagRequired("controller")
	_ = cmd.MarkFlagRequired("token")
	return cmd
}
