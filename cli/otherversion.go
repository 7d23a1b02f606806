package cli

import (
	"context"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/hosts"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// showOnlyHosts shows what status and doctor can tell of a controller with another version. JSON gets nothing, because a
// script would take the missing guests for none.
func showOnlyHosts(ctx context.Context, env *command.Env, c *client.Controller) error {
	if env.Format != "table" {
		return nil
	}
	resp, err := client.Ask(ctx, c.Status, rpc.ObserveHosts.Request())
	if err != nil {
		return err
	}

	hosts.Show(env, c, resp)
	env.Println()
	return nil
}
