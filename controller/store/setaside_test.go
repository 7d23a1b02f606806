package store

import (
	"log/slog"
	"testing"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/test/expect"
)

func TestSetAsideSpecGetsItsRecordsOnce(t *testing.T) {
	ctx := t.Context()
	s, err := Open(ctx, Config{Dir: t.TempDir(), Fleet: "homelab", Controller: "controller-1", Log: slog.New(slog.DiscardHandler), NoSync: true})
	expect.NoError(t, "Open", err)
	t.Cleanup(func() { s.Close() })

	d := s.Images.db
	_, err = d.commit(ctx, "write", nil, d.put("specs/old", []byte(`{"cluster": {"ca_hash": "abc"}, "guests": ["web"]}`)))
	expect.NoError(t, "commit", err)

	for _, image := range []string{"before", "after"} {
		expect.NoError(t, "Put", s.Images.Put(ctx, nil, FirstSpec, records.Image{Name: image}))
		expect.NoError(t, "copySetAside", d.copySetAside(ctx))
	}

	cluster, err := s.Cluster.Get(ctx, "old")
	expect.NoError(t, "Get", err)
	expect.Equal(t, "CA hash", cluster.GetCaHash(), "abc")

	images, err := s.Images.All(ctx, "old")
	expect.NoError(t, "All", err)
	expect.DeepEqual(t, "images", images, map[string]records.Image{"before": {Name: "before"}})
}
