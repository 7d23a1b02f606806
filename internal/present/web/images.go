package web

import (
	"fmt"
	"net/http"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// imageView is one image of the Spec, and the hosts that have it.
type imageView struct {
	Name, Format, Size, Digest string
	Verified                   state
	Copies                     []imageCopy
}

type imageCopy struct {
	Host, Storage, Note string
	State               state
	Percent             int // of a download; 0 for a whole file
}

func (s *site) buildImagesView(_ *http.Request, fleet *report) (any, error) {
	return imagesView{fleet.specName(), newImageViews(fleet.GetImages())}, nil
}

type imagesView struct {
	Spec   string // empty unless there are several
	Images []*imageView
}

func newImageViews(files []*controllerv1.ImageStatus) []*imageView {
	var all []*imageView
	byFile := map[string]*imageView{}
	for _, f := range files {
		key := f.GetName() + "/" + f.GetSha256()
		v := byFile[key]
		if v == nil {
			v = newImageView(f)
			byFile[key] = v
			all = append(all, v)
		}
		v.Copies = append(v.Copies, newImageCopy(f))
	}
	return all
}

func newImageView(f *controllerv1.ImageStatus) *imageView {
	v := &imageView{Name: f.GetName(), Format: f.GetFormat(), Digest: f.GetSha256(), Verified: state{"not verified", info}}
	if f.GetBytes() > 0 {
		v.Size = human.Size(f.GetBytes())
	}
	switch f.GetVerification() {
	case homelabv1.Verification_VERIFICATION_SPEC, homelabv1.Verification_VERIFICATION_LIST:
		v.Verified = state{"verified", good}
	}
	return v
}

func newImageCopy(f *controllerv1.ImageStatus) imageCopy {
	c := imageCopy{Host: f.GetHost(), Storage: f.GetStorage(), State: state{"complete", good}}
	if f.GetBytes() > 0 && f.GetDoneBytes() < f.GetBytes() {
		c.State = state{"partial", info}
		c.Percent = int(100 * f.GetDoneBytes() / f.GetBytes())
		c.Note = formatUsage(f.GetDoneBytes(), f.GetBytes())
		if f.GetActive() {
			c.State = state{"fetching", busy}
		}
	}

	if f.GetTemplate() != 0 {
		c.Note = fmt.Sprint("template ", f.GetTemplate())
	}
	if !f.GetCurrent() {
		c.State = state{"older version", idle}
	}
	return c
}
