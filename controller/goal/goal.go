// Package goal has the rules for a goal: a confirmed request that the controller finishes without hlctl. They say how its state
// changes, what its approval covers, what in a plan ends it, and when it expires. The package is pure.
// Package reconcile stores and runs goals.
//
// A stage is one run of a goal. Messages call it a phase. Protos and stored keys call it a part.
package goal

import (
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/internal/remediation"
)

// Goal is a confirmed request that has not succeeded yet. It is about the stored version of its Spec. No backup has it.
type Goal struct {
	// ID is the one that the caller chose. By confirmed the request, and What describes it.
	ID   string `json:"id"`
	By   string `json:"by"`
	What string `json:"what"`
	// Phase is the number of the present stage, from 1. Since is when that began.
	Phase int       `json:"part"`
	Since time.Time `json:"since"`
	// SpecDigest identifies the version of the Spec that was confirmed.
	SpecDigest string `json:"specDigest"`
	// Operation is nil for an apply. The other fields are its options, as in assess.Desired.
	Operation     *assess.Operation `json:"operation,omitempty"`
	Destroy       map[string]bool   `json:"destroy,omitempty"`
	IgnoreBudgets map[string]bool   `json:"ignoreBudgets,omitempty"`
	TakeOver      []string          `json:"takeOver,omitempty"`
	Delete        map[string]string `json:"delete,omitempty"`
	NoRestart     bool              `json:"noRestart,omitempty"`
	Prune         bool              `json:"prune,omitempty"`
	Escalate      bool              `json:"escalate,omitempty"`
	// AllPhases is true if another stage may follow. Then has the names of the Specs for which the operation follows.
	AllPhases bool     `json:"allParts,omitempty"`
	Then      []string `json:"then,omitempty"`
	// Stages has the stages of an update or a reboot that follow.
	Stages []Stage `json:"agenda,omitempty"`
	// RestoresVMs is true while the stage only restores VMs or belongs to a move, which holds up no repair.
	RestoresVMs bool `json:"restoresVMs,omitempty"`
	// Confirmed is all that the goal may still destroy or interrupt.
	Confirmed *Approval `json:"confirmed,omitempty"`
	// Command is an update or a reboot as it was typed. It is nil for other goals, and in the records of earlier releases.
	Command *Command `json:"command,omitempty"`

	State State `json:"state,omitempty"`
	// Obstacle says what an open goal waits for. It is empty while the goal runs, and after a crash until the next check.
	Obstacle string `json:"obstacle,omitempty"`
	// Failure is nil unless the goal has failed.
	Failure *Failure `json:"failure,omitempty"`
}

// Failure says when and why a goal has failed.
type Failure struct {
	At    time.Time `json:"at"`
	Cause string    `json:"cause"`
	Run   int64     `json:"run,omitempty"`
}

// Command is a command of hlctl. Spec is empty if it was about all Specs.
type Command struct {
	Name remediation.Command `json:"name"`
	Args []string            `json:"args,omitempty"`
	Spec string              `json:"spec,omitempty"`
}

// IsMaintenance reports whether the goal is an update or a reboot.
func (g *Goal) IsMaintenance() bool { return g.Operation != nil && g.Operation.Maintenance != nil }

// DiscardsCluster reports whether the goal's present stage ends the Spec's cluster.
func (g *Goal) DiscardsCluster() bool {
	return g.Operation.Is(assess.OpRestore, assess.OpForgetCluster)
}

// Stage is an operation for the Spec with a name.
type Stage struct {
	Spec      string            `json:"spec"`
	Operation *assess.Operation `json:"operation"`
}
