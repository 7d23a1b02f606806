package guest

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestParseSystemFindsNameAndDiskIdentity(t *testing.T) {
	const uuid = "11111111-0000-4000-8000-000000000201"
	for name, c := range map[string]struct {
		output     string
		generation int32
		want       System
	}{
		"after an undo":        {"hostname: web\ninstance-id: " + uuid + "-1\n", 2, System{Name: "web", DiskUUID: uuid, DiskGeneration: 1}},
		"of an older release":  {"hostname: web\ninstance-id: 986026ba9599db822370ef02b6ef077ffb3ac150\nnode-name: \"web\"\n", 1, System{Name: "web"}},
		"before cloud-init":    {"hostname: debian\ninstance-id: \n", 1, System{}},
		"k3s has another name": {"hostname: mine\ninstance-id: x\nnode-name: web\n", 1, System{}},
		"no hostname":          {"hostname: -rf\ninstance-id: x\n", 1, System{}},
		"adopted":              {"hostname: mine\ninstance-id: " + uuid + "-1\n", 0, System{}},
		"adopted, and undone":  {"hostname: mine\ninstance-id: " + uuid + "-0\n", 1, System{DiskUUID: uuid}},
	} {
		if diff := cmp.Diff(c.want, parseSystem(c.output, c.generation)); diff != "" {
			t.Errorf("%s: result (-want +got):\n%s", name, diff)
		}
	}
}

func TestDifferencesAreOnlyWhatGuestContradicts(t *testing.T) {
	want := &homelabv1.GuestWant{Identity: &homelabv1.Identity{Generation: 1}, NodeName: "web", MachineId: "m1"}
	known := Target{HostKeys: []string{"ssh-ed25519 A"}}
	for differs, s := range map[string]System{
		"":                        {HostKeys: []string{"ssh-rsa B", "ssh-ed25519 A"}, MachineID: "m1"},
		"SSH host key,machine-id": {HostKeys: []string{"ssh-ed25519 C"}, MachineID: "m2", Name: "web"},
		"hostname":                {Name: "www"},
	} {
		if got := strings.Join(s.Differences(want, known), ","); got != differs {
			t.Errorf("%+v: %q, want %q", s, got, differs)
		}
	}
}
