package plan_test

import (
	"fmt"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/loss"
)

// render returns a whole plan, for the message of a failed test.
func render(p *homelabv1.Plan) string { return renderGraph(p) + renderProse(p) }

// renderGraph returns the steps with their targets and their order, and the kinds of the notes. It has no wording.
func renderGraph(p *homelabv1.Plan) string {
	var b strings.Builder
	b.WriteString(title(p))
	for _, s := range p.GetSteps() {
		b.WriteString(s.GetId())
		if s.GetVmid() != 0 {
			fmt.Fprintf(&b, "  VM %d", s.GetVmid())
			if s.GetGeneration() != 1 {
				fmt.Fprintf(&b, " generation %d", s.GetGeneration())
			}
		}

		if s.GetIfRebootNeeded() {
			b.WriteString(", if it needs a reboot")
		}
		if s.GetPausesCluster() {
			b.WriteString(", may pause Kubernetes")
		}
		if s.GetGated() {
			b.WriteString(", gated")
		}
		if s.GetGuardsWorkloads() {
			b.WriteString(", guards workloads")
		}
		if s.GetKeepsBudgets() {
			b.WriteString(", keeps budgets")
		}
		b.WriteString("\n")

		if s.GetDestroys() {
			fmt.Fprintln(&b, strings.TrimRight("    destroys "+strings.Join(loss.Lines(s.GetLoss()), ", "), " "))
		}
		if s.GetImageSha256() != "" && s.GetAction() != homelabv1.Action_ACTION_CREATE {
			fmt.Fprintf(&b, "    sha256 %s\n", s.GetImageSha256()[:12])
		}
		if s.GetHolderVmid() != 0 {
			fmt.Fprintf(&b, "    %s, holder VM %d\n", strings.Join(s.GetSlots(), " "), s.GetHolderVmid())
		} else if len(s.GetSlots()) > 0 && s.GetTarget() != "" {
			fmt.Fprintf(&b, "    copies %s\n", strings.Join(s.GetSlots(), " "))
		} else if len(s.GetSlots()) > 0 {
			fmt.Fprintf(&b, "    but %s\n", strings.Join(s.GetSlots(), " "))
		}

		for _, after := range s.GetAfter() {
			fmt.Fprintf(&b, "    after %s\n", after)
		}
		for _, failed := range s.GetDespite() {
			fmt.Fprintf(&b, "    despite %s\n", failed)
		}
	}

	if d := p.GetDrain(); d != nil {
		fmt.Fprintf(&b, "drained: %s, where %s ran\n", d.GetHost(), strings.Join(d.GetGuests(), ", "))
	}
	if len(p.GetByName()) > 0 {
		fmt.Fprintf(&b, "to be confirmed by name: %s\n", strings.Join(p.GetByName(), ", "))
	}
	for _, n := range p.GetNotes() {
		fmt.Fprintln(&b, heading(n))
	}
	if next := p.GetNext(); next != nil {
		fmt.Fprintf(&b, "\nthe last resort for %s:\n%s", strings.Join(next.GetRepairs(), ", "), renderGraph(next.GetPreview()))
	}
	return b.String()
}

// renderProse returns the reasons of the steps and the texts of the notes.
func renderProse(p *homelabv1.Plan) string {
	var b strings.Builder
	b.WriteString(title(p))
	for _, s := range p.GetSteps() {
		fmt.Fprintf(&b, "%s: %s\n", s.GetId(), s.GetReason())
	}
	for _, n := range p.GetNotes() {
		fmt.Fprintf(&b, "%s\n    %s\n", heading(n), strings.ReplaceAll(n.GetText(), "\n", "\n    "))
	}
	return b.String()
}

// title returns the line above a stage.
func title(p *homelabv1.Plan) string {
	if p.GetTitle() == "" {
		return ""
	}
	return "# " + p.GetTitle() + "\n"
}

// heading returns a note's kind and subject, such as "refused: k3s-1 on pve1".
func heading(n *homelabv1.Note) string {
	kind := strings.ToLower(strings.TrimPrefix(n.GetKind().String(), "NOTE_KIND_"))
	if n.GetUntil() != nil {
		kind += " until " + n.GetUntil().AsTime().Format("15:04:05")
	}
	subject := n.GetGuest()
	if n.GetHost() != "" {
		subject = strings.TrimSpace(subject + " on " + n.GetHost())
	}
	return strings.TrimSpace(kind + ": " + subject)
}
