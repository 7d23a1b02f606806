package cli

import (
	"context"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
)

// completionTimeout is how long a person waits for names after pressing Tab.
const completionTimeout = 1500 * time.Millisecond

// nameKind is a word in the usage line of a command that stands for a name.
type nameKind string

const (
	guestName    nameKind = "GUEST"
	poolName     nameKind = "POOL"
	hostName     nameKind = "HOST"
	snapshotName nameKind = "SNAPSHOT"
	specName     nameKind = "SPEC"
)

// flagValues says what the flags with these names take.
var flagValues = map[string]nameKind{"spec": specName, "host": hostName, "destroy": guestName, "ignore-budgets": guestName, "take-over": guestName}

// usageNames finds the names in a usage line. root@HOST is an address.
var usageNames = regexp.MustCompile(`[ |[](GUEST|POOL|HOST|SNAPSHOT)\b`)

// addCompletion makes the shell complete the names that a command and its subcommands take.
func addCompletion(env *command.Env, cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		addCompletion(env, sub)
	}
	for flag, kind := range flagValues {
		// The error says that the command lacks the flag.
		_ = cmd.RegisterFlagCompletionFunc(flag, func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			return namesWithPrefix(cmd.Context(), env, []nameKind{kind}, typed), cobra.ShellCompDirectiveNoFileComp
		})
	}

	usage, _, _ := strings.Cut(cmd.Use, "[ARG...]")
	takesSeveral := strings.Contains(usage, "...")
	var kinds []nameKind
	for _, match := range usageNames.FindAllStringSubmatch(usage, -1) {
		kinds = append(kinds, nameKind(match[1]))
	}
	if len(kinds) == 0 {
		return
	}
	if takesSeveral && kinds[0] == guestName {
		kinds = append(kinds, poolName)
	}

	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) (names []string, _ cobra.ShellCompDirective) {
		if len(args) == 0 || takesSeveral {
			names = namesWithPrefix(cmd.Context(), env, kinds, typed)
		}
		return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(args, name) }), cobra.ShellCompDirectiveNoFileComp
	}
}

// namesWithPrefix returns the names that begin with what was typed. It returns none if the controller does not answer in time, and
// prints nothing.
func namesWithPrefix(ctx context.Context, env *command.Env, kinds []nameKind, typed string) []string {
	ctx, cancel := context.WithTimeout(rpc.WithSpec(ctx, env.Spec), completionTimeout)
	defer cancel()
	env.Warnings = io.Discard
	c, err := env.Connect(ctx)
	if err != nil {
		return nil
	}
	defer c.Close()

	known := map[nameKind][]string{}
	if kinds[0] == snapshotName {
		list, _ := c.ListSnapshots(ctx, &controllerv1.ListSnapshotsRequest{})
		for _, snap := range list.GetSnapshots() {
			known[snapshotName] = append(known[snapshotName], snap.GetName())
		}
	} else if status, err := c.Status(ctx, &controllerv1.StatusRequest{}); err == nil {
		known = namesIn(status)
	}

	var names []string
	for _, kind := range kinds {
		names = append(names, known[kind]...)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" || !strings.HasPrefix(name, typed) })
}

func namesIn(status *controllerv1.StatusResponse) map[nameKind][]string {
	names := map[nameKind][]string{}
	for _, h := range status.GetHosts() {
		names[hostName] = append(names[hostName], h.GetName())
	}
	for _, one := range problem.Specs(status) {
		names[specName] = append(names[specName], one.GetSpec())
		for _, g := range slices.Concat(one.GetGuests(), one.GetDropped()) {
			names[guestName] = append(names[guestName], g.GetName())
			names[poolName] = append(names[poolName], g.GetPool())
		}
	}
	return names
}
