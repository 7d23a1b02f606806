package host

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestAddNeighboursFindsProvidersAndWatchdogs(t *testing.T) {
	h := New(t.TempDir())
	for name, text := range map[string]string{
		"etc/pve/.members": `{"nodename": "a", "nodelist": {"a": {"online": 1, "ip": "192.0.2.1"}, "b": {"online": 1, "ip": "192.0.2.2"},
			"idle": {"online": 1}, "new": {"online": 1}, "off": {"online": 0}, "torn": {"online": 1}}}`,
		"etc/pve/.vmlist":                      `{"version": 1, "ids": {"100": {"node": "a", "type": "qemu"}, "101": {"node": "a", "type": "lxc"}}}`,
		"etc/pve/.rrd":                         "pve-vm-9.0/100:5:nas:running:0:9\npve2.3-vm/101:7:qnetd:running:0:20\n",
		"etc/pve/nodes/a/qemu-server/100.conf": "net0: virtio=BC:24:11:00:00:0A\nstartup: 1,up=90\nide2: far:iso/x.iso,media=cdrom\nunused0: far:vm-100-disk-0\n",
		"etc/pve/nodes/a/lxc/101.conf":         "net0: name=eth0,ip=192.0.2.11/24\nrootfs: vg:vm-101-disk-0\nmp0: /mnt/pve/own/x,mp=/x\n",
		"etc/pve/nodes/a/config":               "startall-onboot-delay: 30\n",
		"etc/pve/nodes/b/lrm_status":           `{"state": "lost_agent_lock"}`,
		"etc/pve/nodes/idle/lrm_status":        `{"state": "wait_for_agent_lock"}`,
		"etc/pve/nodes/off/lrm_status":         `{"state": "active"}`,
		"etc/pve/nodes/torn/lrm_status":        `{"sta`,
		"etc/pve/datacenter.cfg":               "ha: shutdown_policy=migrate\n",
		"etc/pve/corosync.conf":                "quorum {\n device {\n  model: net\n  net {\n   algorithm: ffsplit\n   host: 192.0.2.11\n  }\n }\n}\n",
		"etc/pve/storage.cfg": "nfs: own\n server fd00::1\nnfs: far\n server 192.0.2.2\nlvm: vg\n base lun:0.0.0.x\niscsi: lun\n portal nas.example:3260\n" +
			"dir: fstab\n path /srv/share/vms\ncifs: box\n server 192.0.2.50\nnfs: lost\n server lost.example\n",
		"etc/hosts":         "192.0.2.10 nas.example\n",
		"proc/mounts":       "/dev/sda1 / ext4 rw 0 0\nx:/y /srv/share nfs4 rw,addr=192.0.2.1 0 0\n",
		"proc/net/if_inet6": "fd000000000000000000000000000001 03 40 00 80 vmbr0\n",
		"proc/net/arp":      "192.0.2.10 0x1 0x2 bc:24:11:00:00:0a * vmbr0\n192.0.2.50 0x1 0x2 00:11:32:00:00:01 * vmbr0\n",
	} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(h.Path(name)), 0o755), os.WriteFile(h.Path(name), []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}

	in := &homelabv1.HostInspection{HaResources: []*homelabv1.HaResource{{Id: "vm:100", Node: "a"}}}
	if err := h.AddNeighbours(t.Context(), in); err != nil {
		t.Fatal(err)
	}

	expect := func(what, want string, got ...any) {
		t.Helper()
		if fmt.Sprint(got...) != want {
			t.Errorf("%s: got %v, want %s", what, got, want)
		}
	}

	here := map[homelabv1.Truth][]string{}
	for _, p := range in.GetProviders() {
		here[p.GetHere().GetTruth()] = append(here[p.GetHere().GetTruth()], cmp.Or(p.GetStorage(), "QDevice"))
	}
	expect("here", "[own vg lun fstab QDevice]", here[homelabv1.Truth_TRUTH_YES])
	expect("elsewhere", "[far box]", here[homelabv1.Truth_TRUTH_NO])
	w := in.GetWatchdogs()
	expect("watchdogs", "[b torn] [new] true", w.GetArmed(), w.GetUnreported(), w.GetArmedByShutdown())
	expect("delays", "30 90", h.Observe(time.Now()).GetOnbootDelaySeconds(), in.GetResidents()[0].GetUpSeconds())
	expect("storages", "[] [own vg]", in.GetResidents()[0].GetStorages(), in.GetResidents()[1].GetStorages())
	expect("since the boot", "map[101:7]", h.readStat().uptimes(time.Unix(10, 0)).GetSeconds())
}
