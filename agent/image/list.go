package image

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Digests is what is known of a file's content; empty strings say nothing. They
// are in lower-case hex.
type Digests struct {
	SHA256, SHA512 string
}

// Known is whether there is one.
func (d Digests) Known() bool { return d.SHA256 != "" || d.SHA512 != "" }

// String is the digest as people read it.
func (d Digests) String() string {
	if d.SHA256 == "" {
		return "SHA-512 " + d.SHA512
	}
	return "SHA-256 " + d.SHA256
}

// differs says how what was got is not this, empty when it is.
func (d Digests) differs(got Digests) string {
	switch {
	case d.SHA256 != "" && d.SHA256 != got.SHA256:
		return fmt.Sprintf("its SHA-256 is %s and should be %s", got.SHA256, d.SHA256)
	case d.SHA512 != "" && d.SHA512 != got.SHA512:
		return fmt.Sprintf("its SHA-512 is %s and should be %s", got.SHA512, d.SHA512)
	}
	return ""
}

// digestsOf are those that a source gives.
func digestsOf(src *homelabv1.ImageSource) (Digests, error) {
	d := Digests{SHA256: strings.ToLower(src.GetSha256()), SHA512: strings.ToLower(src.GetSha512())}
	return d, d.check()
}

func (d Digests) check() error {
	if !hexOf(d.SHA256, 64) || !hexOf(d.SHA512, 128) {
		return errdefs.Errorf(errdefs.ErrInvalid, "a digest is not a SHA-256 or SHA-512 in hex")
	}
	return nil
}

// hexOf says whether s is empty or that many hex digits in lower case.
func hexOf(s string, digits int) bool {
	return s == "" || len(s) == digits && strings.Trim(s, "0123456789abcdef") == ""
}

// maxList bounds a checksum list, in bytes.
const maxList = 1 << 20

// Resolve reads the list of checksums of a source and returns the digest that it gives
// the file, or none if the source has no list. The file's path is that in the source's
// own address, for its mirrors too.
func (s *Store) Resolve(ctx context.Context, src *homelabv1.ImageSource) (Digests, error) {
	if src.GetChecksumsUrl() == "" {
		return Digests{}, nil
	}
	u, err := url.Parse(src.GetUrl())
	if err != nil {
		return Digests{}, errdefs.Errorf(errdefs.ErrInvalid, "image %s: its URL is invalid", src.GetName())
	}
	body, _, err := s.Open(ctx, src.GetChecksumsUrl())
	if err != nil {
		return Digests{}, fmt.Errorf("checksums of image %s: %w", src.GetName(), err)
	}
	defer body.Close()
	listed, err := fromList(io.LimitReader(body, maxList), u.Path)
	if err != nil {
		return Digests{}, fmt.Errorf("checksums of image %s (%s): %w", src.GetName(), Masked(src.GetChecksumsUrl()), err)
	}
	return listed, nil
}
