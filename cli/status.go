package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/hosts"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/cli/trust"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/sys/sleep"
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
	// Expiring are certificates that should have been renewed by now.
	Expiring []trust.CertificateDoc `json:"ending"`
	// Retained are the system disks that guests had before they were recreated or deleted.
	Retained []retainedDiskDoc `json:"kept"`
	// Dropped are managed VMs that are no longer in the Spec.
	Dropped []guestDoc `json:"dropped"`
	// Problems has the most severe root causes first, each followed by the problems below it.
	Problems []problemDoc `json:"problems"`
	// If the fleet has several Specs, Spec names the one that guests, cluster, kept and dropped describe.
	Spec       string         `json:"spec,omitempty"`
	OtherSpecs []otherSpecDoc `json:"otherSpecs,omitempty"`
	Window     *windowDoc     `json:"window,omitempty"`
}

// otherSpecDoc is one more Spec in JSON.
type otherSpecDoc struct {
	Spec     string            `json:"spec"`
	Guests   []guestDoc        `json:"guests"`
	Cluster  *clusterDoc       `json:"cluster"`
	Retained []retainedDiskDoc `json:"kept"`
	Dropped  []guestDoc        `json:"dropped"`
	Window   *windowDoc        `json:"window,omitempty"`
}

func statusCommand(env *command.Env) *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use: "status", Short: "Show everything on one screen, problems first", Args: cobra.NoArgs,
		Long: `status shows the current state of everything on one screen: problems first, then the
hosts and the guests. It shows all Specs, unless --spec names one.

  !  something is down or, if marked "warning", is at risk of failing
  -  for information: the state is intended or temporary

Each problem is followed by its consequences and a suggested fix.

--watch refreshes the screen every two seconds, until Ctrl-C.

Exit code 0, whatever it shows; 1 if no controller responds, or if the controller has
another version than hlctl. Only the hosts are shown then.`,
		Example: "  hlctl status\n  hlctl status --watch\n  hlctl status -o json | jq '.problems[] | select(.cause == null)'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			for {
				resp, err := readStatus(cmd.Context(), env)
				if err != nil {
					return err
				}

				if watch && env.Format == "table" {
					fmt.Fprint(env.Out, terminal.ClearScreen)
				}
				problems := problem.Of(resp, env.Now())
				err = env.Print(statusJSON(resp, problems), statusScreen{env.Terminal, resp, problems}.show)
				if env.Format == "table" && slices.ContainsFunc(problem.Specs(resp), isDestroyedWithRetainedDisks) {
					showDestroyedSpecs(cmd.Context(), env)
				}
				if err != nil || !watch || !sleep.For(cmd.Context(), watchInterval) {
					return err
				}
			}
		},
	}

	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh the screen until Ctrl-C")
	return cmd
}

// readStatus asks for the whole status. If the controller has another version, it shows the hosts and returns the refusal.
func readStatus(ctx context.Context, env *command.Env) (*controllerv1.StatusResponse, error) {
	c, err := env.ConnectToAnyVersion(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	if refusal := c.CheckVersion(); refusal != nil {
		return nil, cmp.Or(showOnlyHosts(ctx, env, c), refusal)
	}
	return client.Ask(ctx, c.Status, rpc.ProbeGuests.Request())
}

// watchInterval is the refresh interval of status --watch.
const watchInterval = 2 * time.Second

func statusJSON(resp *controllerv1.StatusResponse, problems problem.List) statusDoc {
	doc := statusDoc{
		Fleet: resp.GetFleet(), At: terminal.TimestampOrNull(resp.GetAt()), Hosts: hosts.Docs(resp.GetHosts()),
		Guests: guestsJSON(resp.GetGuests()), Dropped: guestsJSON(resp.GetDropped()), Cluster: clusterJSON(resp),
		Paused: resp.GetPaused(), Run: numberOrNull(resp.GetRun()), Expiring: trust.CertificatesJSON(resp.GetEnding()),
		Retained: retainedDisksJSON(resp), Problems: problemsJSON(problems), Spec: problem.NameAmongSeveral(resp),
		Window: windowJSON(resp, resp.GetSpecState()),
	}
	for _, s := range resp.GetOtherSpecs() {
		s = problem.WithSpec(resp, s)
		doc.OtherSpecs = append(doc.OtherSpecs, otherSpecDoc{
			s.GetSpec(), guestsJSON(s.GetGuests()), clusterJSON(s), retainedDisksJSON(s), guestsJSON(s.GetDropped()), windowJSON(resp, s.GetSpecState()),
		})
	}
	return doc
}

func retainedDisksJSON(resp *controllerv1.StatusResponse) []retainedDiskDoc {
	docs := []retainedDiskDoc{}
	for _, k := range resp.GetKept() {
		docs = append(docs, retainedDiskJSON(k))
	}
	return docs
}
