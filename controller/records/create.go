package records

import (
	"maps"
	"time"

	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// NewVM holds what the run has resolved for the VM that a step creates. Each field may be empty.
type NewVM struct {
	// Replaces is the uuid of the guest's last VM, if that was lost with its host.
	Replaces                 string
	OwnNetworkData           bool
	MemoryBytes              int64
	ImageSHA256, CDROMSHA256 string
}

// recordCreation turns a guest's record into that of the VM which a step creates.
func (r *Run) recordCreation(s *homelabv1.Step, b StepInput) Change {
	return func(rec *Guest) error {
		g := r.sp.Guests[s.GetGuest()]
		if g == nil {
			return errdefs.Errorf(errdefs.ErrInvalid, "guest %s is not in the Spec", s.GetGuest())
		}

		if b.VM.Replaces != "" && rec.UUID == b.VM.Replaces {
			// They were on the same host.
			rec.Placeholder = PlaceholderVM{}
			rec.RollbackDiskVM = RollbackDiskVM{}
			rec.RetainedHostKeys = nil
			rec.RetainedSystems = nil
		}
		rec.OwnNetworkData = b.VM.OwnNetworkData
		// A record that was recovered from a mark proves nothing about the VM's contents, and must not start to.
		if s.GetUuid() != "" && rec.UUID == s.GetUuid() && rec.Generation == s.GetGeneration() && !rec.TrackedSinceCreation {
			return nil
		}

		next, err := withNewIdentity(*rec, s, b.UUID, b.Now)
		if err != nil {
			return err
		}
		next.setNodeName(g.NodeName(), *rec)
		*rec = next

		rec.Role = RoleOf(g)
		rec.User = g.User
		rec.OwnNetworkData = b.VM.OwnNetworkData
		rec.GuestSettings = change.GuestSettings(r.sp, g)
		rec.Packages = new(g.Packages)
		rec.DataDisks = DataDisks(r.sp, g)
		rec.MACs = assignMACs(g, rec.MACs, b.NewMAC)

		if b.VM.MemoryBytes > 0 {
			rec.MemoryBytes = b.VM.MemoryBytes
		}
		if b.VM.ImageSHA256 != "" {
			rec.Image = g.Image
			rec.ImageSHA256 = b.VM.ImageSHA256
		}
		rec.CDROM = g.CDROM
		rec.CDROMSHA256 = b.VM.CDROMSHA256

		rec.TrackedSinceCreation = true
		rec.Unverified = len(g.Verify) > 0
		rec.Deleted = false
		return nil
	}
}

// withNewIdentity derives the identity of a new VM from the guest's previous record. newUUID is the uuid that this run has for
// the guest, if it needs one.
func withNewIdentity(rec Guest, s *homelabv1.Step, newUUID string, now time.Time) (Guest, error) {
	samePlace := rec.UUID != "" && rec.Host == s.GetHost() && rec.VMID == s.GetVmid()
	sameVM := samePlace && (s.GetUuid() == "" || rec.UUID == s.GetUuid())
	switch {
	case sameVM && (rec.Generation == s.GetGeneration() || rec.UUID == newUUID):
		return rec, nil // another attempt of the same create
	case sameVM && (s.GetUuid() != "" || rec.Recreating) && s.GetGeneration() == rec.Generation+1:
		return nextGeneration(rec, now), nil
	case s.GetUuid() != "":
		return rec, errdefs.Errorf(errdefs.ErrRefused, "guest %s is recorded as VM %d (%s, generation %d) on %s, but the step is for VM %d (%s, generation %d) on %s",
			rec.Name, rec.VMID, rec.UUID, rec.Generation, rec.Host, s.GetVmid(), s.GetUuid(), s.GetGeneration(), s.GetHost())
	}

	generation := s.GetGeneration()
	if rec.UUID == "" {
		// The generations of a forgotten guest continue where they ended.
		generation = max(generation, rec.Generation)
	}
	// The MACs stay, because DHCP leases and reservations depend on them.
	return Guest{
		Name: rec.Name, Host: s.GetHost(), VMID: s.GetVmid(), UUID: newUUID, Generation: generation,
		MACs: rec.MACs, MemoryBytes: rec.MemoryBytes, AcrossVMs: rec.AcrossVMs, Began: now, CDROM: rec.CDROM, CDROMSHA256: rec.CDROMSHA256,
		Recreating: rec.Recreating, // a recreation on another host gives the guest a new identity
	}, nil
}

// nextGeneration returns the record of a recreated guest. The network and the host see the same machine, but its
// system disk is new.
func nextGeneration(old Guest, now time.Time) Guest {
	next := Guest{
		Name: old.Name, Host: old.Host, VMID: old.VMID, FormerVMIDs: old.FormerVMIDs, UUID: old.UUID, Generation: old.Generation + 1,
		MACs: old.MACs, MemoryBytes: old.MemoryBytes, Addresses: old.Addresses, AcrossVMs: old.AcrossVMs, CDROM: old.CDROM, CDROMSHA256: old.CDROMSHA256,
		Applied: old.Applied, Found: old.Found, SavedConfig: old.SavedConfig, SavedAt: old.SavedAt, Volumes: old.Volumes, Began: now, Recreating: old.Recreating,
		Cordoned: old.Cordoned, CordonManaged: old.CordonManaged, // the Node of the only server stays
		EarlierDisks: old.EarlierDisks, BackupsDismissed: old.BackupsDismissed,
	}
	if old.Disk.UUID != "" {
		next.EarlierDisks = map[int32]DiskOrigin{old.Generation: old.Disk}
		maps.Copy(next.EarlierDisks, old.EarlierDisks)
	}
	if old.ReadyAt.IsZero() && old.Generation > 1 {
		next.Failures = old.Failures + 1
	}
	return next
}
