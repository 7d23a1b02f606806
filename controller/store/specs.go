package store

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Spec is the last Spec that a run began with, its files inlined.
type Spec struct {
	// Name is its file name, for messages.
	Name string `json:"name"`
	// Text is the YAML.
	Text []byte `json:"text"`
	// By is who applied it, and At when.
	By string    `json:"by"`
	At time.Time `json:"at"`
}

// InactiveSpec is what is kept of a Spec while the fleet follows one with another name.
type InactiveSpec struct {
	// Cluster is the cluster of its guests; nil for none.
	Cluster *homelabv1.ClusterRecord `json:"cluster,omitempty"`
	// Guests are the names of its guests.
	Guests []string `json:"guests,omitempty"`
}

// SpecTable holds the Spec that the fleet follows, and the inactive Specs that it followed earlier.
type SpecTable struct{ db *db }

// Last is the last one; ok is false when there was none yet.
func (t SpecTable) Last(ctx context.Context) (spec Spec, ok bool, err error) {
	return getJSON[Spec](ctx, t.db, "spec")
}

// Put remembers the Spec.
func (t SpecTable) Put(ctx context.Context, lock *Lock, spec Spec) error {
	data, err := json.Marshal(spec)
	if err != nil {
		return fmt.Errorf("store: spec: %w", err)
	}
	return t.db.putHeld(ctx, lock, "spec", data)
}

// Inactive are the Specs that are kept aside, by name.
func (t SpecTable) Inactive(ctx context.Context) (map[string]InactiveSpec, error) {
	return mapJSON[InactiveSpec](ctx, t.db, "specs/")
}

// Switch remembers a Spec named to, where the last one was named from and had the guests. The
// cluster is kept aside with the old name, and the one that was kept with the new name is back.
func (t SpecTable) Switch(ctx context.Context, lock *Lock, spec Spec, from, to string, guests []string) error {
	asides, err := t.Inactive(ctx)
	if err != nil {
		return err
	}
	cluster, err := ClusterTable{t.db}.Get(ctx)
	if err != nil {
		return err
	}
	text, err := json.Marshal(spec)
	if err != nil {
		return fmt.Errorf("store: spec: %w", err)
	}
	old, err := json.Marshal(InactiveSpec{Cluster: cluster, Guests: guests})
	if err != nil {
		return fmt.Errorf("store: spec %s: %w", from, err)
	}
	back := deleteOp(t.db.key("cluster"))
	if next := asides[to].Cluster; next != nil {
		data, err := marshal(next)
		if err != nil {
			return err
		}
		back = t.db.put("cluster", data)
	}
	ok, err := t.db.commit(ctx, "switch to Spec "+to, lock.guard(), t.db.put("spec", text), t.db.put("specs/"+from, old), deleteOp(t.db.key("specs/"+to)), back)
	if err == nil && !ok {
		err = ErrLockLost
	}
	return err
}
