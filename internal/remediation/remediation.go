// Package remediation holds what a person can do about a problem or a refusal, as a value: a command of hlctl, an edit of the
// Spec, a line to type on a host, or a time to wait for. It also words such a value, the same on every screen.
//
// It chooses no fix. The planner chooses those that it would carry out, and package problem the others.
package remediation

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/sys/sh"
)

// The kinds of a Fix.
const (
	KindCommand = homelabv1.WayKind_WAY_KIND_COMMAND
	KindEdit    = homelabv1.WayKind_WAY_KIND_EDIT
	KindShell   = homelabv1.WayKind_WAY_KIND_SHELL
	KindWait    = homelabv1.WayKind_WAY_KIND_WAIT
	KindManual  = homelabv1.WayKind_WAY_KIND_MANUAL
)

// Fix is one fix or next step. The protocol's message WayOut explains its fields. The zero value means that there is no fix.
type Fix struct {
	Kind             homelabv1.WayKind
	Purpose, Because string
	Command          Command
	Args             []string
	Spec             string
	Host, Shell      string
	Key, Value       string
	Until            time.Time
	Next             *Fix
}

// To returns a fix that runs a command of hlctl. purpose introduces it: "to start it".
func (c Command) To(purpose string, args ...string) Fix {
	return Fix{Kind: KindCommand, Purpose: purpose, Command: c, Args: args}
}

// See returns a next step that runs a command that shows more.
func (c Command) See(args ...string) Fix { return c.To("see", args...) }

// OnHost returns a fix that runs a line in a host's root shell. An empty host is the person's own machine.
// Each argument is quoted as one word, unless it is a sh.Code.
func OnHost(host, purpose, format string, args ...any) Fix {
	return Fix{Kind: KindShell, Purpose: purpose, Host: host, Shell: sh.Format(format, args...)}
}

// InGuest returns a fix that runs a command in a guest. The words of command have no quotes, and each of args is one further word.
func InGuest(guest, purpose, command string, args ...string) Fix {
	return Exec.To(purpose, slices.Concat([]string{guest, "--"}, strings.Fields(command), args)...)
}

// RestoreSnapshot returns a fix that restores a snapshot that the person chooses.
func RestoreSnapshot(purpose string) Fix {
	return Snapshots.To(purpose+", choose a snapshot").Then(Restore, "SNAPSHOT")
}

// Edit returns a fix that changes a key of the Spec. text says how. value is empty if the person chooses it.
func Edit(key, value, text string) Fix {
	return Fix{Kind: KindEdit, Purpose: text, Key: key, Value: value}
}

// Wait returns a next step that is to wait. until is zero if the end is unknown.
func Wait(until time.Time, text string) Fix { return Fix{Kind: KindWait, Purpose: text, Until: until} }

// WaitUntil is Wait with a text that names the time.
func WaitUntil(until time.Time) Fix { return Wait(until, "wait until "+until.Format(time.TimeOnly)) }

// Manual returns a fix that has no command.
func Manual(text string) Fix { return Fix{Kind: KindManual, Purpose: text} }

// Exists reports whether the fix is not the zero value.
func (w Fix) Exists() bool { return w.Kind != homelabv1.WayKind_WAY_KIND_UNSPECIFIED }

// Then returns w, followed by a command of hlctl.
func (w Fix) Then(c Command, args ...string) Fix { return w.FollowedBy(c.To("then", args...)) }

// FollowedBy returns w with a further step at its end.
func (w Fix) FollowedBy(next Fix) Fix {
	if w.Next != nil {
		next = w.Next.FollowedBy(next)
	}
	w.Next = &next
	return w
}

// Line returns what to type for the first step, or "" if that has no command.
func (w Fix) Line() string {
	if w.Kind != KindCommand {
		return w.Shell
	}
	return sh.ReadableLine(append([]string{"hlctl"}, w.Argv()...))
}

// Argv returns the arguments of hlctl for the first step.
func (w Fix) Argv() []string {
	var argv []string
	if w.Spec != "" && w.Spec != AllSpecs && w.isAboutOneSpec() {
		argv = []string{"--spec", w.Spec}
	}
	return append(append(argv, strings.Fields(string(w.Command))...), w.Args...)
}

// FirstCommand returns the first step that has something to type, or the zero Fix.
func (w Fix) FirstCommand() Fix {
	switch {
	case w.Line() != "":
		return w
	case w.Next != nil:
		return w.Next.FirstCommand()
	}
	return Fix{}
}

// String formats all steps. A command always ends its line, so that users can copy it.
func (w Fix) String() string {
	text := w.Purpose
	separator := ", "
	if w.Host != "" {
		text += ", on " + w.Host
	}
	if line := w.Line(); line != "" {
		text = text + ": " + line
		separator = "\n"
	}
	if w.Next != nil {
		text += separator + w.Next.String()
	}
	return text
}

// Explained returns the fix with its obstacle in its purpose, for a screen that does not show the obstacle itself.
func (w Fix) Explained() Fix {
	if w.Because != "" {
		w.Purpose = w.Because + "; " + w.Purpose
		w.Because = ""
	}
	return w
}

// AllSpecs is the Spec of an update that is about all of them, and must not be narrowed to one.
const AllSpecs = "*"

// ForSpec returns the fix with each of its steps meant for one of several Specs.
func (w Fix) ForSpec(name string) Fix {
	if w.Next != nil {
		w.Next = new(w.Next.ForSpec(name))
	}
	w.Spec = cmp.Or(w.Spec, name)
	return w
}

// ToProtos converts fixes to messages of the protocol.
func ToProtos(fixes []Fix) (all []*homelabv1.WayOut) {
	for _, w := range fixes {
		all = append(all, w.toProto())
	}
	return all
}

func (w Fix) toProto() *homelabv1.WayOut {
	m := &homelabv1.WayOut{
		Kind: w.Kind, Purpose: w.Purpose, Because: w.Because, Command: string(w.Command), Args: slices.Clone(w.Args), Spec: w.Spec,
		Host: w.Host, Shell: w.Shell, Key: w.Key, Value: w.Value,
	}
	if !w.Until.IsZero() {
		m.Until = timestamppb.New(w.Until)
	}
	if w.Next != nil {
		m.Next = w.Next.toProto()
	}
	return m
}

// FromProtos is the inverse of ToProtos.
func FromProtos(messages []*homelabv1.WayOut) (all []Fix) {
	for _, m := range messages {
		all = append(all, fromProto(m))
	}
	return all
}

func fromProto(m *homelabv1.WayOut) Fix {
	w := Fix{
		Kind: m.GetKind(), Purpose: m.GetPurpose(), Because: m.GetBecause(), Command: Command(m.GetCommand()), Args: m.GetArgs(), Spec: m.GetSpec(),
		Host: m.GetHost(), Shell: m.GetShell(), Key: m.GetKey(), Value: m.GetValue(),
	}
	if m.GetUntil() != nil {
		w.Until = m.GetUntil().AsTime()
	}
	if m.GetNext() != nil {
		w.Next = new(fromProto(m.GetNext()))
	}
	return w
}
