//go:build bench

package proxmox_test

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan/plantest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestBenchListingOfArchives(t *testing.T) {
	const archives = 5000
	h := newHost(t)
	addArchive := func(hour int) {
		began := time.Date(2026, 1, 1, hour, 0, 0, 0, time.UTC)
		h.write("var/lib/vz/dump/vzdump-qemu-201-"+began.Format("2006_01_02-15_04_05")+".vma", "name: web\n")
	}
	countCalls := func(listed int) int {
		before := len(h.calls())
		resp, err := h.driver().ListArchives(t.Context(), &driverv1.ListArchivesRequest{Storage: "local", Vmids: []int32{201}})
		expect.NoError(t, "ListArchives", err)
		expect.Equal(t, "archives", len(resp.GetArchives()), listed)
		return len(h.calls()) - before
	}

	for hour := range archives {
		addArchive(hour)
	}
	calls := countCalls(archives)
	plantest.Figure(t, calls <= archives+1, "the first listing of %d archives makes %d calls (bound %d)", archives, calls, archives+1)

	addArchive(archives)
	calls = countCalls(archives + 1)
	plantest.Figure(t, calls <= 2, "after a restart and one more backup, a listing makes %d calls (bound 2)", calls)
}
