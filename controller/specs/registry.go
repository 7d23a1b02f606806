package specs

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/spec"
)

// Registry reads the Specs from the store. Large manifests take seconds to parse, so it parses each text once. The zero
// value is ready for use.
type Registry struct {
	mu       sync.Mutex
	set      *Set
	revision string
	readAt   int64
}

// Read returns the current Specs. A Spec whose text and assigned values have not changed keeps its Written and Complete.
func (r *Registry) Read(ctx context.Context, table store.SpecTable, log *slog.Logger) (*Set, error) {
	stored, err := table.All(ctx)
	if err != nil {
		return nil, err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.set != nil && (r.revision == stored.Revision || stored.ReadAt < r.readAt) { // a later Read may have overtaken this one
		return r.set, nil
	}

	var all []*Spec
	for _, record := range stored.Applied {
		one, err := r.parse(record, log)
		if err != nil {
			return nil, err
		}
		one.Goals = stored.Goals[one.ID]
		one.FailedGoals = stored.FailedGoals[one.ID]
		all = append(all, one)
	}

	for name, aside := range stored.SetAside {
		if slices.ContainsFunc(all, func(one *Spec) bool { return one.Name == name }) {
			continue // an earlier release has had the store in between
		}
		all = append(all, &Spec{ID: store.SpecID(name), DroppedGuests: aside.Guests, Name: name, SetAside: true, Endpoint: aside.Endpoint})
	}

	r.set = NewSet(all, stored.Default)
	r.revision = stored.Revision
	r.readAt = stored.ReadAt
	return r.set, nil
}

// Last returns the result of the last Read, or an empty set.
func (r *Registry) Last() *Set {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.set == nil {
		return NewSet(nil, store.Default{})
	}
	return r.set
}

func (r *Registry) parse(record store.Spec, log *slog.Logger) (*Spec, error) {
	if r.set != nil {
		for _, known := range r.set.All {
			if known.ID == record.ID && known.File == record.File && bytes.Equal(known.Text, record.Text) && bytes.Equal(known.Choices, record.Choices) {
				same := *known
				same.Spec = record
				return &same, nil
			}
		}
	}

	one := &Spec{Spec: record}
	var faults spec.Faults
	one.Written, faults = spec.ParseStored(record.File, record.Text)
	if one.Written != nil {
		one.Name = one.Written.Name
		one.Complete = one.Written
		for _, f := range one.Written.Misread {
			log.Warn("a value of the stored Spec has lost its !, and needs quotes", "file", record.File, "line", f.Line)
		}
	}

	if one.Written != nil && one.Written.Open != nil {
		var choices spec.Choices
		if err := json.Unmarshal(record.Choices, &choices); err != nil {
			return nil, fmt.Errorf("the choices of the stored Spec %s cannot be read: %w", one.Name, err)
		}
		one.Complete, faults = one.Written.Complete(&choices)
	}

	if len(faults) > 0 {
		// The Spec was valid when it was stored, so the upgrade to a later release was rolled back. Status still shows
		// what the gossip knows.
		log.Warn("the stored Spec cannot be read", "file", record.File, "faults", len(faults))
	}
	return one, nil
}
