package vm

import (
	"context"
	"errors"
	"fmt"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// create creates the guest's VM. It checks all preconditions before it changes anything.
func (s *creation) create(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	want := req.GetWant()
	id := want.GetIdentity()
	o := s.observe()
	seen, err := s.driver.Observe(ctx, false)
	if err != nil {
		return nil, err
	}
	MarkHalfBuilt(s.intents, seen)
	there, err := checkCreate(o, seen, want)
	if err != nil {
		return nil, s.withLastFailure(id, err)
	}

	from, err := s.sourceOf(ctx, o, seen, want, there)
	if err != nil {
		return nil, err
	}
	defer from.release()
	snippets, err := host.UsableStorage(o, want.GetSnippetsStorage(), "snippets")
	if err != nil {
		return nil, err
	}
	snip, err := s.snippetOf(id, snippets)
	if err != nil {
		return nil, err
	}
	key, err := s.guests.Keys.MakeHostKey(id.GetFleet(), id.GetGuest(), id.GetGeneration())
	if err != nil {
		return nil, err
	}

	hw := withResolvers(o, want.GetHardware(), e)
	disks := diskslot.AllDisks(hw)
	intent, err := s.beginCreate(ctx, id, req.GetStep().GetId(), storagesOf(disks...), from.template)
	if err != nil {
		return nil, err
	}
	network, networkText := firstNetworkData(want, hw, snip)
	snip, err = s.writeUserData(want, snip, key, networkText, there, e)
	if err != nil {
		return nil, err
	}

	vm, err := step.ChangeVM(ctx, s.driver.Create, &driverv1.CreateRequest{
		Identity: id, Hardware: hw, ImagePath: from.path, UserData: snip.volume, MetaData: snip.metaDataFile().volume, NetworkData: network,
		User: want.GetUser(), FreeSlots: req.GetStep().GetSlots(), Deadline: step.Remaining(ctx),
		Template: from.template, Linked: want.GetClone() == homelabv1.CloneKind_CLONE_KIND_LINKED, Cdrom: from.cdrom,
	}, e)
	if err != nil {
		if errors.Is(err, errdefs.ErrRefused) && !there {
			// ErrRefused promises that nothing was changed, so undo our own preparations too.
			return nil, errors.Join(err, s.cancelCreate(ctx, intent, snip, e))
		}
		return nil, s.recordCreateFailure(ctx, id, err)
	}

	if err := guest.CheckIdentity(vm, id); err != nil {
		return nil, err
	}
	if err := s.intents.Close(id.GetVmid()); err != nil {
		return nil, err
	}

	r := step.Done(true, "created VM %d", id.GetVmid())
	if from.template != nil {
		r.Text = fmt.Sprintf("created VM %d from template %d", id.GetVmid(), from.template.GetVmid())
	}
	r.Learned.Macs = vm.GetMacs()
	r.Learned.Volumes = vm.GetVolumes()
	r.Learned.HostKeys = []string{key.Public}
	r.Learned.ImageSha256 = from.sha256
	r.Learned.CdromSha256 = from.cdromSHA256
	return r, nil
}

// source is the image or template, and the ISO file, from which a VM is created.
type source struct {
	path     string              // the file to import; empty for a clone
	template *homelabv1.Identity // the template to clone; nil for an import
	sha256   string              // the image's digest, in hex
	// cdrom is the volume id of the ISO file, and cdromSHA256 its digest. Both may be empty.
	cdrom, cdromSHA256 string
	release            func() // must be called after the VM is created
}

// sourceOf finds the VM's image or template, and its ISO file. They must already be on this host.
// It unpacks nothing if the VM already exists.
func (s *creation) sourceOf(
	ctx context.Context, o *homelabv1.Observation, seen *driverv1.ObserveResponse, want *homelabv1.GuestWant, there bool,
) (*source, error) {
	from := &source{release: func() {}}
	if iso := want.GetCdrom(); iso != nil {
		if _, err := host.UsableStorage(o, want.GetIsoStorage(), "iso"); err != nil {
			return nil, err
		}
		img, err := s.images.find(o, iso, want.GetIsoStorage())
		if err != nil {
			return nil, err
		}
		from.cdrom = isoVolume(want.GetIsoStorage(), img)
		from.cdromSHA256 = img.Record.SHA256
	}

	switch want.GetClone() {
	case homelabv1.CloneKind_CLONE_KIND_LINKED, homelabv1.CloneKind_CLONE_KIND_FULL:
		id := want.GetTemplate()
		if !isTemplate(id) || id.GetFleet() != s.fleet {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "guest %s cannot be cloned from VM %d, which is not a template of fleet %s", want.GetIdentity().GetGuest(), id.GetVmid(), s.fleet)
		}
		if templateOf(seen, id) == nil && !isOnOtherNode(o, seen, id) {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "template %d of image %s is not on this host; it must be created first", id.GetVmid(), want.GetImage().GetName())
		}
		from.template = id
		from.sha256 = want.GetImage().GetSha256()
		return from, nil
	}

	img, err := s.images.find(o, want.GetImage(), want.GetImagesStorage())
	if err != nil {
		return nil, err
	}
	from.sha256 = img.Record.SHA256
	from.path = img.Path
	if !there {
		from.path, from.release, err = s.images.prepareImport(ctx, o, img, want.GetImagesStorage())
	}
	return from, err
}
