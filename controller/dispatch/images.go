package dispatch

import (
	"cmp"
	"maps"
	"slices"
	"uuid"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// images knows which files and templates the image names resolve to in this run, and adds them to requests.
type images struct {
	run       *run
	resolved  lockedMap[records.Image]       // by image name
	fetched   lockedMap[string]              // the digests of the files that this run fetched, by host/imageKey
	templates lockedMap[*homelabv1.Identity] // the templates that this run creates, by step
}

func newImages(r *run) *images {
	return &images{run: r, resolved: lockedMap[records.Image]{m: maps.Clone(r.state.Images)}}
}

// digestOf returns the digest of a step's image: from the plan, else from a fetch of this run.
func (im *images) digestOf(s *homelabv1.Step) string {
	return cmp.Or(s.GetImageSha256(), im.fetched.get(s.GetHost()+"/"+s.GetImage()))
}

// cdromDigest returns the digest of the ISO file for a guest's drive. The guest keeps its earlier file while the
// host has that file. Otherwise it gets the file that the name resolves to now.
func (im *images) cdromDigest(host string, g *spec.Guest, rec records.Guest) string {
	image := im.run.sp.Images[g.CDROM]
	if image == nil {
		return ""
	}
	if rec.CDROMSHA256 != "" && rec.CDROM == g.CDROM {
		old := g.CDROM + "@" + rec.CDROMSHA256[:min(12, len(rec.CDROMSHA256))]
		if im.fetched.get(host+"/"+old) != "" || hasFile(im.run.state.Hosts[host], rec.CDROMSHA256) {
			return rec.CDROMSHA256
		}
	}
	if digest := im.fetched.get(host + "/" + g.CDROM); digest != "" {
		return digest
	}
	return assess.Desired{Images: im.resolved.clone()}.CurrentImage(image).SHA256
}

func hasFile(host fleet.HostState, sha256 string) bool {
	return slices.ContainsFunc(host.Observation.GetImages(), func(c *homelabv1.ImageCopy) bool { return c.GetSha256() == sha256 })
}

// fillTemplate adds the identity of a new template, its image, and the size of its disk.
func (im *images) fillTemplate(s *homelabv1.Step, image *spec.Image, host *spec.Host, req *agentv1.RunRequest) error {
	digest := im.digestOf(s)
	if digest == "" {
		return errdefs.Errorf(errdefs.ErrUnavailable, "the checksum of image %s was not determined in this run", image.Name)
	}

	id := im.templates.get(s.GetId())
	if id == nil {
		rec := records.Guest{Name: mark.TemplateName(digest), VMID: s.GetVmid(), UUID: s.GetUuid(), Generation: 1}
		if rec.UUID == "" {
			rec.UUID = uuid.NewV4().String()
		}
		id = im.run.fleet.Signer.Identity(rec)
		im.templates.set(s.GetId(), id)
	}

	req.Template = id
	req.Image = fleet.ImageSource(image, records.Image{SHA256: digest})
	req.DisksStorage, _ = host.Storage("disks")
	req.TemplateBytes = templateBytes(im.run.sp, image.Name)
	return nil
}

// templateBytes returns the largest disk that every guest of an image can be cloned from. It is in whole GiB, because
// storages round other sizes up.
func templateBytes(sp *spec.Spec, image string) (size int64) {
	for _, g := range sp.Guests {
		if g.Image == image && g.Clone != spec.CloneOff && (size == 0 || g.Disk < size) {
			size = g.Disk
		}
	}
	return size >> 30 << 30
}

// fillPrune adds the template or the file to remove.
func (im *images) fillPrune(s *homelabv1.Step, req *agentv1.RunRequest) error {
	if s.GetVmid() == 0 {
		req.Image = &homelabv1.ImageSource{Name: s.GetImage(), Sha256: s.GetImageSha256(), Type: s.GetImageType()}
		req.ImagesStorage = s.GetStorage()
		return nil
	}
	vm := fleet.VMOf(im.run.state.Hosts[s.GetHost()], records.Guest{VMID: s.GetVmid(), UUID: s.GetUuid()})
	m, err := mark.Parse(vm.GetMark())
	if vm == nil || err != nil {
		return errdefs.Errorf(errdefs.ErrRefused, "template %d was not seen on %s", s.GetVmid(), s.GetHost())
	}
	req.Template = im.run.fleet.Signer.Identity(records.Guest{Name: m.Guest, VMID: vm.GetVmid(), UUID: vm.GetUuid(), Generation: m.Generation})
	return nil
}

// fillGuest adds the image or template of a new guest's system disk, and the ISO file for its drive.
func (im *images) fillGuest(s *homelabv1.Step, rec records.Guest, want *homelabv1.GuestWant) error {
	sp := im.run.sp
	if image := sp.Images[s.GetImage()]; image != nil && rec.ImageSHA256 != "" {
		want.Image = fleet.ImageSource(image, records.Image{SHA256: rec.ImageSHA256})
	}
	if image := sp.Images[sp.Guests[s.GetGuest()].CDROM]; image != nil {
		want.Cdrom = fleet.ImageSource(image, records.Image{SHA256: rec.CDROMSHA256})
		want.IsoStorage, _ = sp.Hosts[s.GetHost()].Storage("iso")
	}

	want.Clone = s.GetClone()
	if s.GetTemplateVmid() == 0 {
		return nil
	}
	if s.GetTemplateUuid() != "" {
		template := records.Guest{Name: mark.TemplateName(rec.ImageSHA256), VMID: s.GetTemplateVmid(), UUID: s.GetTemplateUuid(), Generation: 1}
		want.Template = im.run.fleet.Signer.Identity(template)
		return nil
	}

	for _, id := range im.templates.clone() {
		if id.GetVmid() == s.GetTemplateVmid() {
			want.Template = id
			return nil
		}
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "template %d was not created in this run", s.GetTemplateVmid())
}

// fillNextGeneration adds the images of the plan's create step to an earlier step of a recreation. The agent then
// checks that it can create the guest before it destroys anything. These images may differ from those of the Spec.
func (im *images) fillNextGeneration(s *homelabv1.Step, rec records.Guest, want *homelabv1.GuestWant) error {
	i := slices.IndexFunc(im.run.steps, func(o *homelabv1.Step) bool {
		return isCreateStep(o) && o.GetGuest() == s.GetGuest() && o.GetHost() == s.GetHost()
	})
	g := im.run.sp.Guests[s.GetGuest()]
	if i < 0 || g == nil {
		return nil
	}
	create := im.run.steps[i]
	rec.ImageSHA256 = im.digestOf(create)
	rec.CDROMSHA256 = im.cdromDigest(s.GetHost(), g, rec)
	return im.fillGuest(create, rec, want)
}
