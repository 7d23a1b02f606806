package proxmox

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/programs"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/stall"
)

// blankBytes is how much of each end of a disk must be zero before the agent formats it.
const blankBytes = 1 << 20

// runAndBlank runs a call, and zeroes both ends of the empty disks that it has allocated on thick LVM. Those hold the
// bytes of earlier volumes, which a guest cannot tell from data. Only this call knows that they are new: after an
// interruption they stay as they are, and their mount asks a person.
func (s *session) runAndBlank(ctx context.Context, call args.Call) (programs.Output, error) {
	slots := call.EmptyDisks()
	if len(slots) == 0 {
		return s.d.programs.Run(ctx, call, nil, s.report)
	}

	var before []string
	switch c, err := s.d.host.Config(s.id.GetVmid()); {
	case err == nil:
		before = c.Volumes()
	case !errors.Is(err, errdefs.ErrNotFound):
		return programs.Output{}, err
	}

	out, err := s.d.programs.Run(ctx, call, nil, s.report)
	if err != nil {
		return out, err
	}

	for _, slot := range slots {
		if err := s.blankNewDisk(slot, before); err != nil {
			s.notef("the new disk %s may contain data from an earlier volume: %v", slot, err)
		}
	}
	return out, nil
}

func (s *session) blankNewDisk(slot string, before []string) error {
	c, err := s.ownConfig()
	if err != nil {
		return err
	}

	d, _ := c.AtNextStart().Drive(slot)
	isNew := parse.Owner(d.Volid) == s.id.GetVmid() && !slices.Contains(before, d.Volid)
	if !isNew || strings.HasSuffix(d.Volid, ".qcow2") { // qcow2 has a header there, and reads as zeros
		return nil
	}
	st, err := s.d.storage(parse.Storage(d.Volid))
	if err != nil || st.Type != "lvm" {
		return err
	}

	device := s.d.host.Path("dev", st.VG, parse.VolumeName(d.Volid))
	return stall.Do(device, stall.LongTimeout, func() error { return zeroEnds(device) })
}

func zeroEnds(device string) error {
	f, err := os.OpenFile(device, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}

	for _, at := range []int64{0, size - blankBytes} {
		if _, err := f.WriteAt(make([]byte, blankBytes), at); err != nil {
			return err
		}
	}
	return f.Sync()
}
