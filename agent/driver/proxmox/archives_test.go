package proxmox_test

import (
	"strings"
	"testing"
	"time"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestArchivesAreReadOnceAndAreNeverFromTheFuture(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	h.write("var/lib/vz/dump/vzdump-qemu-201-2099_01_01-00_00_00.vma", "name: web\n#qmdump#map:scsi1:drive-scsi1:local:raw:\n")

	for range 2 {
		resp, err := d.ListArchives(t.Context(), &driverv1.ListArchivesRequest{Storage: "local", Vmids: []int32{201}})
		expect.NoError(t, "ListArchives", err)
		expect.DeepEqual(t, "disks", resp.GetArchives()[0].GetDisks(), map[string]string{"scsi1": "local"})
		expect.Equal(t, "in the future", resp.GetArchives()[0].GetAt().AsTime().After(time.Now()), false)
	}
	expect.Equal(t, "readings", strings.Count(strings.Join(h.calls(), "\n"), "extractconfig"), 1)
}
