package cli

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/snapshot"
	"github.com/homeiac/homelab/internal/text/human"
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
	// Cluster is the id of the snapshot's cluster. Spec is the current name of that cluster's Spec, or else its name
	// when the snapshot was taken. Both are empty if unknown.
	Cluster string `json:"cluster"`
	Spec    string `json:"spec"`
}

func snapshotsJSON(resp *controllerv1.ListSnapshotsResponse) snapshotsDoc {
	doc := snapshotsDoc{Snapshots: []snapshotDoc{}, Unknown: unknownJSON(resp.GetUnknown())}
	for _, s := range resp.GetSnapshots() {
		doc.Snapshots = append(doc.Snapshots, snapshotDoc{
			s.GetName(), s.GetHost(), s.GetGuest(), terminal.TimestampOrNull(s.GetAt()), numberOrNull(s.GetBytes()), s.GetK3SVersion(), s.GetSha256(), s.GetPath(),
			s.GetCluster(), cmp.Or(resp.GetSpecs()[s.GetCluster()], s.GetSpec()),
		})
	}
	return doc
}

func snapshotListCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List the etcd snapshots on the hosts", Args: cobra.NoArgs,
		Long: `ls lists the etcd snapshots on all reachable hosts, newest first. Each is stored on two
hosts. The name shows if a snapshot was taken before an upgrade, a restore or a destroy.
-o json lists each copy, with its size, version, path and SHA-256. A snapshot that
exists only in a backup on the controller has the host (backup), and can be restored.

With several clusters, the column CLUSTER replaces SIZE and VERSION, and names the Spec.
An ID in brackets marks a cluster that no longer belongs to a Spec, as after a destroy.
--spec lists only the current and earlier clusters of that Spec.

Exit code 0, whatever it shows.`,
		Example: "  hlctl k3s snapshot ls\n  hlctl k3s snapshot ls -o json | jq -r '.snapshots[0] | .host, .path'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := command.Ask(cmd.Context(), env, client.Controller.ListSnapshots, &controllerv1.ListSnapshotsRequest{})
			if err != nil {
				return err
			}

			return env.Print(snapshotsJSON(resp), func() {
				showUnreachableHosts(env.Terminal, resp.GetUnknown())
				rows := snapshot.Rows(resp.GetSnapshots(), resp.GetSpecs())
				if len(rows) == 0 {
					env.Println("There are no snapshots yet.  " + env.CommandLine(remediation.Snapshot))
				} else {
					showSnapshots(env.Terminal, rows, snapshot.SeveralClusters(rows))
				}
			})
		},
	}
}

func showSnapshots(term *terminal.Terminal, snapshots []snapshot.Row, withClusters bool) {
	heading := []string{"NAME", "HOSTS", "TAKEN", "SIZE", "VERSION"}
	if withClusters {
		heading = append(heading[:3], "CLUSTER") // all six columns do not fit in 80 characters
	}

	var rows [][]terminal.Cell
	for _, s := range snapshots {
		size := "-"
		if s.GetBytes() > 0 {
			size = human.Size(s.GetBytes())
		}
		row := terminal.PlainRow(
			s.GetName(), strings.Join(s.Hosts, ", "), words.FormatTime(terminal.Time(s.GetAt()), term.Now()),
			size, s.GetK3SVersion(),
		)
		if withClusters {
			row[3] = terminal.Plain(s.Label)
		}
		rows = append(rows, row[:len(heading)])
	}
	term.PrintTable(heading, rows)
}
