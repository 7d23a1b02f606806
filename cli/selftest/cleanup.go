package selftest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/homeiac/homelab/cli/client"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// ownGuest finds a guest of the test in the name of a mark. The guest's placeholder VMs have that name too.
var ownGuest = regexp.MustCompile(guestPrefix + `(disk|server|agent)-\d+`)

var retryCleanupFix = remediation.Selftest.To("after fixing the problem, to finish the cleanup")

// Leftovers is what exists of a test.
type Leftovers struct {
	// VMs describes each VM, for people.
	VMs []string

	stored    bool              // the controller has the temporary Spec
	hosts     map[string]string // of the guests that those VMs belong to
	snapshots []*homelabv1.Snapshot
}

// Any reports whether anything is left.
func (l Leftovers) Any() bool { return l.stored || len(l.VMs)+len(l.snapshots) > 0 }

// Leftovers returns what an earlier test has left on the hosts that answer.
func (t *Test) Leftovers(ctx context.Context) (left Leftovers, err error) {
	_, err = client.Ask(withTestSpec(ctx), t.Controller.GetSpec, &controllerv1.GetSpecRequest{})
	left.stored = err == nil
	if err != nil && !errors.Is(err, errdefs.ErrNotFound) {
		return left, err
	}

	fleet, err := client.Ask(ctx, t.Controller.Status, &controllerv1.StatusRequest{Fresh: true})
	if err != nil {
		return left, err
	}
	left.hosts = map[string]string{}
	for _, h := range fleet.GetHosts() {
		for _, vm := range h.GetObservation().GetVms() {
			m, _ := mark.Parse(vm.GetMark()) // a VM without our mark has no guest
			guest := ownGuest.FindString(m.Guest)
			if guest != "" && guestIn(problem.AllGuests(fleet), guest) == nil {
				left.VMs = append(left.VMs, fmt.Sprintf("%s (VM %d on %s)", vm.GetName(), vm.GetVmid(), h.GetName()))
				left.hosts[guest] = h.GetName()
			}
		}
	}

	left.snapshots, err = t.snapshots(ctx)
	return left, err
}

func (t *Test) snapshots(ctx context.Context) ([]*homelabv1.Snapshot, error) {
	all, err := client.Ask(ctx, t.Controller.ListSnapshots, &controllerv1.ListSnapshotsRequest{})
	return slices.DeleteFunc(all.GetSnapshots(), func(s *homelabv1.Snapshot) bool { return s.GetSpec() != spec.SelftestName }), err
}

// RemoveLeftovers destroys what is left of a test. Without its Spec, the marks on the VMs say which guests it had.
func (t *Test) RemoveLeftovers(ctx context.Context, left Leftovers) error {
	q := request{op: &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_DESTROY_ALL}}
	if t.layout != nil && t.Model.IsFile {
		q.op.Images = []string{t.layout.Image}
	}
	if !left.stored {
		d := t.Model.baseSpec(slices.Collect(maps.Values(left.hosts)))
		d.Guests = map[string]guestDoc{}
		q.spec = &d
		for guest, host := range left.hosts {
			d.Guests[guest] = t.Model.diskGuest(host)
		}
	}

	var undone error
	if left.stored || len(left.VMs) > 0 {
		_, undone = t.planAndRun(ctx, q)
	}

	snapshots, err := t.snapshots(ctx) // a destroy takes another snapshot
	if err == nil && len(snapshots) > 0 {
		err = t.retryWhileBusy(ctx, func() error {
			_, err := client.Ask(ctx, t.Controller.DeleteSnapshots, &controllerv1.DeleteSnapshotsRequest{Snapshots: snapshots})
			return err
		})
	}
	if err = cmp.Or(undone, err); err != nil {
		return failedError(retryCleanupFix, "%s", headline(remediation.TextOf(err)))
	}
	return nil
}

// inventory is the volumes that are in no VM's configuration, for people.
type inventory []string

func (t *Test) inventory(ctx context.Context) (all inventory, err error) {
	resp, err := client.Ask(ctx, t.Controller.Orphans, &controllerv1.OrphansRequest{})
	for _, o := range resp.GetOrphans() {
		all = append(all, o.GetVolid()+" on "+o.GetHost())
	}
	return all, err
}

func (t *Test) cleanUp(ctx context.Context) (string, error) {
	left, err := t.Leftovers(ctx)
	if err == nil {
		err = t.RemoveLeftovers(ctx, left)
	}
	if err == nil {
		left, err = t.Leftovers(ctx)
	}
	if err != nil {
		return "", err
	}

	volumes, err := t.inventory(ctx)
	volumes = slices.DeleteFunc(volumes, func(v string) bool { return slices.Contains(t.layout.before, v) })
	switch {
	case err != nil:
		return "", err
	case len(left.VMs) > 0:
		return "", failedError(retryCleanupFix, "these VMs were not removed: %s", human.Enumerate(left.VMs))
	case left.Any():
		return "", failedError(retryCleanupFix, "the test's Spec or one of its snapshots was not removed")
	case len(volumes) > 0:
		return "", failedError(remediation.Orphans.To("to see them"), "these volumes are left without a VM: %s", human.Enumerate(volumes))
	}
	return "the test's VMs, volumes and Spec are removed", nil
}
