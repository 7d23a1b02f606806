package discover

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"testing"
)

// fakeAPI is an API that knows some paths.
type fakeAPI map[topic]any

func (a fakeAPI) Get(_ context.Context, path string) ([]byte, error) {
	return json.Marshal(a[topic(path)])
}

func TestListIsCompleteOnlyIfNoPathHidesAnything(t *testing.T) {
	auditor := map[string]number{"Sys.Audit": 1, "VM.Audit": 1, "Datastore.Audit": 1, "SDN.Audit": 1}
	for _, c := range []struct {
		what    string
		changed rights
		acl     string
		want    Hidden
	}{
		{what: "an auditor", changed: nil, acl: "/", want: Hidden{}},
		{what: "another user's role on a VM", changed: rights{"/vms/100": auditor}, acl: "/vms/100", want: Hidden{}},
		{what: "NoAccess on a VM", changed: nil, acl: "/vms/100", want: Hidden{Guests: true}},
		{what: "NoAccess on a pool", changed: nil, acl: "/pool/family", want: Hidden{Guests: true, Storages: true}},
		{what: "NoAccess on a bridge", changed: nil, acl: "/sdn/zones/localnetwork/vmbr1", want: Hidden{Bridges: true}},
		{
			what: "a narrower role on a storage", changed: rights{"/storage/nas": {"VM.Audit": 1}},
			acl: "/storage/nas", want: Hidden{Storages: true},
		},
		{what: "a role that does not propagate", changed: rights{"/vms": {"VM.Audit": 0}}, acl: "/vms", want: Hidden{Guests: true}},
		{what: "the ACL is hidden", changed: rights{"/access": nil}, acl: "/", want: Hidden{true, true, true}},
	} {
		granted := rights{"/": auditor, "/access": auditor, "/vms": auditor, "/storage": auditor, "/sdn": auditor}
		maps.Copy(granted, c.changed)
		got, err := checkRights(t.Context(), apiSource{fakeAPI{permissions: granted, acl: []map[string]string{{"path": c.acl}}}})
		if err != nil {
			t.Fatalf("%s: checkRights: %v", c.what, err)
		}
		if got != c.want {
			t.Errorf("%s: hidden = %+v, want %+v", c.what, got, c.want)
		}
	}

	if _, err := ClusterByAPI(t.Context(), fakeAPI{permissions: rights{"/vms": auditor}}); !errors.Is(err, ErrNoRights) {
		t.Errorf("without Sys.Audit: %v", err)
	}
}
