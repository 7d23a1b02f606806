package fleet

import (
	"testing"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

func TestJoinWithoutAStepIsStoredAtOnce(t *testing.T) {
	f := fleetWithNAS(t, nil)
	for name, c := range map[string]struct {
		read     records.Guest
		hasLeft  bool // since the record was read
		isBusy   bool
		isStored bool
	}{
		"adopted":   {read: records.Guest{UUID: "u"}, isStored: true},
		"removed":   {read: records.Guest{UUID: "u", Removed: true}, isStored: true},
		"left":      {read: records.Guest{UUID: "u"}, hasLeft: true},
		"busy":      {read: records.Guest{UUID: "u"}, isBusy: true},
		"replaced":  {read: records.Guest{UUID: "v"}},
		"stale":     {read: records.Guest{UUID: "u", Stale: true}},
		"discarded": {read: records.Guest{UUID: "u", ClusterDiscarded: true}},
	} {
		c.read.Name = name
		stored := c.read
		stored.Removed = stored.Removed || c.hasLeft
		expect.NoError(t, "Put", f.Store.Guests.Put(t.Context(), nil, stored))
		f.busy = map[string]bool{name: c.isBusy}

		corrected := records.Guest{UUID: "u", Joined: true, Role: spec.RoleServer}
		f.storeJoins(t.Context(), map[string]records.Guest{name: c.read}, map[string]records.Guest{name: corrected})

		all, err := f.Store.Guests.All(t.Context())
		expect.NoError(t, "All", err)
		expect.Equal(t, name, all[name].Joined && all[name].Role == spec.RoleServer, c.isStored)
	}
}
