package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/logs"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
)

// allGuests returns the guests of the Spec, followed by those that the Spec no longer names.
func allGuests(resp *controllerv1.StatusResponse) (all []*controllerv1.GuestStatus) {
	for _, s := range problem.Specs(resp) {
		all = slices.Concat(all, s.GetGuests(), s.GetDropped())
	}
	return all
}

func guestsCommand(env *command.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "guests", Short: "List, start, stop, recreate or delete guests", Args: cobra.NoArgs,
		Long: `guests shows the current state of each guest of the Spec.

  healthy    booted, and Ready if the guest is a node of the cluster
  booting    still starting
  unhealthy  has a problem, which is shown below the row. In JSON: unwell
  stopped    stopped with hlctl; the next apply starts the guest. In JSON: unwell
  standby    stopped, as set in the Spec
  unknown    cannot be observed, or does not exist yet (absent)

A managed VM that is no longer in the Spec is not changed. The table lists it last, with
the command that deletes it. JSON has only the guests of the Spec; for the others: hlctl
status -o json | jq .dropped

The table shows all Specs. JSON has only the Spec applied last, or the one in --spec.

Exit code 0, whatever it shows.`,
		Example: "  hlctl guests\n  hlctl guests show k3s-1\n  hlctl guests recreate k3s-1\n  ssh ubuntu@$(hlctl guests ip k3s-1)",
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := env.Status(cmd.Context(), rpc.ProbeGuests)
			if err != nil {
				return err
			}
			return env.Print(guestsJSON(resp.GetGuests()), func() {
				showSpecs(env.Terminal, resp, func(*controllerv1.GuestStatus) bool { return true })
			})
		},
	}

	cmd.AddCommand(guestOperations(env)...)
	cmd.AddCommand(logs.GuestCommand(env))
	cmd.AddCommand(
		&cobra.Command{
			Use: "show GUEST", Short: "Show the details of one guest", Args: cobra.ExactArgs(1),
			Long: `show prints the details of one guest: its host, VM, health, addresses, services and
repair policy. To see its history: hlctl why GUEST`,
			Example: "  hlctl guests show k3s-1\n  hlctl guests show k3s-1 -o yaml",
			RunE: func(cmd *cobra.Command, args []string) error {
				g, err := findGuest(cmd.Context(), env, args[0])
				if err != nil {
					return err
				}
				return env.Print(guestJSON(g), func() { showGuest(env.Terminal, g) })
			},
		},
		&cobra.Command{
			Use: "ip GUEST", Short: "Print a guest's first address", Args: cobra.ExactArgs(1),
			Long: `ip prints only the first address of a guest, for scripts. With -o json or yaml it prints
all addresses as a list.`,
			Example: "  ssh ubuntu@$(hlctl guests ip k3s-1)",
			RunE: func(cmd *cobra.Command, args []string) error {
				g, err := findGuest(cmd.Context(), env, args[0])
				if err != nil {
					return err
				}
				if len(g.GetAddresses()) == 0 {
					return fmt.Errorf("%s has no known address%s; see: hlctl guests show %s", g.GetName(), parenthesize(g.GetReason()), g.GetName())
				}
				return env.Print(g.GetAddresses(), func() { env.Println(g.GetAddresses()[0]) })
			},
		},
	)
	return cmd
}

func findGuest(ctx context.Context, env *command.Env, name string) (*controllerv1.GuestStatus, error) {
	resp, err := env.Status(ctx, rpc.ProbeGuests)
	if err != nil {
		return nil, err
	}

	var names []string
	for _, g := range allGuests(resp) {
		if g.GetName() == name {
			return g, nil
		}
		if !g.GetDropped() {
			names = append(names, g.GetName())
		}
	}

	if len(names) == 0 {
		return nil, errors.New("no Spec was applied yet; start with: hlctl apply -f homelab.yaml")
	}
	return nil, fmt.Errorf("the Spec has no guest %s (it has: %s); see: hlctl guests", name, strings.Join(names, ", "))
}
