package engine

import (
	"fmt"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// AuditTargets returns the guests, hosts and images that a plan changes, as the audit log names them.
func AuditTargets(p *homelabv1.Plan) []string {
	all := func(kind string, nameOf func(*homelabv1.Step) string) []string {
		var targets []string
		for _, s := range p.GetSteps() {
			if name := nameOf(s); name != "" {
				targets = append(targets, kind+" "+name)
			}
		}
		slices.Sort(targets)
		return slices.Compact(targets)
	}
	return slices.Concat(all("guest", (*homelabv1.Step).GetGuest), all("host", (*homelabv1.Step).GetHost), all("image", (*homelabv1.Step).GetImage))
}

// auditSummary returns the result of a run for the audit log.
func auditSummary(run int64, sum *homelabv1.Summary) string {
	text := fmt.Sprintf("run %d: %d done", run, sum.GetDone())
	for _, n := range []struct {
		n    int32
		what string
	}{{sum.GetFailed(), "failed"}, {sum.GetRefused(), "refused"}, {sum.GetSkipped(), "skipped"}} {
		if n.n > 0 {
			text += fmt.Sprintf(", %d %s", n.n, n.what)
		}
	}
	return text
}
