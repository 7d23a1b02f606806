package fleet

import (
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// recoverImages finds out what names stand for that nobody remembers, from the
// files that the hosts hold: when all that came from an image's address are one.
// It gives those of which the sizes were not known too.
func (f *Fleet) recoverImages(sp *spec.Spec, w *State) {
	for _, name := range sp.ImageNames() {
		i := sp.Images[name]
		present := plan.Want{Images: w.Images}.Present(i)
		if present.SHA256 != "" && present.Bytes > 0 {
			continue
		}
		var found *homelabv1.ImageCopy
		ambiguous := false
		for _, host := range sp.HostNames() {
			for _, held := range w.Hosts[host].Observation.GetImages() {
				switch {
				case !isOf(held, i, present):
				case found != nil && found.GetSha256() != held.GetSha256():
					ambiguous = true
				default:
					found = held
				}
			}
		}
		if found == nil || ambiguous {
			continue
		}
		if w.Images == nil {
			w.Images = make(map[string]records.Image)
		}
		w.Images[name] = ImageRecord(i, found, f.Now())
		w.CorrectedImages = append(w.CorrectedImages, name)
	}
}

// isOf says whether a file is what an image's name stands for: by its digest, or
// when that is not known by the address that it came from.
func isOf(held *homelabv1.ImageCopy, i *spec.Image, present records.Image) bool {
	switch {
	case held.GetName() != i.Name:
		return false
	case present.SHA256 != "":
		return held.GetSha256() == present.SHA256
	case i.SHA512 != "":
		return held.GetSha512() == i.SHA512
	case i.Checksums != "" && !held.GetVerified():
		return false
	}
	return slices.ContainsFunc(append([]string{i.URL}, i.Mirrors...), func(url string) bool {
		// A file is not known by its query, and the query may be what says which file it is.
		return held.GetUrl() == records.Address(url) && !strings.Contains(url, "?")
	})
}

// ImageRecord is what is remembered of an image that a host holds.
func ImageRecord(i *spec.Image, held *homelabv1.ImageCopy, now time.Time) records.Image {
	return records.Image{
		Name: i.Name, Source: records.SourceOf(i), SHA256: held.GetSha256(), SHA512: held.GetSha512(), Bytes: held.GetBytes(),
		VirtualBytes: held.GetVirtualBytes(), UnpackedBytes: held.GetUnpackedBytes(), Verification: held.GetVerification(), At: now.UTC(),
	}
}

// ImageSource is where an image comes from, with the digest that it must have.
func ImageSource(i *spec.Image, digest records.Image) *homelabv1.ImageSource {
	src := &homelabv1.ImageSource{
		Name: i.Name, Url: i.URL, Mirrors: i.Mirrors, ChecksumsUrl: i.Checksums, Type: homelabv1.ImageType_IMAGE_TYPE_DISK,
		Sha256: digest.SHA256, Sha512: digest.SHA512, Verification: digest.Verification, Bytes: digest.Bytes,
	}
	if src.GetSha512() == "" {
		src.Sha512 = i.SHA512
	}
	if src.GetSha256() != "" || src.GetSha512() != "" {
		src.ChecksumsUrl = "" // it was read already
	}
	if i.Type == spec.ImageISO {
		src.Type = homelabv1.ImageType_IMAGE_TYPE_ISO
	}
	return src
}
