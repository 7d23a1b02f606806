package store

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Spec is an applied Spec, with its files inlined.
type Spec struct {
	// Name is the file name, for messages.
	Name string `json:"name"`
	// Text is the YAML.
	Text []byte `json:"text"`
	// By is the caller that applied the Spec.
	By string    `json:"by"`
	At time.Time `json:"at"`
}

// InactiveSpec is what the store keeps of a Spec while the fleet follows a Spec with another name.
type InactiveSpec struct {
	// Cluster is the record of the Spec's cluster, or nil.
	Cluster *homelabv1.ClusterRecord `json:"cluster,omitempty"`
	// Guests are the names of the Spec's guests.
	Guests []string `json:"guests,omitempty"`
}

// SpecTable holds the Spec that the fleet follows, and the inactive Specs that it followed earlier.
type SpecTable struct{ db *db }

// Last returns the Spec that the fleet follows. ok is false before the first apply.
func (t SpecTable) Last(ctx context.Context) (spec Spec, ok bool, err error) {
	return getJSON[Spec](ctx, t.db, "spec")
}

// Put stores the Spec that the fleet follows from now on.
func (t SpecTable) Put(ctx context.Context, lock *Lock, spec Spec) error {
	data, err := json.Marshal(spec)
	if err != nil {
		return fmt.Errorf("store: spec: %w", err)
	}
	return t.db.putLocked(ctx, lock, "spec", data)
}

// Inactive returns the inactive Specs, by name.
func (t SpecTable) Inactive(ctx context.Context) (map[string]InactiveSpec, error) {
	return mapJSON[InactiveSpec](ctx, t.db, "specs/")
}

// Switch replaces the Spec named from with spec, which is named to. The old Spec becomes inactive, together with
// its guests and its cluster. If an inactive Spec is named to, its cluster becomes the present one.
func (t SpecTable) Switch(ctx context.Context, lock *Lock, spec Spec, from, to string, guests []string) error {
	asides, err := t.Inactive(ctx)
	if err != nil {
		return err
	}
	cluster, err := ClusterTable(t).Get(ctx)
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
