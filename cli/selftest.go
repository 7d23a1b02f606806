package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/remote"
	"github.com/homeiac/homelab/cli/report"
	"github.com/homeiac/homelab/cli/selftest"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

type selftestOptions struct {
	file, to, report string
	yes, dryRun      bool
}

func selftestCommand(env *command.Env) *cobra.Command {
	var o selftestOptions
	cmd := &cobra.Command{
		Use: "selftest [HOST...]", Short: "Test homelab on your hosts, with a small temporary cluster",
		Long: `selftest builds a small separate cluster, breaks and repairs it, and deletes it. It
shows what it will create, and asks first. One host with 4 GiB of free memory is enough.

It uses the image, the storages, the network and the k3s version from -f FILE, or else
from the Spec that was applied last, or else from homelab.yaml in this folder. It does
not use your manifests, devices, cloud-init or virtual IP.

After a failure, selftest writes a support bundle into this folder. On a terminal and
without --yes, it offers to keep the guests. The next selftest removes the leftovers.

Exit codes: 0 all checks passed, 1 none passed, 3 some failed or were skipped.`,
		Example: "  hlctl selftest\n  hlctl selftest pve3 --report report.md\n  hlctl selftest --to v1.36",
		RunE: func(cmd *cobra.Command, hosts []string) error {
			return runSelftest(cmd.Context(), env, hosts, o)
		},
	}

	f := cmd.Flags()
	f.StringVarP(&o.file, "file", "f", "", "the Spec to take the settings from")
	f.StringVar(&o.to, "to", "", "test the upgrade from your k3s version to this version")
	f.StringVar(&o.report, "report", "", "also write a report without secrets to this Markdown file")
	f.BoolVarP(&o.yes, "yes", "y", false, "skip the confirmation")
	command.AddDryRunFlag(cmd, &o.dryRun)
	_ = cmd.MarkFlagFilename("file", "yaml", "yml")
	return cmd
}

func runSelftest(ctx context.Context, env *command.Env, hosts []string, o selftestOptions) error {
	if o.report != "" {
		if err := report.CheckPath(o.report); err != nil {
			return err
		}
	}

	c, err := env.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()

	screen := &selftestScreen{term: env.Terminal}
	t := &selftest.Test{Controller: c, SSHKeys: remote.PublicKeys(ctx), Progress: screen, Now: env.Now}
	if t.Model, err = selftestModel(ctx, env, c, o.file); err != nil {
		return err
	}
	if o.dryRun {
		return dryRunSelftest(ctx, env, t, hosts, o.to)
	}

	reserved, release, err := t.Reserve(ctx)
	if err != nil {
		return err
	}
	defer release()
	if err := removeLeftovers(reserved, env, t, screen, o.yes); err != nil {
		return err
	}

	layout, err := t.Prepare(reserved, hosts, o.to)
	if err != nil {
		return err
	}
	screen.showLayout(layout, t.Model.From)
	if err := (confirmer{env.Printer, applyOptions{yes: o.yes}}).askYesNo(reserved, "Do it?", ""); err != nil {
		return err
	}

	var bundle string
	t.OnFailure = func(rows []selftest.Row) bool {
		bundle = writeSelftestBundle(ctx, env, rows)
		return !o.yes && (confirmer{env.Printer, applyOptions{}}).askYesNo(reserved, "Keep the test guests, to examine them?", "") == nil
	}

	rows := t.Run(reserved)
	screen.clearLine()
	if reserved.Err() != nil {
		cause := "interrupted"
		if ctx.Err() == nil {
			cause = "the connection to the controller was lost"
		}
		return fmt.Errorf("%s, so the test guests were not deleted\n  to remove them: hlctl selftest", cause)
	}

	release()
	if failed := selftest.FirstFailure(rows); failed != nil && failed.Check == selftest.CleanUp {
		bundle = writeSelftestBundle(ctx, env, rows)
	}
	return concludeSelftest(ctx, env, rows, o.report, bundle)
}

// writeSelftestBundle returns the name of the new file, or "" after it has shown a failure.
func writeSelftestBundle(ctx context.Context, env *command.Env, rows []selftest.Row) string {
	file := "selftest-" + env.Now().Format("20060102-150405") + ".tar.gz"
	if report.CheckBundlePath(file) != nil {
		file = filepath.Join(os.TempDir(), file)
	}

	fmt.Fprintln(env.ErrOut, "Writing a support bundle...")
	if err := report.WriteBundle(ctx, env, file, reportRows(rows)); err != nil {
		fmt.Fprintln(env.ErrOut, "warning:", err)
		return ""
	}
	return file
}

func reportRows(rows []selftest.Row) (all []report.Row) {
	for _, r := range rows {
		all = append(all, report.Row{Name: r.Title(), State: string(r.State), Took: r.Took, Text: r.Text})
	}
	return all
}

// selftestModel finds the user's Spec. A fleet without one is tested with the defaults.
func selftestModel(ctx context.Context, env *command.Env, c *client.Controller, file string) (selftest.Model, error) {
	if file == "" {
		m, err := storedModel(ctx, c)
		if !errors.Is(err, errdefs.ErrNotFound) || env.Spec != "" {
			return m, err
		}
		if _, err := os.Stat(defaultSpecFile); err != nil {
			empty, faults := spec.Parse("defaults", []byte("{apiVersion: "+spec.APIVersion+", name: defaults}"))
			return selftest.Model{Spec: empty, Written: empty, From: "the defaults, as there is no Spec"}, command.FaultsError(faults)
		}
		file = defaultSpecFile
	}

	f, err := specForController(ctx, env.Terminal, file)
	if err != nil {
		return selftest.Model{}, err
	}
	return selftest.Model{Spec: f.spec, Written: f.spec, From: f.name, IsFile: true}, nil
}

func storedModel(ctx context.Context, c *client.Controller) (m selftest.Model, err error) {
	read := func(resolved bool) (*spec.Spec, error) {
		resp, err := client.Ask(ctx, c.GetSpec, &controllerv1.GetSpecRequest{Resolved: resolved})
		if err != nil {
			return nil, err
		}
		sp, faults := spec.ParseStored(resp.GetFile(), resp.GetText())
		return sp, command.FaultsError(faults)
	}
	if m.Written, err = read(false); err != nil {
		return m, err
	}
	m.Spec, err = read(true)
	m.From = "Spec " + m.Written.Name
	return m, err
}

// removeLeftovers removes what an earlier test has left, if the user agrees.
func removeLeftovers(ctx context.Context, env *command.Env, t *selftest.Test, screen *selftestScreen, yes bool) error {
	left, err := t.Leftovers(ctx)
	if err != nil || !left.Any() {
		return err
	}

	fmt.Fprintln(env.ErrOut, env.Wrap("An earlier selftest has left "+leftoversText(left)+".", 0))
	if err := (confirmer{env.Printer, applyOptions{yes: yes}}).askYesNo(ctx, "Delete these leftovers?", ""); err != nil {
		return err
	}

	screen.Begin(selftest.Row{Check: selftest.CleanUp})
	err = t.RemoveLeftovers(ctx, left)
	screen.clearLine()
	if err != nil {
		return fmt.Errorf("%w\n  once that is corrected, run the same command again", err)
	}
	fmt.Fprint(env.ErrOut, "The leftovers were deleted.\n\n")
	return nil
}

func leftoversText(left selftest.Leftovers) string {
	if len(left.VMs) == 0 {
		return "its records and snapshots"
	}
	return human.Enumerate(left.VMs)
}

// concludeSelftest prints the result, writes the report, and returns the exit code.
func concludeSelftest(ctx context.Context, env *command.Env, rows []selftest.Row, file, bundle string) error {
	doc := selftestJSON(rows)
	doc.Bundle = bundle
	err := env.Print(doc, func() {
		env.Printf("\n%d passed, %d failed, %d skipped.\n", doc.Passed, doc.Failed, doc.Skipped)
	})
	if err == nil && file != "" {
		err = report.Write(ctx, env, file, reportRows(rows))
	}
	if bundle != "" {
		fmt.Fprintln(env.ErrOut, env.Wrap("For a bug report, the support bundle is in "+bundle+". "+report.BundleCaution, 0))
	}
	if doc.Failed > 0 {
		fmt.Fprintln(env.ErrOut, env.Wrap(selftest.Outlook(rows), 0))
	}

	tested := slices.ContainsFunc(rows, func(r selftest.Row) bool { return r.State == selftest.Passed && r.Check != selftest.CleanUp })
	switch {
	case err != nil || doc.Passed == len(rows):
		return err
	case tested:
		return &exit.Error{Code: exit.Partial}
	}
	return &exit.Error{Code: exit.Failed}
}

// dryRunSelftest shows what a selftest would do. It does not reserve the test, so it cannot tell leftovers from a test that runs.
func dryRunSelftest(ctx context.Context, env *command.Env, t *selftest.Test, hosts []string, to string) error {
	ctx = rpc.WithSpec(ctx, "") // --spec has only chosen the settings
	left, err := t.Leftovers(ctx)
	if err != nil {
		return err
	}

	var p command.ClientPlan
	if left.Any() {
		text := "Another selftest has left " + leftoversText(left) + ". Unless that test is still running, selftest deletes these leftovers first."
		if env.Format == "table" {
			env.Println(env.Wrap(text, 0))
		}
		p.Add(command.Step{Action: "delete-leftovers", Reason: text, Destroys: true})
		return env.EndDryRun(p)
	}

	layout, err := t.Prepare(ctx, hosts, to)
	if err != nil {
		return err
	}
	screen := &selftestScreen{term: env.Terminal}
	screen.showLayout(layout, t.Model.From)

	for _, h := range layout.Hosts {
		if h.Skip != "" {
			p.Skip(h.Name, h.Skip)
			continue
		}
		needs := fmt.Sprintf("at most %s, %s of memory and %s on %s", terminal.Plural(h.Guests, "guest", "guests"), human.Size(h.Memory), human.Size(h.Disk), h.StoragesText())
		p.Add(command.Step{Action: "selftest", Host: h.Name, Reason: needs})
	}

	for _, check := range slices.Sorted(maps.Keys(layout.Skips)) {
		if reason := layout.Skips[check]; reason != "" {
			p.Skip("", string(check)+": "+reason)
		}
	}
	for _, change := range layout.PermanentChanges {
		p.Warn("permanent change: " + change)
	}
	return env.EndDryRun(p)
}
