package store

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/controller/goal"
)

// Spec is an applied Spec, with its files inlined.
type Spec struct {
	ID SpecID `json:"-"`
	// File is the file name, for messages.
	File string `json:"name"`
	// Text is the YAML.
	Text []byte `json:"text"`
	// Choices has the automatically assigned values that complete a short Spec. It is the JSON of spec.Choices, or empty.
	Choices []byte `json:"choices,omitempty"`
	// By is the caller that applied the Spec.
	By string    `json:"by"`
	At time.Time `json:"at"`
	// Since is when the first version was stored. It is zero if an earlier release stored that.
	Since time.Time `json:"since,omitzero"`
	// DroppedGuests are the guests that were removed from the text, and that the Spec still owns. An earlier release did not
	// record them, and left RecordsDropped false.
	DroppedGuests  []string `json:"left,omitempty"`
	RecordsDropped bool     `json:"recordsLeft,omitempty"`
	// Destroyed is true from hlctl destroy until the next apply.
	Destroyed bool `json:"destroyed,omitempty"`
	// Recovered is true from the import of a backup until the next apply. The user's file may be newer than Text.
	Recovered bool `json:"recovered,omitempty"`
	// DiscardedFor is the snapshot for whose restore k3s is being removed from the nodes of the Spec's cluster.
	DiscardedFor string `json:"givenUpFor,omitempty"`
}

// Specs is all that the store has of the Specs themselves, at one moment.
type Specs struct {
	Applied []Spec
	// SetAside is by name.
	SetAside map[string]SetAsideSpec
	// Goals are the unfinished ones, the oldest stage first.
	Goals map[SpecID][]*goal.Goal
	// FailedGoals are in the order of their failures.
	FailedGoals map[SpecID][]goal.Goal
	Default     Default
	// Revision differs between two results if they differ.
	Revision string
	// ReadAt grows with each write to the store.
	ReadAt int64
}

// SpecTable holds the Specs.
type SpecTable struct {
	db   *db
	read *sync.Map // by SpecID: the largeText that was read last
}

func newSpecTable(d *db) SpecTable { return SpecTable{d, new(sync.Map)} }

// All returns the Specs. The caller must not modify their texts.
func (t SpecTable) All(ctx context.Context) (Specs, error) {
	values, rev, err := t.db.listTogether(ctx, "specs",
		t.db.getOp("spec"), t.db.getOp("spec/", clientv3.WithPrefix()), t.db.getOp(setAsidePrefix, clientv3.WithPrefix()),
		t.db.getOp(defaultSpecKey, clientv3.WithPrefix()), t.db.getOp(goalKind, clientv3.WithPrefix()), t.db.getOp(failedGoalsKind, clientv3.WithPrefix()))

	all := Specs{ReadAt: rev, SetAside: map[string]SetAsideSpec{}, Goals: map[SpecID][]*goal.Goal{}, FailedGoals: map[SpecID][]goal.Goal{}}
	for _, v := range values {
		all.Revision += fmt.Sprint(v.key, v.rev, " ")
		switch name, aside := strings.CutPrefix(v.key, setAsidePrefix); {
		case v.key == defaultSpecKey:
			all.Default.ID = SpecID(v.data)
		case v.key == defaultUsersKey:
			err = json.Unmarshal(v.data, &all.Default)
		case strings.HasPrefix(v.key, failedGoalsKind):
			all.FailedGoals[idOf(v.key)], err = decode[[]goal.Goal](v)
		case isGoalKey(v.key):
			err = all.addGoal(v)
		case aside:
			all.SetAside[name], err = decode[SetAsideSpec](v)
		default:
			var spec Spec
			spec, err = t.decodeSpec(ctx, v, rev)
			all.Applied = append(all.Applied, spec)
		}
		if err != nil {
			break
		}
	}
	return all, err
}

func (all *Specs) addGoal(v value) error {
	g, err := decode[goal.Goal](v)
	id := specOfGoalKey(v.key)
	all.Goals[id] = append(all.Goals[id], &g)
	slices.SortStableFunc(all.Goals[id], func(a, b *goal.Goal) int { return a.Since.Compare(b.Since) })
	return err
}

func (t SpecTable) decodeSpec(ctx context.Context, v value, rev int64) (Spec, error) {
	head, err := decode[specHead](v)
	head.ID = idOf(v.key)
	if err == nil && head.Digest != "" {
		head.Text, err = t.readParts(ctx, head.ID, head.Digest, rev)
	}
	if at := head.ChoicesAt; at > 0 && at < len(head.Text) {
		head.Text, head.Choices = head.Text[:at:at], head.Text[at:]
	}
	return head.Spec, err
}

// Put stores a Spec. A Spec that an earlier release had set aside is no longer set aside afterwards.
func (t SpecTable) Put(ctx context.Context, lock *Lock, spec Spec) error {
	return t.put(ctx, lock, spec)
}

// put stores a Spec, and runs more in the same transaction.
func (t SpecTable) put(ctx context.Context, lock *Lock, spec Spec, more ...clientv3.Op) (err error) {
	head := specHead{Spec: spec}
	if len(spec.Text)+len(spec.Choices) > maxInline {
		if head.Digest, err = t.writeParts(ctx, lock, spec.ID, slices.Concat(spec.Text, spec.Choices)); err != nil {
			return err
		}
		if len(spec.Choices) > 0 {
			head.ChoicesAt = len(spec.Text)
		}
		head.Text = nil
		head.Choices = nil
	}

	data, err := json.Marshal(head)
	if err != nil {
		return fmt.Errorf("store: spec: %w", err)
	}
	own := []clientv3.Op{t.db.put(spec.ID.key("spec"), data), t.db.delete(setAsidePrefix + string(spec.ID))}
	return t.db.commitLocked(ctx, lock, "write spec", slices.Concat(more, t.dropPartsExcept(spec.ID, head.Digest), own)...)
}

// Delete removes a Spec with all its own records. Those of its guests stay.
func (t SpecTable) Delete(ctx context.Context, lock *Lock, id SpecID) error {
	ops := []clientv3.Op{t.db.delete(setAsidePrefix + string(id))}
	for _, kind := range []string{"spec", "cluster", "snapshots", unmanagedKind, failedGoalsKind, windowKind, workloadsKind, volumesKind, checkKind} {
		ops = append(ops, t.db.delete(id.key(kind)))
	}
	for _, kind := range []string{specParts, "images", goalKind} {
		ops = append(ops, t.db.delete(id.prefix(kind), clientv3.WithPrefix()))
	}
	return t.db.commitLocked(ctx, lock, "forget spec", ops...)
}

// DeleteWithGuests is Delete, after removing all that is remembered of the guests but their highest generations.
func (t SpecTable) DeleteWithGuests(ctx context.Context, lock *Lock, o Owner) error {
	for _, guest := range o.Guests {
		err := t.db.commitLocked(ctx, lock, "forget guest "+guest,
			t.db.delete("guests/"+guest), t.db.delete("history/"+guest), t.db.delete(guestEventPrefix(guest), clientv3.WithPrefix()))
		if err != nil {
			return err
		}
	}
	return t.Delete(ctx, lock, o.ID)
}
