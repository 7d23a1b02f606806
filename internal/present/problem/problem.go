// Package problem judges what is wrong with a fleet. Of is a pure function from the fleet's status to a list of
// problems. hlctl status and doctor, the dashboard, notifications, metrics and Home Assistant render that list, and
// judge nothing themselves.
//
// The controller supplies facts, and the planner's advice: only the planner knows which of its commands it would refuse.
package problem

import (
	"slices"
	"time"

	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/sh"
)

// Severity says how urgent a problem is.
type Severity int

// The severities, in ascending order.
const (
	None     Severity = iota // there is no problem
	Info                     // nothing is broken: the state is intended, or resolves itself
	Warning                  // everything works, but something will fail, or can fail too easily
	Critical                 // something is down
)

// String returns the word that JSON, metrics and MQTT use.
func (s Severity) String() string { return [...]string{"none", "info", "warning", "critical"}[s] }

// SubjectType is the type of thing that has a problem.
type SubjectType string

// The types of subjects.
const (
	Fleet       SubjectType = "fleet"
	Controller  SubjectType = "controller"
	Host        SubjectType = "host"
	Storage     SubjectType = "storage"
	Bridge      SubjectType = "bridge"
	Device      SubjectType = "device" // a pool, a disk or a network card
	VM          SubjectType = "vm"     // a VM or a container, whoever owns it
	Guest       SubjectType = "guest"
	Cluster     SubjectType = "cluster"
	Application SubjectType = "application"
	Certificate SubjectType = "certificate"
)

// Subject is the thing that has a problem.
type Subject struct {
	Type SubjectType
	// Name is empty for the fleet, the controller and the cluster as a whole. Storages, bridges and devices are HOST/NAME,
	// and a VM is HOST/VMID. A shared storage has only its name.
	// The Label of a Spec precedes the names of its cluster: LABEL, or LABEL/NAME.
	// An application is NAMESPACE/NAME, after that Label.
	Name string
	// Host is the subject's host, or the host itself. It is empty if there is none.
	Host string
}

// ID identifies a problem for as long as it lasts: KIND, or KIND:NAME.
type ID string

// Problem is one thing that is wrong, or that would be wrong if nobody had asked for it.
type Problem struct {
	Kind     Kind
	Subject  Subject
	Severity Severity
	// Spec is the Spec that has the problem, if the fleet has several. Label is that Spec's label; see the function Label.
	Spec, Label string
	// Since is when the problem began, or when the controller first saw it. It is zero if unknown.
	Since time.Time
	// Intended is true if a person or a running step caused the problem. The severity is then Info.
	Intended bool
	// Cause is the problem below which this one is listed. It is empty for a root. The failed servers of a cluster
	// that is down are listed below that outage.
	Cause ID
	// Title is a short sentence that names the subject. Detail is the evidence, and can be empty. Each is one line,
	// so no log from inside a guest leaves the controller with them.
	Title, Detail string
	// Fix is the recommended fix. Else is an alternative fix, or zero.
	Fix, Else remediation.Fix
}

// ID returns the problem's id.
func (p Problem) ID() ID {
	if p.Subject.Name == "" {
		return ID(p.Kind)
	}
	return ID(string(p.Kind) + ":" + p.Subject.Name)
}

// Text returns the title with the detail.
func (p Problem) Text() string {
	if p.Detail == "" {
		return p.Title
	}
	return p.Title + ": " + p.Detail
}

// Fixes returns the fixes.
func (p Problem) Fixes() []remediation.Fix {
	return slices.DeleteFunc([]remediation.Fix{p.Fix, p.Else}, func(w remediation.Fix) bool { return !w.Exists() })
}

// Advice returns the text of each fix.
func (p Problem) Advice() (texts []string) {
	for _, w := range p.Fixes() {
		texts = append(texts, w.Explained().String())
	}
	return texts
}

// markIntended marks a problem as caused by a person or a running step.
func (p *Problem) markIntended() {
	p.Intended = true
	p.Severity = Info
}

// hlctlFix returns a fix that runs no plan.
func hlctlFix(purpose string, command remediation.Command, args ...string) remediation.Fix {
	return command.To(purpose, args...)
}

// hostCommandFix returns a fix that is typed on a host. For a line with a name from outside, use remediation.OnHost.
func hostCommandFix(host, purpose, line string) remediation.Fix {
	return remediation.OnHost(host, purpose, "%s", sh.Code(line))
}

// seePlan stands in where the planner advises nothing.
var seePlan = remediation.Plan.To("to see what needs to be done")
