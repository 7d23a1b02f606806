package proxmox_test

import (
	"strings"
	"testing"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
)

// TestMoreCPUsAreSpreadOverTheSockets: Proxmox counts the cores of one socket, and an
// adopted VM may have several.
func TestMoreCPUsAreSpreadOverTheSockets(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	create(t, h, d)
	h.qm("set", "201", "--cores", "2", "--sockets", "2")
	req := request(h)
	for _, c := range []struct {
		cpus int32
		want []string
	}{
		{4, []string{"cores: 2\n", "sockets: 2\n"}},
		{6, []string{"cores: 3\n", "sockets: 2\n"}},
		{7, []string{"cores: 7\n", "sockets: 1\n"}},
	} {
		req.Hardware.Cpus = c.cpus
		vm, err := d.Update(t.Context(), &driverv1.UpdateRequest{Identity: req.GetIdentity(), Hardware: req.GetHardware()}, ignoreEvents)
		if err != nil {
			t.Fatalf("%d CPUs: %v", c.cpus, err)
		}
		if got := vm.GetCpus(); got != c.cpus {
			t.Fatalf("%d CPUs: CPUs = %v, want %v", c.cpus, got, c.cpus)
		}
		for _, line := range c.want {
			if got := h.read(h.configPath(201)); !strings.Contains(got, line) {
				t.Errorf("%d CPUs: %q is not in\n%s", c.cpus, line, got)
			}
		}
	}
}
