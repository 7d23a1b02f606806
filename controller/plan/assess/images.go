package assess

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// From its first fetch on, an image's name stands for one digest in the whole fleet. A recreated guest gets
// the image that it had, if any host still has that. All other guests get the name's current digest. If that build
// is on no host any more, an image with a list of checksums moves on to the build in that list. An image from a
// template moves on as soon as the template is seen to be rebuilt.

// Images answers which images and templates the hosts have, and which ones the guests need. Its maps are indexes:
// searching all hosts for each guest would take quadratic time.
type Images struct {
	st      *State
	current map[string]*ImageChoice         // by name
	gone    map[string]*ImageChoice         // by name: what replaces a current build that no host has
	copies  map[string]*homelabv1.ImageCopy // by digest: the first complete copy on a host that answers
	guests  map[[2]string]int               // the number of guests in the Spec, by host and image
	origins map[string]Origin               // by name
}

func imagesOf(st *State) *Images {
	im := &Images{st: st, current: map[string]*ImageChoice{}, gone: map[string]*ImageChoice{}, copies: map[string]*homelabv1.ImageCopy{}, guests: map[[2]string]int{}}
	im.origins = map[string]Origin{}
	for _, i := range st.Spec.Images {
		if i.Template != 0 {
			im.origins[i.Name] = findOrigin(st, i)
		}
		im.current[i.Name] = currentBuild(i, st.Desired.CurrentImage(i), im.origins[i.Name].VM.GetTemplateDisk())
	}

	for _, h := range st.Fleet.SortedHosts {
		for _, c := range h.Obs.GetImages() {
			if sum := c.GetSha256(); sum != "" && im.copies[sum] == nil {
				im.copies[sum] = c
			}
		}
	}
	for _, g := range st.Spec.Guests {
		im.guests[[2]string{g.Host, g.Image}]++
	}

	for name, c := range im.current {
		followsList := c.Entry.Checksums != "" && c.Entry.SHA256 == "" && c.Entry.SHA512 == ""
		if followsList && c.SHA256 != "" && im.isOnNoHost(c) {
			// The sizes of the last build are the best estimate for the next.
			im.gone[name] = &ImageChoice{Entry: c.Entry, Replaces: c.SHA256, Bytes: c.Bytes, VirtualBytes: c.VirtualBytes, UnpackedBytes: c.UnpackedBytes}
		}
	}
	return im
}

// currentBuild returns the build that an image's name refers to. disk is the disk of the image's template, or nil. A checksum
// in the Spec pins the name to one build.
func currentBuild(i *spec.Image, present records.Image, disk *homelabv1.TemplateDisk) *ImageChoice {
	explicit := i.SHA256 != "" || i.SHA512 != ""
	if disk == nil || explicit || present.Build == disk.GetBuild() {
		return &ImageChoice{Entry: i, Image: present}
	}
	return &ImageChoice{Entry: i, VirtualBytes: disk.GetSizeBytes(), Rebuilt: present.Build != ""}
}

// Rebuilt reports whether an image's template has been rebuilt since it was last copied.
func (im *Images) Rebuilt(i *spec.Image) bool { return im.current[i.Name].Rebuilt }

// isOnNoHost reports whether it is certain that no host has a build, as a file or as a template.
func (im *Images) isOnNoHost(c *ImageChoice) bool {
	template := mark.TemplateName(c.SHA256)
	if im.copyOf(c.SHA256) != nil || len(im.st.Fleet.Ours[template]) > 0 || len(im.st.Work.Intents[template]) > 0 {
		return false
	}
	return !slices.ContainsFunc(im.st.Fleet.SortedHosts, func(h *inventory.Host) bool {
		storage := h.Storages[ImageStorage(h.Want, c.Entry)]
		inactive := storage != nil && !fact.IsYes(storage.GetActive())
		unseen := !fact.IsYes(h.Obs.GetStoragesKnown()) || inactive
		return unseen && h.Want.Enabled && !h.Removed
	})
}

// ForNew returns the build that a new guest or host gets of an image, or nil if the Spec has no such image.
func (im *Images) ForNew(name string) *ImageChoice { return cmp.Or(im.gone[name], im.current[name]) }

// CurrentImage returns the current version of an image in the Spec. Its SHA256 is empty until the first fetch,
// unless the Spec sets it.
func (d Desired) CurrentImage(i *spec.Image) records.Image {
	known, ok := d.Images[i.Name]
	switch {
	case i.SHA256 != "" && known.SHA256 != i.SHA256:
		return records.Image{SHA256: i.SHA256, Verification: homelabv1.Verification_VERIFICATION_SPEC}
	case i.SHA256 != "":
		known.Verification = homelabv1.Verification_VERIFICATION_SPEC
		return known
	case i.SHA512 != "" && (!ok || known.SHA512 != i.SHA512):
		return records.Image{SHA512: i.SHA512, Verification: homelabv1.Verification_VERIFICATION_SPEC}
	case ok && known.Source == records.SourceOf(i):
		return known
	}
	return records.Image{SHA512: i.SHA512}
}

// Current is like Desired.CurrentImage, but has no digest while a rebuilt template is still to be copied.
func (im *Images) Current(i *spec.Image) records.Image { return im.current[i.Name].Image }

// ImageChoice is the image that a guest is to be created from.
type ImageChoice struct {
	Entry         *spec.Image
	records.Image        // SHA256 is empty while it is unknown
	Old           bool   // this is not the name's current digest
	Replaces      string // the name's current digest if no host has that build, so that the list of checksums is read again
	Rebuilt       bool   // its template was rebuilt since the last copy
	Why           string // why the guest does not get the image that it had; empty if it does
}

// FetchID returns the id under which an agent reports the fetch of this image.
func (c *ImageChoice) FetchID(host string) string { return c.workID("fetch", host) }

// TemplateID returns the id under which an agent reports the build of this image's template.
func (c *ImageChoice) TemplateID(host string) string { return c.workID("template", host) }

// workID adds the digest for an old image, because one host may need both the old and the current one.
func (c *ImageChoice) workID(verb, host string) string {
	id := verb + "/" + host + "/" + c.Entry.Name
	if c.Old {
		id += "@" + ShortDigest(c.SHA256)
	}
	return id
}

// For returns the image of a guest's system disk, or of its CD. It returns nil if the Spec names none. Guests
// may share the result.
func (im *Images) For(g *Guest, cdrom bool) *ImageChoice {
	name := g.Want.Image
	was := g.Record.ImageSHA256
	wasName := g.Record.Image
	if cdrom {
		name = g.Want.CDROM
		was = g.Record.CDROMSHA256
		wasName = g.Record.CDROM
	}

	now := im.ForNew(name)
	if now == nil {
		return nil
	}

	image := now.Entry
	switch {
	case was == "", was == im.Current(image).SHA256, wasName != "" && wasName != name, !cdrom && im.st.Desired.Operation.Is(OpRecreateOutdated):
		return now
	case im.copyOf(was) != nil:
		c := im.copyOf(was)
		return &ImageChoice{Entry: image, Old: true, Image: records.Image{
			SHA256: was, SHA512: c.GetSha512(), Bytes: c.GetBytes(), VirtualBytes: c.GetVirtualBytes(), UnpackedBytes: c.GetUnpackedBytes(),
			Verification: c.GetVerification(),
		}}
	case !cdrom && im.Template(g, was) != nil:
		return &ImageChoice{Entry: image, Old: true, Image: records.Image{SHA256: was}}
	}

	why := fmt.Sprintf("the guest's original image (%s, sha256 %s…) is not on any reachable host, and the source now has a different file", name, ShortDigest(was))
	return &ImageChoice{Entry: image, Image: now.Image, Replaces: now.Replaces, Why: why}
}

// copyOf returns a complete copy of an image on any host that answers, or nil.
func (im *Images) copyOf(sha256 string) *homelabv1.ImageCopy { return im.copies[sha256] }

// Outdated reports whether the guest's VM was created from another digest than its image's current one, or before
// the image's template was rebuilt. It is false if that is unknown.
func (im *Images) Outdated(g *Guest) bool {
	image := im.st.Spec.Images[g.Want.Image]
	if image == nil || g.VM == nil || g.Record.UUID != g.VM.GetUuid() || g.Record.ImageSHA256 == "" {
		return false
	}
	now := im.Current(image).SHA256
	return im.Rebuilt(image) || (now != "" && now != g.Record.ImageSHA256)
}

// HasImage reports whether a host has a complete copy of the image, of the right type and on the right storage.
func HasImage(h *inventory.Host, c *ImageChoice) bool {
	storage := ImageStorage(h.Want, c.Entry)
	iso := c.Entry.Type == spec.ImageISO
	return c.SHA256 != "" && slices.ContainsFunc(h.Obs.GetImages(), func(file *homelabv1.ImageCopy) bool {
		return file.GetSha256() == c.SHA256 && file.GetStorage() == storage && (file.GetType() == homelabv1.ImageType_IMAGE_TYPE_ISO) == iso
	})
}

// ImageStorage returns the storage on which a host keeps an image.
func ImageStorage(h *spec.Host, i *spec.Image) string {
	storage, _ := h.Storage(StorageKindOf(i))
	return storage
}

// StorageKindOf returns the key below hosts.NAME.storage that names an image's storage.
func StorageKindOf(i *spec.Image) string {
	if i.Type == spec.ImageISO {
		return KindISO
	}
	return KindImages
}
