package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
)

// snapshotsDoc holds the etcd snapshots in JSON, and the hosts that could not be asked.
type snapshotsDoc struct {
	Snapshots []snapshotDoc `json:"snapshots"`
	Unknown   []unknownDoc  `json:"unknown"`
}

type snapshotDoc struct {
	Name    string  `json:"name"`
	Host    string  `json:"host"`
	Guest   string  `json:"guest"`
	Taken   *string `json:"taken"`
	Bytes   *int64  `json:"bytes"`
	Version string  `json:"version"`
	SHA256  string  `json:"sha256"`
	Path    string  `json:"path"`
}

func snapshotsJSON(resp *controllerv1.ListSnapshotsResponse) snapshotsDoc {
	doc := snapshotsDoc{Snapshots: []snapshotDoc{}, Unknown: unknownJSON(resp.GetUnknown())}
	for _, s := range resp.GetSnapshots() {
		doc.Snapshots = append(doc.Snapshots, snapshotDoc{
			s.GetName(), s.GetHost(), s.GetGuest(), terminal.TimeOrNull(terminal.Time(s.GetAt())), numberOrNull(s.GetBytes()), s.GetK3SVersion(), s.GetSha256(), s.GetPath(),
		})
	}
	return doc
}

func snapshotListCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List the etcd snapshots on the hosts", Args: cobra.NoArgs,
		Long: `ls lists the etcd snapshots on all hosts that answer, newest first. Each is kept on two
hosts. One from before an upgrade, a restore or a destroy says so in its name. -o json
lists each copy, with its path and its SHA-256. A snapshot that no host has, but one of
the controller's backups, shows (backup) as its host, and can be restored too.

Exit code 0, whatever it shows.`,
		Example: "  hlctl k3s snapshot ls\n  hlctl k3s snapshot ls -o json | jq -r '.snapshots[0] | .host, .path'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := env.Connect(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			resp, err := client.Ask(cmd.Context(), c.ListSnapshots, &controllerv1.ListSnapshotsRequest{})
			if err != nil {
				return err
			}
			return env.Print(snapshotsJSON(resp), func() {
				showUnknown(env.Terminal, resp.GetUnknown())
				showSnapshots(env.Terminal, resp.GetSnapshots())
			})
		},
	}
}

func showSnapshots(term *terminal.Terminal, snapshots []*homelabv1.Snapshot) {
	if len(snapshots) == 0 {
		fmt.Fprintln(term.Out, "There are no snapshots yet.  hlctl k3s snapshot")
		return
	}
	var rows [][]terminal.Cell
	rowOf := map[string]int{}
	for _, s := range snapshots {
		if i, copied := rowOf[s.GetName()+s.GetSha256()]; copied {
			rows[i][1].Text += ", " + s.GetHost()
			continue
		}
		rowOf[s.GetName()+s.GetSha256()] = len(rows)
		size := "-"
		if s.GetBytes() > 0 {
			size = human.Size(s.GetBytes())
		}
		rows = append(rows, []terminal.Cell{
			terminal.Plain(s.GetName()), terminal.Plain(s.GetHost()), terminal.Plain(terminal.OnClock(terminal.Time(s.GetAt()), term.Now())), terminal.Plain(size), terminal.Plain(s.GetK3SVersion()),
		})
	}
	term.Table([]string{"NAME", "HOSTS", "TAKEN", "SIZE", "VERSION"}, rows)
}
