package image

import (
	"cmp"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
	"hash"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// Record is an image's metadata, stored in the image folder. It is written before the image file,
// so every file has a record. A record is ignored if its file is missing or has a different size.
type Record struct {
	Name string `json:"name"`
	URL  string `json:"url"` // without user, password and query
	// Query is a hash of the query that URL omits, or empty if there was none. The URLs of two
	// files may differ only in the query.
	Query  string `json:"query,omitempty"`
	SHA256 string `json:"sha256"`
	SHA512 string `json:"sha512,omitempty"` // set only if it was requested
	// Verified is true if the file was compared with a checksum. Verification is the checksum's
	// origin: spec, list or no. The records of earlier releases have only Verified.
	Verified     bool   `json:"verified"`
	Verification string `json:"verification,omitempty"`
	Type         string `json:"type,omitempty"` // "iso", or empty for a disk image
	Format       string `json:"format"`         // format of the uncompressed content
	Compression  string `json:"compression,omitempty"`
	Bytes        int64  `json:"bytes"`
	Virtual      int64  `json:"virtual,omitempty"`  // virtual size of the disk
	Unpacked     int64  `json:"unpacked,omitempty"` // uncompressed size of a compressed file
	// Proved is true once this host has unpacked the compressed file completely.
	Proved bool `json:"proved,omitempty"`
	// File is the file's name in the image folder, or in the storage's ISO folder for an ISO file.
	File    string    `json:"file"`
	Changed time.Time `json:"changed"` // the file's modification time when it was hashed
}

const (
	recordSuffix = ".json"
	typeISO      = "iso"
)

// Proof returns how the file's digest was verified.
func (r Record) Proof() homelabv1.Verification {
	switch {
	case r.Verification == "list":
		return homelabv1.Verification_VERIFICATION_LIST
	case r.Verification == "no", !r.Verified:
		return homelabv1.Verification_VERIFICATION_NO
	}
	return homelabv1.Verification_VERIFICATION_SPEC
}

func verificationText(v homelabv1.Verification) string {
	switch v {
	case homelabv1.Verification_VERIFICATION_SPEC:
		return "spec"
	case homelabv1.Verification_VERIFICATION_LIST:
		return "list"
	}
	return "no"
}

// setUnpackedSize records the size of the completely unpacked file.
func (r *Record) setUnpackedSize(size int64) {
	r.Unpacked = size
	r.Proved = true
	if r.Format == formatRaw {
		r.Virtual = size
	}
}

func (r Record) write(dir string) error {
	data, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return durable.Write(filepath.Join(dir, r.File+recordSuffix), data)
}

// ToProto converts the record to its proto message.
func (r Record) ToProto(storage string) *homelabv1.ImageCopy {
	c := &homelabv1.ImageCopy{
		Name: r.Name, Storage: storage, Sha256: r.SHA256, Sha512: r.SHA512, Bytes: r.Bytes, Verified: r.Verified, Url: r.URL,
		Format: r.Format, Compression: r.Compression, Verification: r.Proof(), Type: homelabv1.ImageType_IMAGE_TYPE_DISK,
		VirtualBytes: r.Virtual, UnpackedBytes: r.Unpacked,
	}
	if r.Query != "" {
		c.Url = "" // without its query, the URL does not identify the file
	}
	if r.Type == typeISO {
		c.Type = homelabv1.ImageType_IMAGE_TYPE_ISO
	}
	return c
}

// image returns the Image that the record describes.
func (r Record) image(in Folder) Image {
	dir := in.completeFilesFolder(r.Type == typeISO)
	img := Image{Path: filepath.Join(dir.Host, r.File), Record: r, local: filepath.Join(dir.Local, r.File), in: in}
	if r.Type == typeISO {
		img.Volume = in.Storage + ":iso/" + r.File
	}
	return img
}

// readRecords returns the valid records in a folder, sorted by name.
func readRecords(f Folder) []Record {
	entries, err := os.ReadDir(f.Local)
	if err != nil {
		return nil
	}

	var out []Record
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), recordSuffix) || strings.HasPrefix(e.Name(), ".") {
			continue
		}

		data, err := os.ReadFile(filepath.Join(f.Local, e.Name()))
		var r Record
		if err != nil || json.Unmarshal(data, &r) != nil || r.File != strings.TrimSuffix(e.Name(), recordSuffix) {
			continue
		}
		st, err := os.Stat(r.image(f).local)
		if err != nil || st.Size() != r.Bytes {
			continue
		}
		out = append(out, r)
	}

	slices.SortFunc(out, func(a, b Record) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.File, b.File)) })
	return out
}

// List lists the images in the folders, without reading the image files.
func List(folders []Folder) []*homelabv1.ImageCopy {
	var out []*homelabv1.ImageCopy
	for _, f := range folders {
		for _, r := range readRecords(f) {
			out = append(out, r.ToProto(f.Storage))
		}
	}
	return out
}

// Find returns the image in the folder that matches src. If src has a SHA-256, only the content
// counts, not the name. Without a checksum, a file that was fetched from one of src's URLs matches.
// Find hashes a file again if it was modified since it was last hashed.
func Find(src *homelabv1.ImageSource, in Folder) (Image, bool) {
	for _, r := range readRecords(in) {
		if r.matches(src, in) && r.isIntact(in) {
			return r.image(in), true
		}
	}
	return Image{}, false
}

// findDigest returns a file with the given digest, regardless of its name.
func findDigest(want Digests, folders []Folder) (Image, bool) {
	for _, f := range folders {
		for _, r := range readRecords(f) {
			same := want.Known() && want.identifies(Digests{SHA256: r.SHA256, SHA512: r.SHA512})
			if same && r.isIntact(f) {
				return r.image(f), true
			}
		}
	}
	return Image{}, false
}

func isISO(src *homelabv1.ImageSource) bool {
	return src.GetType() == homelabv1.ImageType_IMAGE_TYPE_ISO
}

func (r Record) matches(src *homelabv1.ImageSource, in Folder) bool {
	switch {
	case (r.Type == typeISO) != isISO(src):
		return false
	case src.GetSha256() != "":
		return strings.EqualFold(r.SHA256, src.GetSha256())
	case r.Name != src.GetName():
		return false
	case src.GetSha512() != "":
		return strings.EqualFold(r.sha512(in), src.GetSha512())
	}

	if src.GetChecksumsUrl() != "" && !r.Verified {
		return false
	}
	for _, address := range sourceURLs(src) {
		if r.URL == MaskURL(address) && r.Query == queryHash(address) {
			return true
		}
	}
	return false
}

// sourceURLs returns a source's URL, followed by its mirrors.
func sourceURLs(src *homelabv1.ImageSource) []string {
	return append([]string{src.GetUrl()}, src.GetMirrors()...)
}

// queryHash returns a hash of a URL's query, or "" if there is none. The query itself may contain a
// signature.
func queryHash(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.RawQuery == "" {
		return ""
	}
	return hashText(u.RawQuery)
}

// sha512 returns the file's SHA-512, and computes it on first use.
func (r *Record) sha512(in Folder) string {
	if r.SHA512 != "" {
		return r.SHA512
	}
	if sum, err := hashFile(r.image(in).local, sha512.New()); err == nil {
		r.SHA512 = sum
		_ = r.write(in.Local) // on failure, it is computed again next time
	}
	return r.SHA512
}

func (r Record) isIntact(in Folder) bool {
	path := r.image(in).local
	st, err := os.Stat(path)
	if err != nil {
		return false
	}

	unchanged := st.ModTime().Equal(r.Changed)
	if unchanged && r.Format != formatK3s { // a file of k3s is small, and runs as root in the guests
		return true
	}
	if sum, err := hashFile(path, sha256.New()); err != nil || sum != r.SHA256 {
		return false
	}

	if !unchanged {
		r.Changed = st.ModTime()
		_ = r.write(in.Local) // on failure, the file is hashed again next time
	}
	return true
}

func hashFile(path string, h hash.Hash) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	if _, err := io.CopyBuffer(struct{ io.Writer }{h}, struct{ io.Reader }{f}, make([]byte, burst)); err != nil {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}
