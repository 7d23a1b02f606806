// Package oldtext is the only code that takes our own sentences apart. Earlier releases sent and stored some facts
// only as text. Each function here uses the value if the message has one, and otherwise reads that text.
//
// The texts in this package are a wire format, so they must never be reworded. For the output of verify commands in
// old records, see package verifytext.
package oldtext

import (
	"errors"
	"regexp"
	"strconv"
	"strings"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

// The phrases that programs of earlier releases look for in our messages.
const (
	// IncompleteDrain precedes the reason in the result of a drain that has left pods on the Node.
	IncompleteDrain = "was not drained completely: "
	// CloudInitFailed begins the reason why a guest has not booted.
	CloudInitFailed = "cloud-init failed"
	// DeniedToAll ends the error for a call that the table of roles does not have.
	DeniedToAll = ": nobody may"
)

// FactCause returns the cause of a fact.
func FactCause(f *homelabv1.Fact) homelabv1.Cause {
	text := f.GetReason()
	switch {
	case f.GetCause() != homelabv1.Cause_CAUSE_UNSPECIFIED:
		return f.GetCause()
	case strings.HasPrefix(text, CloudInitFailed):
		return homelabv1.Cause_CAUSE_CLOUD_INIT_FAILED
	case strings.HasPrefix(text, "on network "), strings.HasPrefix(text, "its hostname is "):
		return homelabv1.Cause_CAUSE_WRONG_ADDRESS
	case strings.Contains(text, "NodeStatusUnknown"):
		return homelabv1.Cause_CAUSE_KUBELET_SILENT
	}
	return homelabv1.Cause_CAUSE_OTHER
}

// NoteCause returns the cause of a note.
func NoteCause(n *homelabv1.Note) homelabv1.Cause {
	text := n.GetText()
	switch {
	case n.GetCause() != homelabv1.Cause_CAUSE_UNSPECIFIED:
		return n.GetCause()
	case text == "nothing to do":
		return homelabv1.Cause_CAUSE_NOTHING_TO_DO
	case strings.HasPrefix(text, "host silent"), strings.HasPrefix(text, "agent gone"), strings.HasPrefix(text, "host never seen"):
		return homelabv1.Cause_CAUSE_HOST_SILENT
	}
	return homelabv1.Cause_CAUSE_OTHER
}

// Quorum returns a step's effect on the quorum, or "".
func Quorum(s *homelabv1.Step) string {
	if s.GetQuorum() != "" {
		return s.GetQuorum()
	}
	if _, rest, ok := strings.Cut(s.GetReason(), "("); ok && strings.HasSuffix(rest, ")") && strings.Contains(rest, " -> ") {
		return strings.TrimSuffix(rest, ")")
	}
	return ""
}

// WhyPodsRemain returns why a drain has left pods on the Node, and whether it has.
func WhyPodsRemain(result *agentv1.StepResult) (why string, stayed bool) {
	if why = result.GetLearned().GetWhyPodsStayed(); why != "" {
		return why, true
	}
	_, why, stayed = strings.Cut(result.GetText(), IncompleteDrain)
	return why, stayed
}

var stepCount = regexp.MustCompile(`: (\d+) steps?$`)

// PlannedSteps returns the number of steps from the event that begins a run.
func PlannedSteps(e *homelabv1.Event) int {
	match := stepCount.FindStringSubmatch(e.GetText())
	if e.GetSteps() > 0 || match == nil {
		return int(e.GetSteps())
	}
	n, _ := strconv.Atoi(match[1])
	return n
}

// WaitReason returns why a run waits.
func WaitReason(e *homelabv1.Event) string { return strings.TrimPrefix(e.GetText(), "waiting: ") }

// RepairSuspendedReason returns why the repair of a guest is suspended.
func RepairSuspendedReason(g *controllerv1.GuestStatus) string {
	return strings.TrimPrefix(g.GetParked(), "parked: ")
}

// RepairSuspendedCause is like RepairSuspendedReason, but omits the advice.
func RepairSuspendedCause(g *controllerv1.GuestStatus) string {
	if text, old := strings.CutPrefix(g.GetParked(), "parked: "); old {
		cause, _, _ := strings.Cut(text, ";")
		return cause
	}
	return remediation.Without(g.GetParked(), remediation.ForRepairSuspended(g.GetName())...)
}

var symptom = regexp.MustCompile(`^(stopped|paused by|paused|SSH refuses the connection|another machine answers at its address|cloud-init failed|not a member of the cluster|k3s does not run|Node \S+ is not Ready)[: ]*`)

// WithoutSymptom returns a reason without the name of the symptom that it begins with.
func WithoutSymptom(reason string) string { return symptom.ReplaceAllString(reason, "") }

// Evidence returns why a guest is unhealthy, for a screen that has named the symptom already.
func Evidence(g *controllerv1.GuestStatus) string {
	if g.Evidence != nil {
		return g.GetEvidence()
	}
	return WithoutSymptom(g.GetReason())
}

var shortIsUnknown = regexp.MustCompile(`: (unknown key|has no |there is no image)`)

// RejectsShortSpec reports whether err has the faults that a controller without short Specs finds in one.
func RejectsShortSpec(err error) bool { return shortIsUnknown.MatchString(err.Error()) }

// IsDeniedToAll reports whether err is how an agent answers a call that was added after its release.
func IsDeniedToAll(err error) bool {
	return errors.Is(err, errdefs.ErrDenied) && strings.HasSuffix(err.Error(), DeniedToAll)
}
