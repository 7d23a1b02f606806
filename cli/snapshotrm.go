package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/snapshot"
	"github.com/homeiac/homelab/internal/text/human"
)

func snapshotRemoveCommand(env *command.Env) *cobra.Command {
	var o applyOptions
	cmd := &cobra.Command{
		Use: "rm SNAPSHOT...", Short: "Delete etcd snapshots", Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return remediation.Errorf("name the snapshots to delete; %v", remediation.Snapshots.To("to see them"))
			}
			return nil
		},
		Long: `rm deletes etcd snapshots and their tokens on all reachable hosts. It lists them, warns
about the last snapshot of a cluster, and asks. SNAPSHOT is a name or a SHA-256.

An unreachable host keeps its copy, so run rm again when the host is back. Existing
backups contain the snapshot until they are rotated. New backups omit it.

Exit codes: 0 deleted, 1 nothing was done, 3 a host may still have a copy.`,
		Example: "  hlctl k3s snapshot ls\n  hlctl k3s snapshot rm before-cleanup",
		RunE:    func(cmd *cobra.Command, names []string) error { return removeSnapshots(cmd.Context(), env, names, o) },
	}

	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "skip the confirmation")
	command.AddDryRunFlag(cmd, &o.dryRun)
	return cmd
}

func removeSnapshots(ctx context.Context, env *command.Env, names []string, o applyOptions) error {
	c, err := env.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()

	list, err := client.Ask(ctx, c.ListSnapshots, &controllerv1.ListSnapshotsRequest{})
	if err != nil {
		return err
	}
	selected, remaining, err := selectSnapshots(list, names)
	if err != nil {
		return err
	}

	warnings := removalWarnings(list, selected, remaining)
	if env.Format == "table" {
		showRemoval(env.Terminal, selected, warnings)
	}
	if o.dryRun {
		return env.EndDryRun(removalPlan(selected, warnings))
	}
	if err := (confirmer{env.Printer, o}).askYesNo(ctx, "Do it?", ""); err != nil {
		return err
	}

	req := new(controllerv1.DeleteSnapshotsRequest)
	for _, r := range selected {
		req.Snapshots = append(req.Snapshots, r.Snapshot)
	}
	resp, err := c.DeleteSnapshots(ctx, req) // the controller limits the wait for each host
	if err != nil {
		return err
	}

	doc := snapshotsJSON(&controllerv1.ListSnapshotsResponse{Snapshots: resp.GetDeleted(), Unknown: resp.GetLeft(), Specs: list.GetSpecs()})
	err = env.Print(doc, func() { showRemoved(env, resp, names) })
	switch {
	case err != nil || len(resp.GetLeft()) == 0:
		return err
	case len(resp.GetDeleted()) == 0:
		return &exit.Error{Code: exit.Failed}
	}
	return &exit.Error{Code: exit.Partial}
}

// selectSnapshots divides the snapshots into those that are named and the rest. Each name must mean one snapshot.
func selectSnapshots(list *controllerv1.ListSnapshotsResponse, names []string) (selected, remaining []snapshot.Row, err error) {
	rows := snapshot.Rows(list.GetSnapshots(), list.GetSpecs())
	named := map[int]bool{}
	for _, name := range names {
		var found []string
		for i, r := range rows {
			if name != "" && (r.GetName() == name || r.GetSha256() == name) {
				named[i] = true
				found = append(found, fmt.Sprintf("%s on %s: %s", r.GetName(), human.Enumerate(r.Hosts), r.GetSha256()))
			}
		}

		switch {
		case len(found) > 1:
			return nil, nil, fmt.Errorf("nothing was done: %s matches several snapshots; select one by its SHA-256\n  %s", name, strings.Join(found, "\n  "))
		case len(found) == 1:
		case len(list.GetUnknown()) > 0:
			return nil, nil, remediation.Errorf("nothing was done: there is no snapshot %q on the reachable hosts (%d unreachable); %v", name, len(list.GetUnknown()), remediation.Snapshots.See())
		default:
			return nil, nil, remediation.Errorf("nothing was done: there is no snapshot %q; %v", name, remediation.Snapshots.See())
		}
	}

	for i, r := range rows {
		if named[i] {
			selected = append(selected, r)
		} else {
			remaining = append(remaining, r)
		}
	}
	return selected, remaining, nil
}

func removalWarnings(list *controllerv1.ListSnapshotsResponse, selected, remaining []snapshot.Row) (warnings []string) {
	warn := func(text string) { warnings = append(warnings, text) }
	told := map[string]bool{}
	for _, r := range selected {
		id := r.GetCluster()
		switch {
		case id == "":
			warn(r.GetName() + " may be the last snapshot of its cluster, which is unknown")
		case told[id] || slices.ContainsFunc(remaining, func(s snapshot.Row) bool { return s.GetCluster() == id }):
		case list.GetSpecs()[id] != "":
			warn(r.GetName() + " is the last snapshot of cluster " + r.Label + ", which cannot be restored until a new snapshot is taken")
		default:
			warn(r.GetName() + " is the last snapshot of cluster " + r.Label + ", which cannot be restored without it")
		}
		told[id] = true
	}

	for _, n := range list.GetUnknown() {
		warn(n.GetHost() + " is unreachable, so any copy on that host is not deleted")
	}
	return warnings
}

func showRemoval(term *terminal.Terminal, selected []snapshot.Row, warnings []string) {
	showSnapshots(term, selected, true)
	term.Println()
	for _, text := range warnings {
		term.Printf("%s %s\n", term.Paint(terminal.Red, "!"), term.Wrap(text, 2))
	}
	term.Printf("%s to delete.\n", terminal.Plural(len(selected), "snapshot", "snapshots"))
}

func removalPlan(selected []snapshot.Row, warnings []string) (p command.ClientPlan) {
	for _, r := range selected {
		for _, host := range r.Hosts {
			p.Add(command.Step{Action: "delete-snapshot", Host: host, Object: r.GetName(), Reason: "you requested it", Destroys: true})
		}
	}
	for _, text := range warnings {
		p.Warn(text)
	}
	return p
}

func showRemoved(env *command.Env, resp *controllerv1.DeleteSnapshotsResponse, names []string) {
	term := env.Terminal
	for _, r := range snapshot.Rows(resp.GetDeleted(), nil) {
		term.Printf("Deleted %s on %s.\n", r.GetName(), human.Enumerate(r.Hosts))
	}
	if len(resp.GetDeleted()) > 0 {
		term.Println("Existing backups keep their copy until they are rotated.")
	}
	for _, n := range resp.GetLeft() {
		term.Printf("%s %s\n", term.Paint(terminal.Red, "!"), term.Wrap(n.GetHost()+" may still have a copy: "+n.GetText(), 2))
	}
	if len(resp.GetLeft()) > 0 {
		term.Printf("  to try again later: %s\n", env.CommandLine(remediation.Snapshot, append([]string{"rm"}, names...)...))
	}
}
