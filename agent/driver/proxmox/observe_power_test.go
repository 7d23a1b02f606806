package proxmox_test

import (
	"net"
	"testing"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// QEMU serves one client at a time, which may be pvestatd.
func TestUnreachableQEMUIsAskedAgainSoon(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	if _, err := d.Start(t.Context(), &driverv1.StartRequest{Identity: drivertest.Identity(201)}, ignoreEvents); err != nil {
		t.Fatal(err)
	}
	power := func(fresh bool) homelabv1.Power {
		seen, err := d.Observe(t.Context(), fresh)
		if err != nil {
			t.Fatal(err)
		}
		return seen.GetVms()[0].GetPower()
	}

	other, err := net.Dial("unix", h.path("run/qemu-server/201.qmp"))
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the other client has QEMU", func() bool { return power(true) == homelabv1.Power_POWER_UNSPECIFIED })

	_ = other.Close()
	eventually(t, "QEMU is asked again", func() bool { return power(false) == homelabv1.Power_POWER_RUNNING })
}
