package store

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/human"
)

// keepAuditEntries is how many entries the audit log keeps. It is a count, not an age, because a clock that is
// briefly wrong would expire all entries.
const keepAuditEntries = 10_000

// Results of an audited call. A failed call has the kind of its error as its result.
const (
	ResultRunning     = "running"
	ResultOK          = "ok"
	ResultInterrupted = "interrupted"
)

// AuditEntry records one call that changes something or reveals a secret, or several denied calls.
type AuditEntry struct {
	Time time.Time `json:"time"`
	// Ended is zero while the call runs, and if the end is unknown.
	Ended      time.Time `json:"ended"`
	Who        string    `json:"who"`
	Method     string    `json:"method"`
	What       string    `json:"what,omitempty"`
	On         []string  `json:"on,omitempty"`
	Result     string    `json:"result"`
	Text       string    `json:"text,omitempty"`
	Count      int       `json:"count"`
	Controller string    `json:"controller"`
	// Goal is the id of the goal that the call has started. With Resumes, the controller has continued that goal after a restart.
	Goal    string `json:"goal,omitempty"`
	Resumes bool   `json:"resumes,omitempty"`
}

const (
	trailPrefix = "trail/"
	// openPrefix indexes the running calls, so that a restarted controller finds its own without reading the whole
	// log.
	openPrefix = "trail-open/"
)

func trailKey(n int64) string { return fmt.Sprintf("%s%012d", trailPrefix, n) }
func openKey(n int64) string  { return fmt.Sprintf("%s%012d", openPrefix, n) }

// AuditTable holds the audit log.
type AuditTable struct {
	db *db
	mu sync.Mutex // keeps the entries of one process from racing for a number
}

// Append adds an entry, drops the oldest entries, and returns the entry's number. The caller must End an entry with
// ResultRunning.
func (t *AuditTable) Append(ctx context.Context, a AuditEntry) (int64, error) {
	a.Controller = t.db.controller
	data, err := json.Marshal(a)
	if err != nil {
		return 0, fmt.Errorf("store: audit: %w", err)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	for range changeAttempts {
		n, err := t.db.nextNumber(ctx, trailPrefix)
		if err != nil {
			return 0, err
		}

		key := trailKey(n)
		ops := []clientv3.Op{t.db.put(key, data)}
		if a.Result == ResultRunning {
			ops = append(ops, t.db.put(openKey(n), []byte(t.db.controller)))
		}
		if oldestKept := n - keepAuditEntries + 1; oldestKept > 1 {
			ops = append(ops,
				t.db.deleteRange(trailPrefix, trailKey(oldestKept)),
				t.db.deleteRange(openPrefix, openKey(oldestKept)))
		}

		ok, err := t.db.commitIfUnchanged(ctx, "write "+key, value{key: key}, ops...)
		if err != nil {
			return 0, err
		}
		if ok {
			return n, nil
		}
	}
	return 0, errdefs.Errorf(errdefs.ErrBusy, "store: other controllers keep writing the audit log")
}

// End replaces a running entry with its outcome. It does nothing if the entry has been dropped.
func (t *AuditTable) End(ctx context.Context, n int64, a AuditEntry) error {
	a.Controller = t.db.controller
	data, err := json.Marshal(a)
	if err != nil {
		return fmt.Errorf("store: audit: %w", err)
	}
	there := clientv3.Compare(clientv3.ModRevision(t.db.key(openKey(n))), ">", 0)
	_, err = t.db.commit(ctx, "write "+trailKey(n), []clientv3.Cmp{there}, t.db.put(trailKey(n), data), t.db.delete(openKey(n)))
	return err
}

// MarkInterrupted ends the entries that an earlier process of this controller left running.
func (t *AuditTable) MarkInterrupted(ctx context.Context) error {
	open, _, err := t.db.list(ctx, openPrefix)
	if err != nil {
		return err
	}

	for _, v := range open {
		n, err := keyNumber(v.key)
		if err != nil {
			return err
		}
		if string(v.data) != t.db.controller {
			continue
		}

		a, err := t.db.getOrZero[AuditEntry](ctx, trailKey(n))
		if err != nil {
			return err
		}

		a.Result = ResultInterrupted
		a.Text = "the controller stopped before the call finished"
		if err := t.End(ctx, n, a); err != nil {
			return err
		}
	}
	return nil
}

// Latest returns at most limit entries, newest first. If set, since and by (a name, or role@name) filter the
// entries. An interrupted call whose goal was resumed has the outcome of that goal.
func (t *AuditTable) Latest(ctx context.Context, limit int, since time.Time, by string) ([]AuditEntry, error) {
	values, _, err := t.db.list(ctx, trailPrefix, newestFirst)
	if err != nil {
		return nil, err
	}

	var acts []AuditEntry
	outcomes := map[string]AuditEntry{} // the latest resumption of each goal
	for _, v := range values {
		if len(acts) >= limit {
			break
		}
		a, err := decode[AuditEntry](v)
		if err != nil {
			return nil, err
		}

		switch outcome, wasResumed := outcomes[a.Goal]; {
		case wasResumed && a.Result == ResultInterrupted:
			a.Ended = outcome.Ended
			a.Result = outcome.Result
			a.Text = human.Join("; ", "continued after a restart of the controller", outcome.Text)
		case !wasResumed && a.Resumes:
			outcomes[a.Goal] = a
		}

		_, name, _ := strings.Cut(a.Who, "@")
		// An entry before since does not end the search, because the controllers' clocks differ.
		byAnother := by != "" && by != a.Who && by != name
		if a.Time.Before(since) || byAnother {
			continue
		}
		acts = append(acts, a)
	}
	return acts, nil
}
