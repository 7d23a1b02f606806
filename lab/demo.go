package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// scenario is one part of the demo. Each scenario runs in a new lab.
type scenario struct {
	name        string
	description string // what it shows
	hosts       int
	handBuilt   bool
	play        func(d *demo, ctx context.Context) error
}

var scenarios = []scenario{
	{
		name:        "stuck-vm",
		description: "a stopped, paused, hung or crashed server is recreated and rejoins", hosts: 3,
		play: (*demo).stuckVM,
	},
	{name: "new-node", description: "a host and a guest are added, nothing else is touched", hosts: 3, play: (*demo).newNode},
	{name: "second-run", description: "the same apply again changes nothing", hosts: 5, play: (*demo).secondRun},
	{
		name: "api-closed", description: "an expired API certificate and a closed port 8006 make no difference",
		hosts: 3, play: (*demo).apiClosed,
	},
	{
		name:        "ssl",
		description: "init --from-api writes the same Spec with a good certificate, a broken one and a closed port",
		hosts:       3, play: (*demo).brokenCertificates,
	},
	{name: "upgrade", description: "k3s is upgraded, one node at a time", hosts: 3, play: (*demo).upgradeCluster},
	{
		name: "restore", description: "all servers are destroyed, and the cluster is restored from a snapshot",
		hosts: 3, play: (*demo).restoreCluster,
	},
	{
		name: "join", description: "guests become a cluster of the pinned version, and the token stays secret",
		hosts: 3, play: (*demo).joinCluster,
	},
	{
		name: "adopted", description: "init and apply adopt a hand-built cluster, on which the five validation scenarios then pass",
		hosts: handBuiltHosts, handBuilt: true, play: (*demo).adoptAndValidate,
	},
}

func demoCommand() *cobra.Command {
	var list strings.Builder
	for _, s := range scenarios {
		fmt.Fprintf(&list, "  %-11s %s\n", s.name, s.description)
	}
	return &cobra.Command{
		Use: "demo [NAME...]", Short: "Run and check the validation scenarios",
		Long: "demo runs each scenario in a new lab, and prints a table of the results.\n\n" + list.String(),
		RunE: func(cmd *cobra.Command, args []string) error {
			bin, err := executableDir()
			if err != nil {
				return err
			}
			return Demo(cmd.Context(), bin, cmd.OutOrStdout(), args...)
		},
	}
}

// Demo plays the scenarios of those names, or all, with the programs in bin, and
// prints a table. It returns an error when one did not do what it should.
func Demo(ctx context.Context, bin string, out io.Writer, names ...string) error {
	var chosen []scenario
	for _, name := range names {
		i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == name })
		if i < 0 {
			return fmt.Errorf("no scenario %q; hl-lab demo --help lists them", name)
		}
		chosen = append(chosen, scenarios[i])
	}
	if len(names) == 0 {
		chosen = scenarios
	}

	fmt.Fprintf(out, "%-11s %-6s %6s\n", "NAME", "RESULT", "TIME")
	failed := 0
	for _, s := range chosen {
		start := time.Now()
		err := s.run(ctx, bin)

		result := "ok"
		if err != nil {
			result = "FAILED"
			failed++
		}
		fmt.Fprintf(out, "%-11s %-6s %4.0f s\n", s.name, result, time.Since(start).Seconds())
		if err != nil {
			fmt.Fprintf(out, "    %s\n", strings.ReplaceAll(err.Error(), "\n", "\n    "))
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}

	if failed > 0 {
		return fmt.Errorf("%d of %d scenarios failed", failed, len(chosen))
	}
	return nil
}

// run plays one scenario. After a failure its lab's folder is kept.
func (s scenario) run(ctx context.Context, bin string) (err error) {
	dir, err := os.MkdirTemp("", "hl-demo")
	if err != nil {
		return err
	}
	d := &demo{dir: dir, bin: bin}
	defer func() {
		l, oerr := Open(dir)
		if oerr == nil {
			oerr = l.Down()
		}
		if err != nil {
			err = fmt.Errorf("%w\nthe lab's files and logs are kept in %s", errors.Join(err, oerr), dir)
			return
		}
		err = errors.Join(oerr, removeAll(dir))
	}()

	if err := d.startLab(ctx, s.hosts, "--hand-built="+strconv.FormatBool(s.handBuilt)); err != nil {
		return err
	}
	return s.play(d, ctx)
}

// demo is a scenario's lab.
type demo struct {
	*Lab
	dir, bin string
}

// startLab starts the lab with that many hosts, or adds to it.
func (d *demo) startLab(ctx context.Context, hosts int, flags ...string) error {
	r, err := d.call(ctx, "hl-lab", append([]string{"up", "--dir", d.dir, "--hosts", strconv.Itoa(hosts), "--detach"}, flags...)...)
	if err == nil && r.exit != 0 {
		err = r.unexpectedError()
	}
	if err != nil {
		return err
	}
	d.Lab, err = Open(d.dir)
	return err
}

// callResult is what a program did.
type callResult struct {
	argv           []string
	stdout, stderr string
	exit           int
}

// unexpectedError returns the error for a command with an unexpected result.
func (c callResult) unexpectedError() error {
	return fmt.Errorf("%s: exit %d, expected 0\n%s%s", strings.Join(c.argv, " "), c.exit, c.stdout, c.stderr)
}

// commandTimeout bounds each of the demo's commands.
const commandTimeout = 5 * time.Minute

func (d *demo) call(ctx context.Context, program string, args ...string) (callResult, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(d.bin, program), args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()

	c := callResult{argv: append([]string{program}, args...), stdout: stdout.String(), stderr: stderr.String()}
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.Exited() {
		c.exit = exit.ExitCode()
		err = nil
	}
	if err != nil {
		return c, fmt.Errorf("%s: %w", strings.Join(c.argv, " "), err)
	}
	return c, nil
}

// hlctl runs hlctl, which must succeed.
func (d *demo) hlctl(ctx context.Context, args ...string) (callResult, error) {
	c, err := d.call(ctx, "hlctl", append([]string{"--config", d.path("hlctl.yaml")}, args...)...)
	if err == nil && c.exit != 0 {
		err = c.unexpectedError()
	}
	return c, err
}

func (d *demo) specPath() string { return d.path("homelab.yaml") }

// apply applies the Spec.
func (d *demo) apply(ctx context.Context, spec string) (callResult, error) {
	return d.hlctl(ctx, "apply", "-f", spec, "--yes")
}

// applyAndWait applies a Spec, and waits until its n guests are healthy.
func (d *demo) applyAndWait(ctx context.Context, spec string, n int) error {
	if _, err := d.apply(ctx, spec); err != nil {
		return err
	}
	return d.waitUntilHealthy(ctx, n)
}

// hlctlJSON reads what hlctl prints as JSON.
func hlctlJSON[T any](ctx context.Context, d *demo, args ...string) (T, error) {
	var v T
	c, err := d.hlctl(ctx, append(args, "-o", "json")...)
	if err != nil {
		return v, err
	}
	if err := json.Unmarshal([]byte(c.stdout), &v); err != nil {
		return v, fmt.Errorf("%s: %w", strings.Join(c.argv, " "), err)
	}
	return v, nil
}

type guestLine struct {
	Name   string `json:"name"`
	Health string `json:"health"`
	Reason string `json:"reason"`
}

type memberLine struct {
	Name    string `json:"name"`
	Voter   bool   `json:"voter"`
	Healthy bool   `json:"healthy"`
}

// waitUntilHealthy waits until all n guests are healthy, and etcd's voters are exactly the servers and all healthy.
func (d *demo) waitUntilHealthy(ctx context.Context, n int) error {
	last := errors.New("nothing was seen")
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); time.Sleep(300 * time.Millisecond) {
		last = d.checkHealthy(ctx, n)
		if last == nil || ctx.Err() != nil {
			break
		}
	}
	return last
}

func (d *demo) checkHealthy(ctx context.Context, n int) error {
	guests, err := hlctlJSON[[]guestLine](ctx, d, "guests")
	if err != nil {
		return err
	}
	if len(guests) != n {
		return fmt.Errorf("there are %d guests, not %d", len(guests), n)
	}
	for _, g := range guests {
		if g.Health != "healthy" {
			return fmt.Errorf("guest %s is %s: %s", g.Name, g.Health, g.Reason)
		}
	}

	members, err := hlctlJSON[[]memberLine](ctx, d, "k3s", "members")
	if err != nil {
		return err
	}
	have := 0
	for _, m := range members {
		if m.Voter && !m.Healthy {
			return fmt.Errorf("node %s is not healthy", m.Name)
		}
		if m.Voter {
			have++
		}
	}
	if have != serverCount(n) {
		return fmt.Errorf("the cluster has %d voting etcd members, not %d", have, serverCount(n))
	}
	return nil
}

// programCall is a line of calls.jsonl.
type programCall struct {
	Host string   `json:"host"`
	Argv []string `json:"argv"`
}

func (c programCall) String() string {
	return fmt.Sprintf("%s: %s %s", c.Host, filepath.Base(c.Argv[0]), strings.Join(c.Argv[1:], " "))
}

// programCalls returns all calls of simulated programs so far.
func (d *demo) programCalls() ([]programCall, error) {
	data, err := os.ReadFile(d.path("calls.jsonl"))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var list []programCall
	for line := range strings.Lines(string(data)) {
		var c programCall
		if err := json.Unmarshal([]byte(line), &c); err != nil {
			return nil, fmt.Errorf("calls.jsonl: %w", err)
		}
		if len(c.Argv) > 0 {
			list = append(list, c)
		}
	}
	return list, nil
}

// readOnlyCommands are the calls that change nothing.
var readOnlyCommands = []string{
	"qm list", "qm status", "qm config", "qm pending", "qm showcmd", "qm listsnapshot", "pvesm status", "pvesm list", "pvesm path",
	"pvesm extractconfig", "pvesh get", "pveversion",
}

func (c programCall) isMutating() bool {
	text := filepath.Base(c.Argv[0]) + " " + strings.Join(c.Argv[1:], " ")
	return !slices.ContainsFunc(readOnlyCommands, func(l string) bool { return strings.HasPrefix(text+" ", l+" ") })
}
