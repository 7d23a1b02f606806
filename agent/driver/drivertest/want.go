package drivertest

import (
	"fmt"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// wantKind fails the test unless err has the given kind and contains each string in says.
func wantKind(c *caller, err error, kind errdefs.Kind, says ...string) {
	c.t.Helper()
	if errdefs.KindOf(err) != kind {
		c.t.Fatalf("error %v of kind %q, want kind %q", err, errdefs.KindOf(err), kind)
	}
	for _, s := range says {
		if !strings.Contains(err.Error(), s) {
			c.t.Errorf("error %q does not say %q", err, s)
		}
	}
}

func wantRefused(c *caller, err error, says ...string) {
	c.t.Helper()
	wantKind(c, err, errdefs.ErrRefused, says...)
}

// errorOf returns the error of a call whose result does not matter.
func errorOf(_ any, err error) error { return err }

func wantEqual[T comparable](c *caller, what string, got, want T) {
	c.t.Helper()
	if got != want {
		c.t.Errorf("%s = %v, want %v", what, got, want)
	}
}

// wantList checks that got has exactly the wanted elements, which may be none.
func wantList[T comparable](c *caller, what string, got []T, want ...T) {
	c.t.Helper()
	if !slices.Equal(got, want) {
		c.t.Errorf("%s = %v, want %v", what, got, want)
	}
}

func wantPower(c *caller, when string, vm *homelabv1.VirtualMachine, want homelabv1.Power) {
	c.t.Helper()
	if vm.GetPower() != want {
		c.t.Fatalf("power %s = %v (%s), want %v", when, vm.GetPower(), vm.GetPowerReason(), want)
	}
}

func wantIdentity(c *caller, vm *homelabv1.VirtualMachine, id *homelabv1.Identity, name string) {
	c.t.Helper()
	wantEqual(c, "uuid", vm.GetUuid(), id.GetUuid())
	wantEqual(c, "mark", vm.GetMark(), id.GetMark())
	wantEqual(c, "name", vm.GetName(), name)
}

// wantNoChange checks that no changing call was made since the last reset, and that the watched VMs still have their digests.
func wantNoChange(c *caller) {
	c.t.Helper()
	wantList(c, "changing calls", c.mutatingCalls())
	for id, before := range c.watched {
		wantEqual(c, fmt.Sprint("digest of VM ", id), c.w.Digest(id), before)
	}
}
