package goal

import "cmp"

// State says whether a goal continues. Whether an open goal runs at the moment is known from the active runs.
type State string

// The states.
const (
	Open State = ""
	// Failed never runs again, and owns nothing. It stays stored until a person does the rest, or dismisses it.
	Failed State = "failed"
	// Ended has succeeded or was cancelled, and is not stored.
	Ended State = "ended"
)

// UnmarshalText reads a stored state. Earlier releases stored an open goal as running, waiting or paused.
func (s *State) UnmarshalText(text []byte) error {
	*s = Open
	if State(text) == Failed {
		*s = Failed
	}
	return nil
}

// Outcome is why a request does not run. The zero value is a success.
type Outcome struct {
	// Cancelled is true after Ctrl-C, a pause, or a command about the same guest or cluster.
	Cancelled bool
	// Expired says why the confirmation is no longer valid, and Failure why a step has failed or a stage was refused.
	Expired, Failure string
	// Crashed is true if the controller has stopped, or has lost the fleet's lock.
	Crashed bool
	// Obstacle says what the request cannot get past now, such as a host that is off.
	Obstacle string
	// Owns is true if that obstacle concerns a guest which the request has stopped, and CanReturn if that guest could be started.
	Owns, CanReturn bool
	// Resumed is true if the request has come from the store, so that nobody is there to run the command again.
	Resumed bool
}

// After decides whether a request continues.
func After(o Outcome) State {
	isBlocked := o.Obstacle != ""
	switch {
	case o.Cancelled:
		return Ended
	case o.Expired != "", o.Failure != "":
		return Failed
	case o.Crashed:
		return Open
	case isBlocked && o.CanReturn: // a running guest is worth more than the rest of the request
		return Failed
	case isBlocked && (o.Owns || o.Resumed):
		return Open
	}
	return Ended
}

// Cause returns why a request has failed.
func (o Outcome) Cause() string { return cmp.Or(o.Expired, o.Failure, o.Obstacle) }

// IsSuccess reports whether the request has done all that it could.
func (o Outcome) IsSuccess() bool { return !o.Cancelled && After(o) == Ended }
