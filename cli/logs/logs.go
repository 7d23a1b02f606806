// Package logs implements hlctl guests logs and hlctl k3s logs. It runs journalctl in the guests, in the same way
// as hlctl exec.
package logs

import (
	"cmp"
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
)

// query selects lines of the journals.
type query struct {
	*command.Env
	lines  int
	since  string
	units  []string
	follow bool
}

// line is one line of a guest's journal.
type line struct {
	guest string
	at    time.Time
	text  string // from the program's name on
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
		RunE: func(cmd *cobra.Command, args []string) error { return q.show(cmd.Context(), args, false) },
	}
	q.flags(cmd)
	cmd.Flags().StringSliceVarP(&q.units, "unit", "u", nil, "only this systemd unit, such as ssh")
	return cmd
}

// K3sCommand returns hlctl k3s logs.
func K3sCommand(env *command.Env) *cobra.Command {
	q := &query{Env: env, units: []string{"k3s", "k3s-agent"}}
	cmd := &cobra.Command{
		Use: "logs [GUEST]", Short: "Show the logs of k3s, of one guest or of all members", Args: cobra.MaximumNArgs(1),
		Long: `logs shows what k3s logged in a guest, oldest first. Without GUEST, it shows the logs of
all members together, and each line begins with the guest's name. Times are in your
time zone.

For the logs of a pod: kubectl logs. If some guests cannot be read, it shows the others,
and the exit code is 3.`,
		Example: `  hlctl k3s logs
  hlctl k3s logs k3s-1 -n 500
  hlctl k3s logs --since 10m | grep -i etcd
  hlctl k3s logs --follow`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return q.show(cmd.Context(), args, false)
			}
			members, err := q.members(cmd.Context())
			if err != nil {
				return err
			}
			return q.show(cmd.Context(), members, true)
		},
	}
	q.flags(cmd)
	return cmd
}

func (q *query) flags(cmd *cobra.Command) {
	cmd.Flags().IntVarP(&q.lines, "lines", "n", 100, "how many lines of a guest at most, the latest")
	cmd.Flags().StringVar(&q.since, "since", "", "all lines since then: 2h, 3d, 2026-11-25 or a time in RFC 3339")
	cmd.Flags().BoolVarP(&q.follow, "follow", "f", false, "show new lines as they come, until Ctrl-C")
	// With both flags, journalctl before systemd 254 prints the first lines, and later versions the last.
	cmd.MarkFlagsMutuallyExclusive("lines", "since")
}

// members returns the guests of the cluster, except those that the Spec wants stopped.
func (q *query) members(ctx context.Context) ([]string, error) {
	resp, err := q.Status(ctx, true, true)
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
		return nil, errors.New("there is no cluster: no guest of the Spec belongs to one; see: hlctl guests")
	}
	return names, nil
}

// argv returns the journalctl command.
func (q *query) argv() ([]string, error) {
	argv := []string{"journalctl", "--quiet", "--no-pager", "--no-hostname", "--output=short-iso-precise"}
	for _, u := range q.units {
		argv = append(argv, "--unit="+u)
	}
	if q.follow {
		argv = append(argv, "--follow")
	}
	if q.since == "" {
		if q.lines < 0 {
			return nil, fmt.Errorf("--lines %d: write a number from 0", q.lines)
		}
		return append(argv, fmt.Sprintf("--lines=%d", q.lines)), nil
	}
	at, err := command.ParseSince(q.since, q.Now())
	if err != nil {
		return nil, err
	}
	if q.follow {
		argv = append(argv, "--no-tail")
	}
	return append(argv, fmt.Sprintf("--since=@%d", at.Unix())), nil
}

// unfollowable returns an error for each guest that only its guest agent can reach. A guest agent returns a
// command's output only at its end, and --follow never ends.
func (q *query) unfollowable(ctx context.Context) (map[string]error, error) {
	if !q.follow {
		return nil, nil
	}
	resp, err := q.Status(ctx, true, true)
	if err != nil {
		return nil, err
	}
	without := map[string]error{}
	for _, g := range resp.GetGuests() {
		if ssh := g.GetLook().GetSsh(); ssh.GetTruth() == homelabv1.Truth_TRUTH_NO {
			without[g.GetName()] = fmt.Errorf("cannot follow the logs of %s without SSH (%s)\n  to see those until now, run the same command without --follow", g.GetName(), ssh.GetReason())
		}
	}
	return without, nil
}

// show prints the lines of guests: merged by time, or with --follow as they arrive.
func (q *query) show(ctx context.Context, guests []string, named bool) error {
	argv, err := q.argv()
	if err != nil {
		return err
	}
	without, err := q.unfollowable(ctx)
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
		all    []line
		failed []string
		wait   sync.WaitGroup
	)
	js := &show.JSONLines{Out: q.Out, YAML: q.Format == "yaml"}
	each := func(l line) {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case !q.follow:
			all = append(all, l)
		case q.Format == "table":
			q.print(l, width)
		default:
			js.Line(l.doc())
		}
	}
	for _, guest := range guests {
		wait.Go(func() {
			err := without[guest]
			if err == nil {
				err = read(ctx, c, guest, argv, each)
			}
			mu.Lock()
			defer mu.Unlock()
			if err == nil || q.follow && ctx.Err() != nil {
				return // Ctrl-C is the normal end of --follow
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
			fmt.Fprintln(q.ErrOut, "The journal has no such lines. To see the services: hlctl exec "+guests[0]+" -- systemctl list-units --type=service")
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
func (q *query) printAll(all []line, width int) error {
	slices.SortStableFunc(all, func(a, b line) int { return a.at.Compare(b.at) })
	docs := []lineDoc{}
	for _, l := range all {
		docs = append(docs, l.doc())
	}
	return q.Print(docs, func() {
		for _, l := range all {
			q.print(l, width)
		}
	})
}

func (q *query) print(l line, width int) {
	at := strings.Repeat(" ", len(time.Stamp))
	if !l.at.IsZero() {
		at = l.at.Local().Format(time.Stamp)
	}
	name := ""
	if width > 0 {
		name = fmt.Sprintf("%-*s", width, l.guest)
	}
	fmt.Fprintf(q.Out, "%s%s %s\n", name, at, l.text)
}

func (l line) doc() lineDoc { return lineDoc{l.guest, terminal.TimeOrNull(l.at), l.text} }

// stamps are the time formats of --output=short-iso-precise: before systemd 255, and since then.
var stamps = []string{"2006-01-02T15:04:05.000000-0700", "2006-01-02T15:04:05.000000-07:00"}

// parse parses a line. Only the first line of a message has a time, so the further lines get last.
func parse(guest, text string, last time.Time) line {
	first, rest, _ := strings.Cut(text, " ")
	for _, stamp := range stamps {
		if at, err := time.Parse(stamp, first); err == nil {
			return line{guest, at, plain(rest)}
		}
	}
	return line{guest, last, plain(text)}
}

// plain replaces the control characters that a terminal would obey.
func plain(text string) string {
	return strings.Map(func(r rune) rune {
		if r != '\t' && (r < ' ' || r >= 0x7f && r < 0xa0) {
			return '?'
		}
		return r
	}, text)
}

// read runs the command in one guest, and calls each for every line.
func read(ctx context.Context, c controllerv1.ControllerServiceClient, guest string, argv []string, each func(line)) error {
	stream, err := c.Exec(ctx, &controllerv1.ExecRequest{Guest: guest, Argv: argv})
	if err != nil {
		return err
	}
	var rest, stderr string
	var last time.Time
	for {
		resp, err := stream.Recv()
		if err != nil {
			return err
		}
		switch part := resp.GetPart().(type) {
		case *controllerv1.ExecResponse_Stdout:
			rest += string(part.Stdout)
			for {
				text, after, whole := strings.Cut(rest, "\n")
				if !whole {
					break
				}
				rest = after
				l := parse(guest, text, last)
				last = l.at
				each(l)
			}
		case *controllerv1.ExecResponse_Stderr:
			stderr += string(part.Stderr)
		case *controllerv1.ExecResponse_Exit:
			if part.Exit == 0 {
				return nil
			}
			said, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(stderr), "journalctl: "), "\n")
			return fmt.Errorf("journalctl in %s: %s", guest, cmp.Or(plain(said), fmt.Sprintf("exit code %d", part.Exit)))
		}
	}
}
