package assess

import (
	"slices"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/present/words"
)

// ArchiveRequest selects the guests of a test or a backup. It may name those of several Specs.
type ArchiveRequest struct {
	// Names are guests and, for a test, volumes. Empty means all guests.
	Names []string
	// Accept makes the failures of their last test the normal state.
	Accept     bool
	Unattended bool
}

// Selects reports whether the request includes a guest that has these names.
func (r *ArchiveRequest) Selects(names ...string) bool {
	return len(r.Names) == 0 || slices.ContainsFunc(names, func(name string) bool { return slices.Contains(r.Names, name) })
}

// AcceptanceFor returns what the request accepts of a guest.
func (r *ArchiveRequest) AcceptanceFor(guest string) records.Acceptance {
	if !r.Accept {
		return records.Acceptance{}
	}
	return records.Acceptance{All: slices.Contains(r.Names, guest), Volumes: r.Names}
}

// NamesForTest returns the names that select a guest for a test: its own, and those of its present and its tested volumes.
func (st *State) NamesForTest(g *Guest) []string {
	names := []string{g.Name}
	for _, v := range st.DataToTest(g) {
		names = append(names, words.TargetOf(v))
	}
	for _, v := range g.Record.Tests.Volumes {
		names = append(names, v.GetName())
	}
	return names
}
