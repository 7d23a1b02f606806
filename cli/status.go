package cli

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/hosts"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/cli/trust"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/sleep"
)

// statusDoc is the whole fleet in JSON.
type statusDoc struct {
	Fleet   string      `json:"fleet"`
	At      *string     `json:"at"`
	Run     *int64      `json:"run"`
	Hosts   []hosts.Doc `json:"hosts"`
	Guests  []guestDoc  `json:"guests"`
	Cluster *clusterDoc `json:"cluster"`
	// Paused says why all changes are paused. It is empty if they are not.
	Paused string `json:"paused"`
	// Ending are certificates that should have been renewed by now.
	Ending []trust.CertificateDoc `json:"ending"`
	// Kept are system disks that guests had before they were recreated or deleted.
	Kept []keptDoc `json:"kept"`
	// Dropped are managed VMs that are no longer in the Spec.
	Dropped []guestDoc `json:"dropped"`
}

func statusCommand(env *command.Env) *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use: "status", Short: "Show everything on one screen, problems first", Args: cobra.NoArgs,
		Long: `status shows the present state of everything on one screen: problems first, then the
hosts and the guests of the Spec. It also counts the guests with an outdated image.

--watch updates it every two seconds, until Ctrl-C.

Exit code 0, whatever it shows; 1 if no controller answers.`,
		Example: "  hlctl status\n  hlctl status --watch\n  hlctl status -o json | jq '.cluster.healthyVoters'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			for {
				resp, err := env.Status(cmd.Context(), true, true)
				if err != nil {
					return err
				}
				if watch && env.Format == "table" {
					fmt.Fprint(env.Out, terminal.ClearScreen)
				}
				err = env.Print(statusJSON(resp), func() {
					statusScreen{env.Terminal, resp}.show()
					hosts.HintFirewalls(cmd.Context(), env, resp.GetHosts())
				})
				if err != nil || !watch || !sleep.For(cmd.Context(), watchEvery) {
					return err
				}
			}
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "update it until Ctrl-C")
	return cmd
}

// watchEvery is the refresh interval of status --watch.
const watchEvery = 2 * time.Second

func statusJSON(resp *controllerv1.StatusResponse) statusDoc {
	doc := statusDoc{
		Fleet: resp.GetFleet(), At: terminal.TimeOrNull(terminal.Time(resp.GetAt())), Hosts: hosts.Docs(resp.GetHosts()),
		Guests: guestsJSON(resp.GetGuests()), Dropped: guestsJSON(resp.GetDropped()), Cluster: clusterJSON(resp),
		Paused: resp.GetPaused(), Run: numberOrNull(resp.GetRun()), Ending: trust.CertificatesJSON(resp.GetEnding()),
		Kept: []keptDoc{},
	}
	for _, k := range resp.GetKept() {
		doc.Kept = append(doc.Kept, keptJSON(k))
	}
	return doc
}
