package k3s

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestDatastoreMatchesChoiceOfK3s(t *testing.T) {
	external := &Installation{Role: Server, settings: Values{"datastore-endpoint": {"postgres://db"}}}
	for name, c := range map[string]struct {
		etcd Reading[bool]
		in   *Installation
		want homelabv1.Datastore
	}{
		"state.db alone":         {known(false), nil, homelabv1.Datastore_DATASTORE_SQLITE},
		"beside etcd's data":     {known(true), nil, homelabv1.Datastore_DATASTORE_ETCD},
		"etcd's data is unknown": {unknown[bool]("I/O error"), nil, homelabv1.Datastore_DATASTORE_UNSPECIFIED},
		"with an endpoint":       {known(false), external, homelabv1.Datastore_DATASTORE_EXTERNAL},
		"left on a worker":       {known(false), &Installation{Role: Agent}, homelabv1.Datastore_DATASTORE_UNSPECIFIED},
	} {
		if got := readDatastore(map[string]Reading[bool]{EtcdMember: c.etcd, SQLite: known(true)}, c.in); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
