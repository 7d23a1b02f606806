package problem

import (
	"cmp"
	"math"
	"time"
)

// KindInfo describes a kind.
type KindInfo struct {
	Kind     Kind
	Check    Check
	Topic    Topic
	Severity Severity // the usual one
	// Delay is how long the problem must last before people are notified.
	Delay time.Duration
	// Meaning is one line of Markdown for docs/reference/troubleshooting.md. It gives a fix only if the problem prints none.
	Meaning string
}

const (
	// shortDelay is longer than the restart of an agent, or the election of an etcd leader.
	shortDelay = time.Minute
	// longDelay is longer than a backup, or a reboot by kured, usually takes.
	longDelay = 30 * time.Minute
	// NotifiedWithRun is for a problem that the notification of a run has reported.
	NotifiedWithRun time.Duration = math.MaxInt64
)

var infoOf = func() map[Kind]KindInfo {
	all := make(map[Kind]KindInfo, len(Kinds))
	for _, info := range Kinds {
		info.Topic = cmp.Or(info.Topic, Topic(info.Kind))
		all[info.Kind] = info
	}
	return all
}()

// Info returns the description of a kind.
func (k Kind) Info() KindInfo { return infoOf[k] }
