package proxmox_test

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestBackupServersAreNotAskedForTheirSpace(t *testing.T) {
	for _, server := range []string{"pbs: vault", "nfs: vault\n\tserver 127.0.0.1\n\texport /vault\n\tcontent backup"} {
		h := newHost(t)
		h.write("etc/pve/storage.cfg", h.read("etc/pve/storage.cfg")+"\n"+server+"\n")

		all, err := h.driver().Storages(t.Context())
		expect.NoError(t, "Storages", err)
		expect.DeepEqual(t, "calls", h.calls(), []string{"pvesm status --content ***"}) // the log hides the value
		for _, s := range all {
			expect.Equal(t, s.GetName()+" is unknown", s.GetActive().GetTruth() == homelabv1.Truth_TRUTH_UNKNOWN, s.GetName() == "vault")
		}
	}
}
