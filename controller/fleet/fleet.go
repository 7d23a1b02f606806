// Package fleet knows the state of a fleet: what the agents observe on their hosts, and what the
// store holds of earlier runs. Both are joined into one State, which package plan decides on. The
// store may be lost or older than the hosts, so records are corrected from what is seen: a VM that
// has our mark is ours, wherever it is. The package changes nothing on a host.
package fleet

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/mark"
	"github.com/homeiac/homelab/internal/rpc"
)

// Fleet is the state of a fleet: what the agents observe, and what the store holds of it.
type Fleet struct {
	Name       string
	controller string // the name of this controller
	Log        *slog.Logger
	Now        func() time.Time
	Signer     Signer
	Agents     *Agents
	Observer   *Observer
	Tracker    *Tracker
	Store      *store.Store // open while the controller runs

	mu     sync.Mutex
	atWork map[string]bool // guests that a run of this controller works on
}

// New prepares the state of a fleet. Store must be set before anything is asked of it.
func New(creds *rpc.Credentials, controller string, key mark.Key, g Gossip, log *slog.Logger) *Fleet {
	name := creds.Identity().Fleet
	f := &Fleet{
		Name: name, controller: controller, Log: log, Now: time.Now, Signer: NewSigner(name, key),
		Agents: newAgents(creds, log), Tracker: newTracker(),
	}
	f.Observer = newObserver(f.Agents, g, log, func() time.Time { return f.Now() })
	return f
}

// Request is what is asked for beside the Spec.
type Request struct {
	Op      *plan.Operation // nil: the Spec is made so
	Destroy map[string]bool // guests whose destruction was confirmed by name
	Heal    bool            // the controller acts by itself
	// NoRestart leaves changes for later that need a restart of the guest.
	NoRestart bool
	// IgnoreBudgets are the guests that may lose their disk although pods stay on their Nodes.
	IgnoreBudgets map[string]bool
}

// PauseReason is why all changes are paused, with who and since when; empty when they
// are not.
func (f *Fleet) PauseReason(ctx context.Context) (string, error) {
	p, on, err := f.Store.Pause.Get(ctx)
	if err != nil || !on {
		return "", err
	}
	return PauseText(p), nil
}

// PauseText says why changes are paused, who paused them, and how that ends.
func PauseText(p store.Pause) string {
	text := fmt.Sprintf("by %s since %s", p.By, p.At.Local().Format("2006-01-02 15:04"))
	if p.Reason != "" {
		text = p.Reason + " (" + text + ")"
	}
	return text + ResumeHint
}

// ResumeHint ends what is said of a pause.
const ResumeHint = "; end it with: hlctl resume"
