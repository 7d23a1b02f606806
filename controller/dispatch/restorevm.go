package dispatch

import (
	"context"

	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// prepareVMRestore records the archive of a step, and returns the VM that the step restores. The guest's record does not change,
// because the next plan finds that VM by its marker, as if a person had restored it.
func (r *run) prepareVMRestore(ctx context.Context, s *homelabv1.Step) *homelabv1.GuestWant {
	restore := s.GetVmRestore()
	source := r.state.FindArchiveTime(restore.GetArchive())
	err := r.fleet.ChangeBackupHistory(ctx, s.GetUuid(), func(h *records.BackupHistory) { h.RestoredFrom = source })
	if err != nil { // after lost records, that archive then does not count for the guest's volumes
		r.fleet.Log.Warn("source of a restore not recorded", "guest", s.GetGuest(), "error", err)
	}

	return &homelabv1.GuestWant{Identity: &homelabv1.Identity{
		Fleet: r.fleet.Name, Guest: s.GetGuest(), Vmid: s.GetVmid(), Uuid: s.GetUuid(), Generation: s.GetGeneration(), Mark: restore.GetMark(),
	}}
}

// fillRetirement adds the present and the new identity of the VM that a step retires. The copy of a move may have the marker of another VMID.
func (r *run) fillRetirement(s *homelabv1.Step, req *agentv1.RunRequest) {
	rec := records.Guest{Name: s.GetGuest(), VMID: s.GetVmid(), UUID: s.GetUuid(), Generation: s.GetGeneration()}
	present := r.fleet.Signer.Identity(rec)
	present.Mark = r.VM(s).GetMark()
	req.Want = &homelabv1.GuestWant{Identity: present}

	rec.Name = mark.RetiredName(s.GetGuest())
	req.Renamed = r.fleet.Signer.Identity(rec)
}
