package fleet

import (
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// recoverImages restores missing image records from the files on the hosts, if all files from the image's URLs are
// identical. It also completes records that lack the sizes.
func (f *Fleet) recoverImages(sp *spec.Spec, w *State) {
	for _, name := range sp.ImageNames() {
		i := sp.Images[name]
		present := assess.Desired{Images: w.Images}.CurrentImage(i)
		if present.SHA256 != "" && present.Bytes > 0 {
			continue
		}
		found := onlyFileOf(sp, w.Hosts, i, present)
		if found == nil {
			continue
		}

		if w.Images == nil {
			w.Images = make(map[string]records.Image)
		}
		w.Images[name] = ImageRecord(i, found, f.Now())
		w.CorrectedImages = append(w.CorrectedImages, name)
	}
}

// onlyFileOf returns the file of an image that the hosts have. It returns nil if they have none, or different ones.
func onlyFileOf(sp *spec.Spec, hosts map[string]HostState, i *spec.Image, present records.Image) (found *homelabv1.ImageCopy) {
	for _, host := range sp.HostNames() {
		for _, file := range hosts[host].Observation.GetImages() {
			switch {
			case !isFileOf(file, i, present):
			case i.Host != "" && i.Host != host: // another host may have its own template with that VMID
			case found != nil && found.GetSha256() != file.GetSha256():
				return nil
			default:
				found = file
			}
		}
	}
	return found
}

// isFileOf reports whether a file belongs to an image: by its digest, or by its URL if the digest is unknown.
func isFileOf(file *homelabv1.ImageCopy, i *spec.Image, present records.Image) bool {
	switch {
	case file.GetName() != i.Name:
		return false
	case present.SHA256 != "":
		return file.GetSha256() == present.SHA256
	case i.SHA512 != "":
		return file.GetSha512() == i.SHA512
	case i.Template != 0:
		return records.BuildIn(i, file.GetUrl()) != ""
	case i.Checksums != "" && !file.GetVerified():
		return false
	}

	return slices.ContainsFunc(append([]string{i.URL}, i.Mirrors...), func(url string) bool {
		// A file's recorded URL lacks the query, which may be what selects the file.
		return file.GetUrl() == records.RedactURL(url) && !strings.Contains(url, "?")
	})
}

// ImageRecord returns the record for a file that a host has.
func ImageRecord(i *spec.Image, file *homelabv1.ImageCopy, now time.Time) records.Image {
	return records.Image{
		Name: i.Name, Source: records.SourceOf(i), SHA256: file.GetSha256(), SHA512: file.GetSha512(), Bytes: file.GetBytes(),
		VirtualBytes: file.GetVirtualBytes(), UnpackedBytes: file.GetUnpackedBytes(), Verification: file.GetVerification(), At: now.UTC(),
		Build: records.BuildIn(i, file.GetUrl()),
	}
}

// ImageSource returns the URLs of an image, with the digest that the file must have.
func ImageSource(i *spec.Image, digest records.Image) *homelabv1.ImageSource {
	src := &homelabv1.ImageSource{
		Name: i.Name, Url: records.URLOf(i, digest.Build), Mirrors: i.Mirrors, ChecksumsUrl: i.Checksums, Type: homelabv1.ImageType_IMAGE_TYPE_DISK,
		Sha256: digest.SHA256, Sha512: digest.SHA512, Verification: digest.Verification, Bytes: digest.Bytes,
	}
	if src.GetSha512() == "" {
		src.Sha512 = i.SHA512
	}
	if src.GetSha256() != "" || src.GetSha512() != "" {
		src.ChecksumsUrl = "" // the list is not needed once the digest is known
	}
	if i.Type == spec.ImageISO {
		src.Type = homelabv1.ImageType_IMAGE_TYPE_ISO
	}
	return src
}
