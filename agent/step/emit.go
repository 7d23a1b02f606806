package step

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Program is what a call runs, as events name it.
type Program string

// What the agent itself calls; qm, pvesm and pvesh are the driver's.
const (
	CallImage   Program = "image"   // writes or removes an image file
	CallSnippet Program = "snippet" // writes or removes a user-data snippet
	CallGuest   Program = "guest"   // runs a script in a guest
	CallEtcd    Program = "etcd"    // changes etcd's membership, or copies it
	CallNode    Program = "node"    // changes a Node through a server
)

// mutatingCalls lists, by their first argument, which of the agent's own calls change
// something. The driver marks its own calls. A call that is not listed changes nothing.
var mutatingCalls = map[Program][]string{
	CallImage:   {"fetch", "remove"},
	CallSnippet: {"write", "remove"},
	CallGuest:   {"config", "token", "script", "binary", "images", "install", "stop", "clean", "authorize", "change", "grow", "protect", "unprotect"},
	CallEtcd:    {"promote", "remove-learner", "remove-member", "update-member"}, // a snapshot changes nothing there
	CallNode:    {"cordon", "drain", "delete", "delete-password"},
}

func mutating(p Program, verb string) bool { return slices.Contains(mutatingCalls[p], verb) }

// Emit takes the events of one step, and adds its run, step, guest and host.
type Emit func(*homelabv1.Event)

// Call does something and reports it as a CALL event, whether it failed or not. People see
// args, the first of which is the verb: no secret may be in them.
func (e Emit) Call(p Program, args []string, do func() (exit int, err error)) error {
	began := time.Now()
	exit, err := do()
	c := &homelabv1.Call{
		Program: string(p), Args: args, Exit: int32(exit), Took: durationpb.New(time.Since(began)),
		Mutating: len(args) > 0 && mutating(p, args[0]),
	}
	if err != nil {
		c.Error = err.Error()
	}
	e(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_CALL, Call: c})
	return err
}

// Progress reports what the step does now.
func (e Emit) Progress(phase, text string) {
	e(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Phase: phase, Text: text})
}

// Warn reports what a person should know of a step that succeeds.
func (e Emit) Warn(text string) {
	e(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: "warning", Text: text})
}

// OnlyWaits reports that the step changes nothing from here on.
func (e Emit) OnlyWaits() {
	e(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_STARTED, OnlyWaits: true})
}
