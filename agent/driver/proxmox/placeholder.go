package proxmox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/programs"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/text/human"
)

// CreateHolder implements driver.Optional. It creates a placeholder VM.
func (d *Driver) CreateHolder(ctx context.Context, req *driverv1.CreateHolderRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	call, err := args.CreatePlaceholder(req)
	if err != nil {
		return nil, err
	}

	return d.changeAndReadVM(ctx, "creating", req, report, func(ctx context.Context, s *session) error {
		vmid := s.id.GetVmid()
		if _, err := s.createIfMissing(ctx, call, "as a placeholder for disks", s.existsAsOurs, s.d.checkWritable); err != nil {
			return err
		}
		_, err := s.ownConfig()
		if errors.Is(err, errdefs.ErrNotFound) {
			return errdefs.Errorf(errdefs.ErrUnavailable, "qm create reported success, but there is no VM %d", vmid)
		}
		return err
	})
}

// checkWritable returns an error if /etc/pve has no quorum.
func (d *Driver) checkWritable() error {
	m, err := d.host.Members()
	if err != nil {
		return err
	}
	return d.host.CheckQuorum(m)
}

// MoveDisk implements driver.Optional with qm disk move, which renames the volume for its new VM.
// It checks both configurations before and after the move.
func (d *Driver) MoveDisk(ctx context.Context, req *driverv1.MoveDiskRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	from := req.GetFrom()
	to := req.GetTo()
	slot := req.GetSlot()
	if err := vmconfig.CheckMoveRequest(req); err != nil {
		return nil, err
	}

	return d.withVMLocks(ctx, []int32{from.GetVmid(), to.GetVmid()}, req.GetDeadline().AsDuration(), report,
		func(ctx context.Context) (*homelabv1.VirtualMachine, error) {
			m := d.newMove(from, to, slot, report)
			m.boots = req.GetBoots()
			if err := m.checkNoUnfinishedMove(ctx); err != nil {
				return nil, err
			}
			if err := m.run(ctx); err != nil {
				return nil, err
			}
			if req.GetBoots() {
				if err := m.to.addToBootOrder(ctx, slot); err != nil {
					return nil, err
				}
			}
			return d.readVM(ctx, to.GetVmid())
		})
}

// move reassigns one disk to the same slot of another VM. A detached disk goes to the first free
// unusedN slot.
type move struct {
	from, to *session
	slot     string
	boots    bool // the target boots from the disk
	toSlot   string
	disk     parse.Drive // the disk as seen in the source VM
}

func (d *Driver) newMove(from, to *homelabv1.Identity, slot string, report driver.Report) *move {
	return &move{from: &session{d: d, id: from, phase: "moving", report: report}, to: &session{d: d, id: to, phase: "moving", report: report}, slot: slot}
}

// checkNoUnfinishedMove refuses to move a disk whose earlier move, in either direction, could not be finished.
func (m *move) checkNoUnfinishedMove(ctx context.Context) error {
	d := m.from.d
	open, err := d.openMoves(m.from.id.GetVmid())
	for _, r := range open {
		if r.Slot == m.slot && r.involves(m.to.id.GetVmid()) && !m.isAnyVMRunning() {
			return d.newMove(r.From.identity(), r.To.identity(), r.Slot, m.from.report).unprovenVolumeError(ctx, r)
		}
	}
	return err
}

// writeRecord stores what finish needs if the move is interrupted. It refuses a disk whose volume does not exist.
func (m *move) writeRecord(ctx context.Context, source *parse.Config) (moveRecord, error) {
	r := moveRecord{
		From: newRecordedVM(m.from.id), To: newRecordedVM(m.to.id), Slot: m.slot, ToSlot: m.toSlot, Boots: m.boots,
		Volid: m.disk.Volid, Value: source.Main.Keys[m.slot],
	}
	own, err := m.from.volumesBeside(ctx, r.Volid)
	if err != nil {
		return r, err
	}
	others, err := m.to.volumesBeside(ctx, r.Volid)
	if err != nil {
		return r, err
	}

	for _, v := range others {
		r.Before = append(r.Before, parse.VolumeName(v.Volid))
	}
	volume, exists := findVolume(own, r.Volid)
	r.SizeBytes = volume.SizeBytes

	// Without a volume, the record lets finish complete the move once a person has attached the right one.
	if err := m.from.d.writeMove(r); err != nil || exists {
		return r, err
	}
	return r, m.unprovenVolumeError(ctx, r)
}

func (m *move) run(ctx context.Context) error {
	var r moveRecord
	ran := false
	out, err := m.from.attempt(ctx, func() (*args.Call, error) {
		if err := m.to.awaitIdle(ctx); err != nil {
			return nil, err
		}
		source, target, done, err := m.checkMovable()
		if done || err != nil {
			return nil, err
		}
		if m.disk.IsBorrowed(m.from.id.GetVmid()) {
			return nil, m.moveBorrowed(ctx, source)
		}
		if r, err = m.writeRecord(ctx, source); err != nil {
			return nil, err
		}

		ran = true
		m.from.report(programs.Progress("moving", fmt.Sprintf("moving disk %s (%s, %s) of VM %d to VM %d", m.slot, m.disk.Volid,
			human.Size(m.disk.SizeBytes), m.from.id.GetVmid(), m.to.id.GetVmid()), timeLeft(ctx)))
		return new(args.MoveDisk(m.from.id.GetVmid(), m.slot, source.Digest, m.to.id.GetVmid(), m.toSlot, target.Digest)), nil
	})
	interrupted := err != nil && ctx.Err() != nil
	if !ran || interrupted {
		return err
	}

	m.from.d.goneVolumes.Delete(r.Volid)
	if _, unfinished := m.finish(ctx, r); unfinished != nil {
		return errors.Join(err, unfinished)
	}
	return m.checkArrived(out, err)
}

// addToBootOrder puts a disk first in the VM's boot order if it is missing there.
func (s *session) addToBootOrder(ctx context.Context, slot string) error {
	_, err := s.attempt(ctx, func() (*args.Call, error) {
		c, err := s.ownConfig()
		if err != nil {
			return nil, err
		}
		return vmconfig.AddToBootOrder(slot)(s.id.GetVmid(), c), nil
	})
	return err
}

// checkMovable reads both VMs and checks that the disk may be moved. done is true if it was already moved.
func (m *move) checkMovable() (source, target *parse.Config, done bool, err error) {
	from := m.from.id.GetVmid()
	to := m.to.id.GetVmid()
	if target, err = m.to.ownConfig(); err != nil {
		return nil, nil, false, err
	}
	m.toSlot = vmconfig.TargetSlot(m.slot, target)
	there, taken := target.Drive(m.toSlot)

	source, err = m.from.ownConfig()
	gone := errors.Is(err, errdefs.ErrNotFound)
	if err != nil && !gone {
		return nil, nil, false, err
	}
	var has bool
	if !gone {
		m.disk, has = source.Drive(m.slot)
	}

	arrived := taken && (there.IsDisk() || there.IsBorrowed(to))
	switch {
	case !has && (arrived || parse.IsUnusedSlot(m.slot)):
		return nil, nil, true, nil
	case !has && gone:
		return nil, nil, false, err
	case !has:
		return nil, nil, false, errdefs.Errorf(errdefs.ErrNotFound, "neither VM %d nor VM %d has a disk %s (qm config %d; pvesm list STORAGE --vmid %d)", from, to, m.slot, from, to)
	}

	refuse := func(format string, a ...any) (*parse.Config, *parse.Config, bool, error) {
		return nil, nil, false, errdefs.Errorf(errdefs.ErrRefused, "cannot move disk %s of VM %d to VM %d: %s", m.slot, from, to, fmt.Sprintf(format, a...))
	}
	for _, s := range []*session{m.from, m.to} {
		if _, err := s.readChangeableConfig(); err != nil {
			return nil, nil, false, err
		}
		switch pid, _, err := s.d.qemu.AnyPID(s.id.GetVmid()); {
		case err != nil:
			return nil, nil, false, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d: %w", s.id.GetVmid(), err)
		case pid != 0:
			return refuse("VM %d runs (process %d); stop it first", s.id.GetVmid(), pid)
		}
	}

	_, comes := target.Pending.Keys[m.slot]
	isCopied := there.Volid == m.disk.Volid && m.disk.IsBorrowed(from) // by a move that was interrupted
	switch {
	case taken && !isCopied:
		return refuse("both VMs have a disk in that slot (%s and %s)", m.disk.Volid, there.Volid)
	case comes:
		return refuse("a pending change of VM %d adds a disk in that slot (qm pending %d)", to, to)
	}
	switch why, err := m.from.d.whyUnmovable(from, source, m.disk); {
	case err != nil:
		return nil, nil, false, err
	case why != "":
		return refuse("%s", why)
	}
	return source, target, false, nil
}

// checkArrived checks both configurations after a move: the disk must be gone from one VM and be in
// the other, on the same storage and with the same size.
func (m *move) checkArrived(out programs.Output, failed error) error {
	from := m.from.id.GetVmid()
	to := m.to.id.GetVmid()
	source, err := m.from.ownConfig()
	if err != nil {
		return err
	}
	target, err := m.to.ownConfig()
	if err != nil {
		return err
	}

	there, taken := target.Drive(m.toSlot)
	left := !slices.Contains(source.Volumes(), m.disk.Volid)
	arrived := taken && parse.Owner(there.Volid) == to
	sameDisk := parse.Storage(there.Volid) == parse.Storage(m.disk.Volid) && there.SizeBytes == m.disk.SizeBytes
	switch {
	case left && arrived && sameDisk:
		return nil
	case !left && failed != nil:
		return failed
	}

	var why []string
	if failed != nil {
		why = append(why, failed.Error())
	} else if said := out.Reason(); said != "" {
		why = append(why, said)
	}
	switch {
	case !left:
		why = append(why, fmt.Sprintf("VM %d still has %s", from, m.disk.Volid))
	case !taken:
		why = append(why, fmt.Sprintf("neither VM has the disk now; to look for its volume: pvesm list %s", parse.Storage(m.disk.Volid)))
	default:
		why = append(why, fmt.Sprintf("VM %d has %s of %s there instead of %s", to, there.Volid, human.Size(there.SizeBytes), human.Size(m.disk.SizeBytes)))
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "disk %s of VM %d may not have been moved to VM %d: %s", m.slot, from, to, strings.Join(why, "; "))
}
