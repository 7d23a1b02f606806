package dispatch

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// The leftovers of a VM that a user has removed are freed only on request, because the VMID may have been reused since.
func TestLeftoversAreFreedOnlyByClearOrphans(t *testing.T) {
	sp := fleettest.Parse(t, fleettest.Spec(1))
	key, err := mark.NewKey([]byte("0123456789abcdef0123456789abcdef"))
	if err != nil {
		t.Fatal(err)
	}

	step := &homelabv1.Step{Id: "rollback/pve1/k3s-1", Action: homelabv1.Action_ACTION_ROLLBACK, Guest: "k3s-1", Host: "pve1", Vmid: 201, Uuid: "u"}
	for op, named := range map[assess.OperationKind]bool{"": false, assess.OpRecreate: false, assess.OpClearOrphans: true} {
		r := &run{fleet: &fleet.Fleet{Signer: fleet.NewSigner(fleettest.Name, key)}, sp: sp}
		r.Run = records.NewRun(fleettest.Name, sp, records.Purpose{}, nil, nil)
		r.fleet.Now = time.Now
		d := &Dispatcher{run: r, preflight: &preflight{run: r}, guests: newGuestRecords(r), subjects: &subjects{run: r, guests: newGuestRecords(r)}}
		d.Release = newRelease(r, nil, &releaseFiles{run: r})
		r.state.Hosts = map[string]fleet.HostState{"pve1": {Observation: &homelabv1.Observation{Intents: []*homelabv1.Intent{{
			Identity: &homelabv1.Identity{Guest: "k3s-1", Vmid: 201, Uuid: "u", Generation: 1},
		}}}}}
		if op != "" {
			r.state.Request.Op = &assess.Operation{Kind: op, Guest: "k3s-1"}
		}

		req, err := d.Request(t.Context(), step)
		if err != nil {
			t.Fatalf("operation %q: Request: %v", op, err)
		}
		if req.GetNamed() != named {
			t.Errorf("operation %q: Named = %t, want %t", op, req.GetNamed(), named)
		}
	}
}

func TestNewMACsAreUniqueAndHaveTheProxmoxPrefix(t *testing.T) {
	sp := fleettest.Parse(t, fleettest.Spec(2))
	r := &run{sp: sp}
	pool := &macPool{run: r, guests: newGuestRecords(r)}
	form := regexp.MustCompile(`^BC:24:11(:[0-9A-F]{2}){3}$`)

	seen := map[string]bool{}
	for i := range 500 {
		mac := pool.generate()
		if !form.MatchString(mac) {
			t.Fatalf("generate() = %q, want a match of %s", mac, form)
		}
		if seen[mac] {
			t.Fatalf("generate() = %q again, want an unused address", mac)
		}
		seen[mac] = true
		pool.guests.byName.set(fmt.Sprint(i), records.Guest{MACs: []string{mac}})
	}

}

// The fleet has no agents, so a call to one would panic.
func TestSnapshotBeforeAnUpgradeIsNotSoughtOnUnreachableHosts(t *testing.T) {
	r := &run{fleet: &fleet.Fleet{}, sp: fleettest.Parse(t, fleettest.Spec(1))}
	r.state.Hosts = map[string]fleet.HostState{"pve1": {State: homelabv1.HostState_HOST_STATE_SILENT}}
	r.emit = func(e *homelabv1.Event) { t.Errorf("event = %v, want none", e) }

	sn := &snapshots{run: r}
	sn.announcePreUpgradeSnapshot(t.Context(), &homelabv1.Step{}, "cluster")
}
