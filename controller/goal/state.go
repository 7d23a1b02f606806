package goal

import "time"

// State is where a goal is in its life. Only Next changes it.
type State string

// The states.
const (
	// Running is also the stored state of a goal whose controller has died, until another controller checks the goal.
	Running State = "running"
	// Waiting resumes automatically when its obstacle is gone. It is the zero value, because earlier releases stored no state.
	Waiting State = ""
	// Paused resumes when the fleet's pause ends.
	Paused State = "paused"
	// Failed never runs again. It stays stored until a person does the rest, or dismisses it.
	Failed    State = "failed"
	Succeeded State = "succeeded"
	Cancelled State = "cancelled"
)

// HasEnded reports whether the goal never runs again.
func (s State) HasEnded() bool { return s == Failed || s == Succeeded || s == Cancelled }

// EventKind is what happens to a goal.
type EventKind string

// The events.
const (
	Start   EventKind = "start"   // a stage begins
	Block   EventKind = "block"   // an obstacle that may pass, such as a host that is off
	Hold    EventKind = "hold"    // an interrupted goal meets a pause
	Fail    EventKind = "fail"    // a step has failed, a stage was refused, or the approval has expired
	Succeed EventKind = "succeed" // the last stage is done
	Stop    EventKind = "stop"    // Ctrl-C, a pause, or a command that cancels the goal
	Dismiss EventKind = "dismiss" // a person has dealt with the failure
)

// Event is something that has happened to a goal. Cause and Run are set for Fail.
type Event struct {
	Kind  EventKind
	Cause string
	Run   int64
}

var transitions = map[State]map[EventKind]State{
	Running: {Block: Waiting, Hold: Paused, Fail: Failed, Succeed: Succeeded, Stop: Cancelled},
	Waiting: {Start: Running, Hold: Paused, Stop: Cancelled},
	Paused:  {Start: Running, Block: Waiting, Stop: Cancelled},
	Failed:  {Dismiss: Cancelled},
}

// Next returns the goal after an event. An event that does not fit its state changes nothing, because several controllers and
// people may act at once.
func Next(g Goal, e Event, now time.Time) Goal {
	to, fits := transitions[g.State][e.Kind]
	if !fits {
		return g
	}
	g.State = to
	if to == Failed {
		g.Failure = &Failure{At: now.UTC(), Cause: e.Cause, Run: e.Run}
	}
	if to.HasEnded() {
		g.Confirmed = nil
	}
	return g
}
