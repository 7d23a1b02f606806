package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
)

// firstController is the default name of the controller when init asks for its address.
const firstController = "controller1"

const defaultFleet = "home"

// askMissing checks the names of the fleet and of its controller. On a terminal, it asks for what is missing.
func (f *fleetSetup) askMissing(cmd *cobra.Command, env *command.Env, controller string, from *fromHosts) error {
	switch {
	case env.InIsTerm, f.fleet != "" && controller != "":
	case from.api.URL != "":
		f.fleet = cmp.Or(f.fleet, defaultFleet)
	case f.fleet == "":
		return errors.New("init needs the name of the new fleet: hlctl init home --controller pve1@192.0.2.11")
	default:
		return errors.New(`required flag(s) "controller" not set`)
	}

	ctx := cmd.Context()
	if f.fleet == "" {
		err := askUntilValid(ctx, env, "Name of the new fleet ["+defaultFleet+"]: ", func(answer string) error {
			f.fleet = cmp.Or(answer, defaultFleet)
			return checkFleet(f.fleet)
		})
		if err != nil {
			return err
		}
	} else if err := checkFleet(f.fleet); err != nil {
		return err
	}

	if controller != "" {
		return f.parseControllerFlag(ctx, env, controller)
	}
	if from.api.URL != "" {
		return nil // the API names a host for the controller
	}

	err := askUntilValid(ctx, env, "IP address of the Proxmox host that runs the controller: ", func(answer string) error {
		if answer == "" {
			return errStop
		}
		if f.parseController(firstController+"@"+answer) != nil {
			return fmt.Errorf("%q is not the IP address of a host, such as 192.0.2.11", answer)
		}
		return nil
	})
	if errors.Is(err, errStop) {
		return errors.New("nothing was created, because the address is missing; run hlctl init again")
	}
	if err != nil || len(from.targets) > 0 {
		return err
	}

	first := "root@" + f.address.String()
	fmt.Fprintf(env.ErrOut, "hlctl can inspect your Proxmox hosts over SSH and write a Spec that fits them.\nNothing is changed on the hosts.\n")
	return askUntilValid(ctx, env, "Hosts, separated by commas, or - for none ["+first+"]: ", func(answer string) error {
		from.targets = nil
		if answer == "-" {
			return nil
		}
		for target := range strings.SplitSeq(cmp.Or(answer, first), ",") {
			from.targets = append(from.targets, strings.TrimSpace(target))
		}
		return from.checkFlags()
	})
}

// parseControllerFlag parses --controller. People write root@HOST there out of habit, but root is also a valid
// name.
func (f *fleetSetup) parseControllerFlag(ctx context.Context, env *command.Env, controller string) error {
	address, habit := strings.CutPrefix(controller, "root@")
	if habit {
		fmt.Fprintf(env.ErrOut, "%s looks like an SSH login. --controller takes a name for the\ncontroller, and the IP address of its host.\n", controller)
	}
	if err := f.parseController(controller); err != nil || !habit {
		return err
	}
	if !env.InIsTerm {
		fmt.Fprintln(env.ErrOut, "The controller is named root, which works as well as any other name.")
		return nil
	}
	return askUntilValid(ctx, env, "Name of the controller ["+firstController+"]: ", func(answer string) error {
		return f.parseController(cmp.Or(answer, firstController) + "@" + address)
	})
}

// errStop ends the questions.
var errStop = errors.New("stop")

// askUntilValid repeats a question until use accepts the answer. It gives up if use refuses an empty answer, because the
// input may have ended.
func askUntilValid(ctx context.Context, env *command.Env, question string, use func(answer string) error) error {
	for {
		fmt.Fprint(env.ErrOut, question)
		answer, err := env.ReadLine(ctx)
		if err != nil {
			return err
		}
		if err = use(answer); err == nil || answer == "" {
			return err
		}
		fmt.Fprintln(env.ErrOut, " ", err)
	}
}
