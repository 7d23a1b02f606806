package command

import (
	"path"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/exit"
	"github.com/homeiac/homelab/cli/terminal"
)

// AddDryRunFlag adds --dry-run. Every command that has --yes needs it.
func AddDryRunFlag(cmd *cobra.Command, dryRun *bool) {
	cmd.Flags().BoolVar(dryRun, "dry-run", false, "only show the plan, with the exit codes of hlctl plan")
}

// ClientPlan is the plan of a command that hlctl plans without the controller. In JSON, it has those fields of hlctl plan
// that are not about VMs.
type ClientPlan struct {
	Digest string       `json:"digest"`
	Steps  []clientStep `json:"steps"`
	Notes  []clientNote `json:"notes"`
	ByName []string     `json:"byName"`
}

type clientStep struct {
	ID       string `json:"id"`
	Action   string `json:"action"`
	Host     string `json:"host"`
	Reason   string `json:"reason"`
	Destroys bool   `json:"destroys"`
}

type clientNote struct {
	Kind string `json:"kind"`
	Host string `json:"host"`
	Text string `json:"text"`
}

// Step is a step of a ClientPlan. Host and Object may be empty.
type Step struct {
	Action, Host, Object, Reason string
	Destroys                     bool
}

// Add adds a step.
func (p *ClientPlan) Add(s Step) {
	p.Steps = append(p.Steps, clientStep{path.Join(s.Action, s.Host, s.Object), s.Action, s.Host, s.Reason, s.Destroys})
}

// Skip notes what is skipped, and why. host may be empty.
func (p *ClientPlan) Skip(host, text string) {
	p.Notes = append(p.Notes, clientNote{"skipped", host, text})
}

// Warn adds a warning.
func (p *ClientPlan) Warn(text string) {
	p.Notes = append(p.Notes, clientNote{Kind: "warning", Text: text})
}

// EndDryRun ends a command in place of its question. p has steps, which the command has already shown to people.
func (env *Env) EndDryRun(p ClientPlan) error {
	p.Notes = terminal.EmptyIfNil(p.Notes)
	p.ByName = terminal.EmptyIfNil(p.ByName)
	if err := env.Print(p, env.ShowDryRunEnd); err != nil {
		return err
	}
	return &exit.Error{Code: exit.Steps}
}

// ShowDryRunEnd prints the line that stands in place of the question.
func (env *Env) ShowDryRunEnd() {
	env.Println("Nothing was changed. To apply this plan, run the command without --dry-run.")
}
