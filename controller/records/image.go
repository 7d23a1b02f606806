package records

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// Image pins an image's name to the content that was first fetched for it.
type Image struct {
	// Name is the image's name in the Spec. Source is the hash of its entry at that time (SourceOf).
	Name   string `json:"name"`
	Source string `json:"source"`
	// Build is that of the template that it was copied from. It is empty for a download.
	Build string `json:"build,omitempty"`
	// SHA256 and SHA512 are its digests in hex; SHA512 may be empty.
	SHA256 string `json:"sha256"`
	SHA512 string `json:"sha512,omitempty"`
	// Bytes is the published file's size, VirtualBytes the size of the disk in it, and UnpackedBytes the size
	// after decompression. 0 means unknown.
	Bytes         int64 `json:"bytes,omitempty"`
	VirtualBytes  int64 `json:"virtualBytes,omitempty"`
	UnpackedBytes int64 `json:"unpackedBytes,omitempty"`
	// Verification is what the digest was compared with, and At when.
	Verification homelabv1.Verification `json:"verification"`
	At           time.Time              `json:"at"`
}

// SourceOf hashes an image's type, URLs and digests, without user and password. An image with another source
// is a different image, even under the same name.
func SourceOf(i *spec.Image) string {
	sum := sha256.Sum256([]byte(strings.Join([]string{string(i.Type), withoutUser(URLOf(i, "")), withoutUser(i.Checksums), i.SHA256, i.SHA512}, "\n")))
	return hex.EncodeToString(sum[:16])
}

// URLOf returns an image's URL. For a copy of a template, that only labels the file, so that it still tells its build
// after the records are lost.
func URLOf(i *spec.Image, build string) string {
	if i.Template == 0 {
		return i.URL
	}
	return fmt.Sprintf("template:%d/%s", i.Template, build)
}

// BuildIn returns the build of an image's template that a file's URL names, or "".
func BuildIn(i *spec.Image, url string) string {
	if build, ok := strings.CutPrefix(url, URLOf(i, "")); ok && i.Template != 0 {
		return build
	}
	return ""
}

// RedactURL returns an image's URL for records and messages. It omits user, password, fragment and the query,
// which may hold a signature.
func RedactURL(url string) string {
	url, _, _ = strings.Cut(url, "#")
	url, _, _ = strings.Cut(url, "?")
	return withoutUser(url)
}

// withoutUser removes user and password from a URL.
func withoutUser(url string) string {
	scheme, rest, ok := strings.Cut(url, "://")
	if !ok {
		return url
	}
	authority, path, slash := strings.Cut(rest, "/")
	if _, host, ok := strings.CutLast(authority, "@"); ok {
		authority = host
	}
	if slash {
		path = "/" + path
	}
	return scheme + "://" + authority + path
}
