package host

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestDependentsOfAHostAreListed(t *testing.T) {
	h := New(t.TempDir())
	if _, err := h.Dependents(); err == nil {
		t.Error("without pve-cluster, nothing depends on the host")
	}

	for name, text := range map[string]string{
		"etc/pve/.vmlist": `{"version": 1, "ids": {"100": {"node": "pve2", "type": "qemu"}, "101": {"node": "pve1", "type": "lxc"},
			"102": {"node": "pve1", "type": "lxc"}, "103": {"node": "pve2", "type": "lxc"}}}`,
		"etc/pve/.rrd":                    "pve-vm-9.0/101:5:dns:running:0:9\npve-vm-9.0/102:0:spare:stopped:0:9\npve-vm-9.0/103:5:far:running:0:9\n",
		"etc/pve/lxc/101.conf":            "hostname: dns\nonboot: 1\n",
		"etc/pve/lxc/102.conf":            "hostname: spare\n",
		"etc/pve/ha/resources.cfg":        "vm: 100\n\tstate started\n\nct: 101\n\tstate ignored\n\nvm: 999\n",
		"var/lib/ceph/osd/ceph-1/whoami":  "1",
		"var/lib/ceph/mon/ceph-pve-a/key": "",
		"var/log/pve/tasks/active":        "UPID:pve1:00000007:00000010:00000001:vzdump::root@pam: 0\n",
		"proc/7/stat":                     "7 (task UPID) S" + strings.Repeat(" 0", 18) + " 16 0",
	} {
		if err := os.MkdirAll(filepath.Dir(h.Path(name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(h.Path(name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	got, err := h.Dependents()
	want := &homelabv1.HostInspection{
		HaResources:  []*homelabv1.HaResource{{Id: "vm:100", Node: "pve2"}, {Id: "vm:999"}},
		CephServices: []string{"mon.pve-a", "osd.1"}, Containers: []*homelabv1.Container{{Vmid: 101, Name: "dns", Onboot: true}},
	}
	diff := cmp.Diff(want, got, protocmp.Transform())
	if err != nil {
		t.Fatalf("Dependents: %v", err)
	}
	if diff != "" {
		t.Errorf("result (-want +got):\n%s", diff)
	}

	if !h.IsBackupRunning() {
		t.Error("the backup is not seen")
	}
	err = os.RemoveAll(h.Path("proc/7"))
	if err != nil {
		t.Fatalf("after the backup was killed: %v", err)
	}
	if h.IsBackupRunning() {
		t.Error("after the backup was killed: backs up = true, want false")
	}
}
