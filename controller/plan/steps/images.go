package steps

import (
	"fmt"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/loss"
	"github.com/homeiac/homelab/internal/spec"
)

func fetchImage(c *chain) {
	i := c.Image
	s := c.add(&homelabv1.Step{
		Id: i.FetchID(c.Host.Name), Action: homelabv1.Action_ACTION_FETCH, Host: c.Host.Name, Reason: c.Reason,
		Image: i.Entry.Name, ImageSha256: i.SHA256, ImageType: homelabv1.ImageType_IMAGE_TYPE_DISK, Missing: i.Missing, Newest: i.Newest,
		TemplateDisk: i.Disk,
	})
	if i.Entry.Type == spec.ImageISO {
		s.ImageType = homelabv1.ImageType_IMAGE_TYPE_ISO
	}
}

func createTemplate(c *chain) {
	i := c.Image
	c.add(&homelabv1.Step{
		Id: i.TemplateID(c.Host.Name), Action: homelabv1.Action_ACTION_TEMPLATE, Host: c.Host.Name, Reason: c.Reason,
		Image: i.Entry.Name, ImageSha256: i.SHA256, Vmid: i.VMID, Uuid: i.UUID,
	})
}

// pruneImage removes an image file, an incomplete download or a template.
func pruneImage(c *chain) {
	p := c.Pruning
	s := &homelabv1.Step{
		Id: fmt.Sprintf("prune/%s/%s@%s", c.Host.Name, p.Name, assess.ShortDigest(p.SHA256)), Action: homelabv1.Action_ACTION_PRUNE, Host: c.Host.Name, Reason: c.Reason,
		Image: p.Name, ImageSha256: p.SHA256, Storage: p.Storage, ImageType: p.Type, Destroys: true,
	}

	switch t := p.Template; {
	case t != nil:
		s.Id = fmt.Sprintf("prune/%s/%s/%d", c.Host.Name, t.Guest, t.VM.GetVmid())
		s.Vmid = t.VM.GetVmid()
		s.Uuid = t.VM.GetUuid()
		s.Generation = t.Owner.Generation
		s.Loss = loss.Of(t.VM)
	case p.Partial:
		s.Id += "@" + p.Storage + ".part"
	case p.SecondCopy:
		s.Id += "@" + p.Storage
	}
	c.add(s)
}
