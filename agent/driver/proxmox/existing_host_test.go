package proxmox_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestAllowingSnippetsKeepsTheOtherContentAndRunsOnce(t *testing.T) {
	h := newHost(t)
	h.runProgram("pvesm", "set", "local", "--content", "iso,vztmpl,backup,import")
	d := h.driver()
	changes := 0
	for range 2 {
		if err := d.AllowContent(t.Context(), &driverv1.AllowContentRequest{Storage: "local", Content: "snippets"}, func(e *homelabv1.Event) {
			if e.GetCall().GetMutating() {
				changes++
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
	text := h.read("etc/pve/storage.cfg")
	if changes != 1 {
		t.Errorf("changes = %v, want 1", changes)
	}
	expect.Contains(t, text, "content iso,vztmpl,backup,import,snippets\n")
	if strings.Contains(text, "digest") {
		t.Errorf("text = %q, want it without digest", text)
	}
}

func TestContainersShowTheirIdleMemoryAndTheirAddresses(t *testing.T) {
	h := newHost(t)
	for vmid, more := range map[int]string{400: "", 401: "", 402: "onboot: 1\n", 403: "net0: name=eth0,gw=192.0.2.1,ip=192.0.2.20/24,ip6=auto\n"} {
		h.write(fmt.Sprintf("etc/pve/lxc/%d.conf", vmid), "memory: 2048\n"+more)
	}
	h.write("sys/fs/cgroup/lxc/401/cgroup.procs", "") // it has only just started
	h.runProgram("pvesm", "status")
	h.write("etc/pve/.rrd", "pve-vm-9.0/400:9:a:running:0:1795379477:1:0.01:2147483648:1073741824\n")
	seen := observe(t, h.driver())
	if got := seen.GetGuestsMemoryBytes(); got != 6<<30 {
		t.Errorf("guests memory bytes = %v, want %v", got, 6<<30)
	}
	if got := seen.GetIdleMemoryBytes(); got != 3<<30 {
		t.Errorf("idle memory bytes = %v, want %v", got, 3<<30)
	}
	if got, want := seen.GetClusterVmids()[3].GetAddresses(), []string{"192.0.2.20"}; !slices.Equal(got, want) {
		t.Errorf("cluster VMIDs[3] addresses = %q, want %q", got, want)
	}
}
