package proxmox_test

import (
	"encoding/binary"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

const listedArchive = "var/lib/vz/dump/vzdump-qemu-201-2026_06_01-02_00_00.vma"

func (h *host) listArchive(t *testing.T) *homelabv1.Archive {
	t.Helper()
	resp, err := h.driver().ListArchives(t.Context(), &driverv1.ListArchivesRequest{Storage: "local", Vmids: []int32{201}})
	expect.NoError(t, "ListArchives", err)
	expect.Equal(t, "failure", resp.GetFailure(), "")
	return resp.GetArchives()[0]
}

func TestArchiveIsReadOnceButItsNotesEachTime(t *testing.T) {
	h := newHost(t)
	h.write(listedArchive, "name: web\n#qmdump#map:scsi1:drive-scsi1:local:raw:\n")
	expect.NoError(t, "Chtimes", os.Chtimes(h.path(listedArchive), time.Time{}, time.Unix(0, 0))) // the clock of a NAS

	for notes, want := range map[string]string{"private": "", "web homelab-job-0123456789\nkeep": "web homelab-job-0123456789\nkeep"} {
		h.write(listedArchive+".notes", notes)
		a := h.listArchive(t) // with another driver each time
		expect.DeepEqual(t, "disks", a.GetDisks(), map[string]string{"scsi1": "local"})
		expect.Equal(t, "year", a.GetAt().AsTime().Year(), 2026)
		expect.Equal(t, "notes", a.GetNotes(), want)
	}
	expect.Equal(t, "readings", strings.Count(strings.Join(h.calls(), "\n"), "extractconfig"), 1)
}

func TestArchiveFromAnotherTimeZoneIsDatedByItsHeader(t *testing.T) {
	h := newHost(t)
	h.write(listedArchive, "name: web\n")
	began := h.listArchive(t).GetAt().AsTime().Add(-9 * time.Hour)

	header := append([]byte("VMA\x00"), make([]byte, 20)...)
	h.write(listedArchive, string(binary.BigEndian.AppendUint64(header, uint64(began.Unix()+3))))
	expect.Equal(t, "time", h.listArchive(t).GetAt().AsTime(), began)
}

func TestLongListOfArchivesIsReadWhole(t *testing.T) {
	h := newHost(t)
	h.write(listedArchive, "name: web\n")
	for vmid := range 20 {
		other := fmt.Sprintf("var/lib/vz/dump/vzdump-qemu-%d-2026_06_01-02_00_00.vma", 300+vmid)
		h.write(other, "name: other\n")
		h.write(other+".notes", strings.Repeat("x", 60_000))
	}

	expect.Equal(t, "name", h.listArchive(t).GetName(), "web")
}
