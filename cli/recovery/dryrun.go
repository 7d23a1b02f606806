package recovery

import (
	"fmt"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/internal/text/human"
)

func (r *recovery) configureStep() command.Step {
	return command.Step{Action: "configure", Reason: "a context and a certificate for this machine, in " + r.config}
}

// dryRunConfigure shows what configureOnly would do.
func (r *recovery) dryRunConfigure(live []string) error {
	step := r.configureStep()
	if r.env.Format == "table" {
		r.printWrapped("", "The controller of fleet %s is running at %s.", r.keys.root.Fleet(), human.Enumerate(live))
		r.printWrapped("+ ", "%s", step.Reason)
	}
	var p command.ClientPlan
	p.Add(step)
	return r.env.EndDryRun(p)
}

// replacementPlan returns what showPlan shows, for scripts.
func (r *recovery) replacementPlan(next replacementController) (p command.ClientPlan) {
	p.Add(r.configureStep())
	p.Add(command.Step{Action: "lock-out", Reason: r.describeLockOut()})

	source := "without a backup"
	if b := r.backups.chosen; b != nil {
		source = fmt.Sprintf("with the backup of %s, from %s", terminal.FormatPast(r.backups.contents.Written, r.env.Now()), b.place)
	}
	p.Add(command.Step{Action: "add-controller", Host: next.host, Object: next.name, Reason: "at " + next.address + ", " + source})
	if next.enrols {
		p.Add(command.Step{Action: "add-agent", Host: next.host, Reason: "the host is not enrolled in the fleet"})
	}

	for _, host := range hostNames(r.survey.unreachableHosts()) {
		p.Skip(host, "the host is unreachable, and may have a newer backup")
	}
	for _, text := range r.backups.skipped {
		p.Skip("", text)
	}
	return p
}
