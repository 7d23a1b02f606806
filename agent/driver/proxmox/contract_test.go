package proxmox_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/drivertest"
	"github.com/homeiac/homelab/lab/pve/node"
)

// TestContract tests the driver contract in process.
func TestContract(t *testing.T) {
	t.Parallel()
	drivertest.Run(t, func(t *testing.T) drivertest.World {
		h := newHost(t)
		return h.world(h.driver(), "local")
	})
}

// TestContractByForkServer tests the contract with programs that the fork server starts.
func TestContractByForkServer(t *testing.T) {
	t.Parallel()
	perl := inPerl(t)
	drivertest.Run(t, func(t *testing.T) drivertest.World {
		h := newHost(t, perl)
		return h.world(h.driver(), "local")
	})
}

// TestContractOfVolumes tests the rules for volumes on other storage types, and on Proxmox VE 8.
func TestContractOfVolumes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, storage, version string }{
		{"zfspool", "local-zfs", "9.2.11"},
		{"lvmthin", "local-lvm", "9.2.11"},
		{"dir-on-pve8", "local", "8.4.1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			drivertest.RunVolumes(t, func(t *testing.T) drivertest.World {
				h := newHost(t, func(cfg *node.Config) { cfg.PVEVersion = c.version })
				return h.world(h.driver(), c.storage)
			})
		})
	}
}

// TestContractAsPlugin tests the contract through a plugin process.
func TestContractAsPlugin(t *testing.T) {
	t.Parallel()
	drivertest.Run(t, func(t *testing.T) drivertest.World {
		h := newHost(t)
		return h.world(h.startPlugin(), "local")
	})
}

// startPlugin starts the driver as a plugin process.
func (h *host) startPlugin() *driver.Process {
	h.t.Helper()
	p := driver.New(driver.Config{Command: []string{plugin, h.path(), filepath.Join(h.lab, "state")}})
	ctx, cancel := context.WithCancel(h.t.Context())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	h.t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			h.t.Errorf("the supervision ended with %v", err)
		}
	})
	up, stop := context.WithTimeout(ctx, 20*time.Second)
	defer stop()
	if err := p.WaitUp(up); err != nil {
		h.t.Fatal(err)
	}
	return p
}
