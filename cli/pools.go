package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/spec"
)

// guestExecDoc is the result of a command in one of several guests.
type guestExecDoc struct {
	Guest string `json:"guest"`
	execDoc
}

// checkExecAll checks the command line of exec --all.
func checkExecAll(cmd *cobra.Command, args []string, hasInput bool) error {
	switch {
	case hasInput:
		return errors.New("--all takes no input, so it cannot be used with -i or -t")
	case len(args) == 0 || cmd.ArgsLenAtDash() != 0:
		return errors.New("name a command, and no guest: hlctl exec --all -- CMD")
	}
	return nil
}

// runInPool runs a command in the guests of a pool, or of the Spec if pool is empty. It returns ifNone if there are no such guests.
func runInPool(ctx context.Context, env *command.Env, pool string, argv []string, ifNone error) error {
	c, err := env.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()

	status, err := client.Ask(ctx, c.Status, &controllerv1.StatusRequest{})
	if err != nil {
		return err
	}
	guests := status.GetGuests()
	if pool != "" {
		guests = guestsOfPool(status, pool)
	} else if len(status.GetOtherSpecs()) > 0 {
		return errors.New("the fleet has several Specs, so --all needs --spec NAME")
	}
	if len(guests) == 0 {
		return ifNone
	}

	var results []guestExecDoc
	var highest int32
	for _, g := range guests {
		result := runLabelled(ctx, env, c, &controllerv1.ExecRequest{Guest: g.GetName(), Argv: argv})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		results = append(results, result)
		highest = max(highest, result.Exit)
	}
	return cmp.Or(env.Print(results, func() {}), exitWith(highest))
}

// guestsOfPool returns the guests of a pool, unless a guest has that name.
func guestsOfPool(status *controllerv1.StatusResponse, pool string) (guests []*controllerv1.GuestStatus) {
	for _, g := range slices.Concat(problem.AllGuests(status), status.GetDropped()) {
		if g.GetName() == pool {
			return nil
		}
		if g.GetPool() == pool {
			guests = append(guests, g)
		}
	}
	return guests
}

// runLabelled runs a command in one guest, and then prints each line of its output after the guest's name.
func runLabelled(ctx context.Context, env *command.Env, c *client.Controller, req *controllerv1.ExecRequest) guestExecDoc {
	var stdout, stderr strings.Builder
	code, err := streamExec(ctx, c, req, &stdout, &stderr)
	if err != nil {
		fmt.Fprintln(&stderr, "error:", err)
	}

	if env.Format == "table" {
		printLabelled(env.Out, req.GetGuest(), stdout.String())
		printLabelled(env.ErrOut, req.GetGuest(), stderr.String())
		if code != 0 && err == nil {
			printLabelled(env.ErrOut, req.GetGuest(), fmt.Sprint("exit code ", code))
		}
	}
	return guestExecDoc{req.GetGuest(), execDoc{code, stdout.String(), stderr.String()}}
}

func printLabelled(w io.Writer, label, text string) {
	for line := range strings.Lines(text) {
		fmt.Fprintf(w, "%s: %s\n", label, strings.TrimSuffix(line, "\n"))
	}
}

// showRestOfPool prints the entries that keep the other guests of a pool, if a deleted guest was in the middle of one.
func showRestOfPool(ctx context.Context, env *command.Env, guest string) error {
	stored, err := command.Ask(ctx, env, client.Controller.GetSpec, &controllerv1.GetSpecRequest{Guest: guest})
	if err != nil {
		return err
	}
	sp, _ := spec.ParseStored(stored.GetFile(), stored.GetText()) // a Spec that cannot be read has no pools
	entries, err := sp.EntriesWithout(guest)
	if len(entries) > 0 {
		text := fmt.Sprintf("A lower count would remove the last guest of the pool. To remove only %s from your Spec, replace the entries of the pool %s with these:", guest, sp.PoolOf(guest))
		env.Printf("\n%s\n\n%s", env.Wrap(text, 0), entries)
	}
	return err
}
