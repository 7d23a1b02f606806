package image

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

// Digests are a file's digests in lower-case hex. An empty string means unknown.
type Digests struct {
	SHA256, SHA512 string
}

// Known reports whether at least one digest is set.
func (d Digests) Known() bool { return d.SHA256 != "" || d.SHA512 != "" }

// String formats one of the digests for a message.
func (d Digests) String() string {
	if d.SHA256 == "" {
		return "SHA-512 " + d.SHA512
	}
	return "SHA-256 " + d.SHA256
}

// identifies reports whether got has the SHA-256 of d, or its SHA-512 if d has no SHA-256.
func (d Digests) identifies(got Digests) bool {
	if d.SHA256 != "" {
		return got.SHA256 == d.SHA256
	}
	return got.SHA512 == d.SHA512
}

// describeMismatch describes how got differs from d, or returns "" if it matches.
func (d Digests) describeMismatch(got Digests) string {
	switch {
	case d.SHA256 != "" && d.SHA256 != got.SHA256:
		return fmt.Sprintf("its SHA-256 is %s and should be %s", got.SHA256, d.SHA256)
	case d.SHA512 != "" && d.SHA512 != got.SHA512:
		return fmt.Sprintf("its SHA-512 is %s and should be %s", got.SHA512, d.SHA512)
	}
	return ""
}

// digestsOf returns the digests that src specifies.
func digestsOf(src *homelabv1.ImageSource) (Digests, error) {
	d := Digests{SHA256: strings.ToLower(src.GetSha256()), SHA512: strings.ToLower(src.GetSha512())}
	return d, d.check()
}

func (d Digests) check() error {
	if !isHexOrEmpty(d.SHA256, 64) || !isHexOrEmpty(d.SHA512, 128) {
		return errdefs.Errorf(errdefs.ErrInvalid, "a digest is not a SHA-256 or SHA-512 in hex")
	}
	return nil
}

// isHexOrEmpty reports whether s is empty or has exactly that many lower-case hex digits.
func isHexOrEmpty(s string, digits int) bool {
	onlyHex := strings.Trim(s, "0123456789abcdef") == ""
	return s == "" || (len(s) == digits && onlyHex)
}

// maxChecksumListBytes is the maximum size of a checksum list, in bytes.
const maxChecksumListBytes = 1 << 20

// ResolveDigests looks up the image's digests in the source's checksum list, and returns none if the
// source has no list. It looks the file up by the path of the primary URL, even if a mirror
// delivers it.
func (s *Store) ResolveDigests(ctx context.Context, src *homelabv1.ImageSource) (Digests, error) {
	if src.GetChecksumsUrl() == "" {
		return Digests{}, nil
	}
	u, err := url.Parse(src.GetUrl())
	if err != nil {
		return Digests{}, errdefs.Errorf(errdefs.ErrInvalid, "image %s: its URL is invalid", src.GetName())
	}

	body, _, err := s.Open(ctx, src.GetChecksumsUrl())
	if err != nil {
		return Digests{}, remediation.Errorf("checksums of image %s: %w%s", src.GetName(), err, downloadAdvice(src, src.GetChecksumsUrl(), errdefs.KindOf(err)))
	}
	defer body.Close()

	listed, err := digestsFromList(io.LimitReader(body, maxChecksumListBytes), u.Path)
	if err != nil {
		return Digests{}, fmt.Errorf("checksums of image %s (%s): %w", src.GetName(), MaskURL(src.GetChecksumsUrl()), err)
	}
	return listed, nil
}
