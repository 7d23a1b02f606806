// Package logs implements hlctl guests logs and hlctl k3s logs. It merges and prints what package journal reads.
package logs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/guestos/journal"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
)

// query selects lines of the journals.
type query struct {
	*command.Env
	lines  int
	since  string
	units  []string
	follow bool
}

// lineDoc is one line in JSON.
type lineDoc struct {
	Guest string  `json:"guest"`
	Time  *string `json:"time"`
	Text  string  `json:"text"`
}

// GuestCommand returns hlctl guests logs.
func GuestCommand(env *command.Env) *cobra.Command {
	q := &query{Env: env}
	cmd := &cobra.Command{
		Use: "logs GUEST", Short: "Show the journal of a guest", Args: cobra.ExactArgs(1),
		Long: `logs shows the journal of a guest: what its kernel and services logged, oldest first. It
works like journalctl in the guest, but needs no login. Times are in your time zone.

For the logs of k3s: hlctl k3s logs

For what homelab did with the guest: hlctl why GUEST`,
		Example: `  hlctl guests logs k3s-1
  hlctl guests logs k3s-1 --since 2h --unit ssh
  hlctl guests logs k3s-1 --follow`,
		RunE: func(cmd *cobra.Command, args []string) error { return q.showLogs(cmd.Context(), args, false) },
	}

	q.addFlags(cmd)
	cmd.Flags().StringSliceVarP(&q.units, "unit", "u", nil, "only this systemd unit, such as ssh")
	return cmd
}

// K3sCommand returns hlctl k3s logs.
func K3sCommand(env *command.Env) *cobra.Command {
	q := &query{Env: env, units: journal.K3sUnits}
	cmd := &cobra.Command{
		Use: "logs [GUEST]", Short: "Show the k3s logs of one node or of all nodes", Args: cobra.MaximumNArgs(1),
		Long: `logs shows the k3s logs of a guest, oldest first. Without GUEST, it merges the logs of
all nodes, and each line begins with the guest's name. Times are in your time zone.

If some guests cannot be read, the others are shown and the exit code is 3. For the logs
of a pod, use kubectl logs.`,
		Example: `  hlctl k3s logs
  hlctl k3s logs k3s-1 -n 500
  hlctl k3s logs --since 10m | grep -i etcd
  hlctl k3s logs --follow`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return q.showLogs(cmd.Context(), args, false)
			}
			nodes, err := q.clusterGuests(cmd.Context())
			if err != nil {
				return err
			}
			return q.showLogs(cmd.Context(), nodes, true)
		},
	}

	q.addFlags(cmd)
	return cmd
}

func (q *query) addFlags(cmd *cobra.Command) {
	cmd.Flags().IntVarP(&q.lines, "lines", "n", 100, "number of recent lines to show per guest")
	cmd.Flags().StringVar(&q.since, "since", "", "show all lines since this time: 2h, 3d, 2026-11-25 or an RFC 3339 time")
	cmd.Flags().BoolVarP(&q.follow, "follow", "f", false, "show new lines as they come, until Ctrl-C")
	// With both flags, journalctl before systemd 254 prints the first lines, and later versions the last.
	cmd.MarkFlagsMutuallyExclusive("lines", "since")
}

// clusterGuests returns the guests of the cluster, except those that the Spec wants stopped.
func (q *query) clusterGuests(ctx context.Context) ([]string, error) {
	resp, err := q.Status(ctx, rpc.ProbeGuests)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, g := range resp.GetGuests() {
		if g.GetRole() != homelabv1.Role_ROLE_UNSPECIFIED && g.GetHealth() != controllerv1.Health_HEALTH_STANDBY {
			names = append(names, g.GetName())
		}
	}
	if len(names) == 0 {
		return nil, errors.New("there is no cluster, because no guest in the Spec has a k3s role; see: hlctl guests")
	}
	return names, nil
}

// journalQuery returns the lines that the flags select.
func (q *query) journalQuery() (journal.Query, error) {
	s := journal.Query{Units: q.units, Lines: q.lines, Follow: q.follow}
	var err error
	switch {
	case q.since != "":
		s.Since, err = command.ParseSince(q.since, q.Now())
	case q.lines < 0:
		err = fmt.Errorf("--lines %d: must be 0 or greater", q.lines)
	}
	return s, err
}

// followErrors returns an error for each guest that only its QEMU guest agent can reach. That agent returns a
// command's output only when the command exits, and --follow never exits.
func (q *query) followErrors(ctx context.Context) (map[string]error, error) {
	if !q.follow {
		return nil, nil
	}
	resp, err := q.Status(ctx, rpc.ProbeGuests)
	if err != nil {
		return nil, err
	}
	without := map[string]error{}
	for _, g := range problem.AllGuests(resp) {
		if ssh := g.GetLook().GetSsh(); ssh.GetTruth() == homelabv1.Truth_TRUTH_NO {
			without[g.GetName()] = fmt.Errorf("cannot follow the logs of %s without SSH (%s)\n  to see the logs so far, run the same command without --follow", g.GetName(), ssh.GetReason())
		}
	}
	return without, nil
}

// showLogs prints the lines of guests: merged by time, or with --follow as they arrive.
func (q *query) showLogs(ctx context.Context, guests []string, named bool) error {
	lines, err := q.journalQuery()
	if err != nil {
		return err
	}
	without, err := q.followErrors(ctx)
	if err != nil {
		return err
	}

	c, err := q.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()

	width := 0
	if named {
		for _, g := range guests {
			width = max(width, len(g)+2)
		}
	}

	var (
		mu     sync.Mutex
		all    []journal.Line
		failed []string
		wait   sync.WaitGroup
	)
	js := &show.JSONLines{Out: q.Out, YAML: q.Format == "yaml"}
	each := func(l journal.Line) {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case !q.follow:
			all = append(all, l)
		case q.Format == "table":
			q.printLine(l, width)
		default:
			js.PrintDoc(docOf(l))
		}
	}

	for _, guest := range guests {
		wait.Go(func() {
			err := without[guest]
			if err == nil {
				err = journal.Read(ctx, c, guest, lines, each)
			}

			mu.Lock()
			defer mu.Unlock()
			stopped := q.follow && ctx.Err() != nil // Ctrl-C is the normal end of --follow
			if err == nil || stopped {
				return
			}
			failed = append(failed, err.Error())
			if q.follow && named { // print now, because the other guests may continue for hours
				fmt.Fprintf(q.ErrOut, "error: %v\n", err)
			}
		})
	}
	wait.Wait()

	if !q.follow {
		err = q.printAll(all, width)
		if len(all) == 0 && len(failed) == 0 {
			fmt.Fprintln(q.ErrOut, "The journal has no matching lines. To list the services: hlctl exec "+guests[0]+" -- systemctl list-units --type=service")
		}
	}
	if len(failed) == 0 {
		return err
	}

	slices.Sort(failed)
	ended := &exit.Error{Code: exit.Failed, Err: errors.New(strings.Join(failed, "\n  "))}
	if len(failed) < len(guests) {
		ended.Code = exit.Partial
	}
	if q.follow && named {
		ended.Err = nil // printed above
	}
	return ended
}

// printAll prints the lines of all guests in the order of their times.
func (q *query) printAll(all []journal.Line, width int) error {
	slices.SortStableFunc(all, func(a, b journal.Line) int { return a.At.Compare(b.At) })
	docs := []lineDoc{}
	for _, l := range all {
		docs = append(docs, docOf(l))
	}
	return q.Print(docs, func() {
		for _, l := range all {
			q.printLine(l, width)
		}
	})
}

func (q *query) printLine(l journal.Line, width int) {
	at := strings.Repeat(" ", len(time.Stamp))
	if !l.At.IsZero() {
		at = l.At.Local().Format(time.Stamp)
	}
	name := ""
	if width > 0 {
		name = fmt.Sprintf("%-*s", width, l.Guest)
	}
	q.Printf("%s%s %s\n", name, at, l.Text)
}

func docOf(l journal.Line) lineDoc { return lineDoc{l.Guest, terminal.TimeOrNull(l.At), l.Text} }
