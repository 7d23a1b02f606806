package image_test

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/image"
)

// The lists are as distributions publish them.
func TestListsOfChecksums(t *testing.T) {
	a, b := strings.Repeat("a", 64), strings.Repeat("b", 64)
	a512 := strings.Repeat("a", 128)
	b512 := strings.Repeat("b", 128)
	md5 := strings.Repeat("c", 32)
	sha256 := image.Digests{SHA256: a}
	for _, tc := range []struct {
		name, list, file string
		want             image.Digests
		err              string
	}{
		{"Ubuntu", b + " *other.img\n" + a + " *noble.img\n", "/noble/current/noble.img", sha256, ""},
		{"Debian", b512 + "  other.raw\n" + a512 + "  noble.img\n", "/noble.img", image.Digests{SHA512: a512}, ""},
		{"Alpine: the digest alone", a512, "/noble.img", image.Digests{SHA512: a512}, ""},
		{"openSUSE: the build's name", a + "  noble-15.6.0-Build19.47.img\n", "/noble.img", sha256, ""},
		{"Rocky: a comment and another name", "# noble-9.6.img: 619249664 bytes\nSHA256 (noble-9.6.img) = " + a + "\n", "/noble.latest.img", sha256, ""},
		{"Fedora: signed", "-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA256\n\n# x: 5 bytes\nSHA256 (x) = " + b + "\nSHA256 (noble.img) = " + a +
			"\n-----BEGIN PGP SIGNATURE-----\n\niQIzBAEBCAAdFiEEBw==\n-----END PGP SIGNATURE-----\n", "/noble.img", sha256, ""},
		{"both kinds of one file", "SHA256 (x.img) = " + a + "\nSHA512 (x.img) = " + a512, "/noble.img", image.Digests{SHA256: a, SHA512: a512}, ""},
		{"openssl", "SHA2-256(noble.img)= " + a, "/noble.img", sha256, ""},
		{"GitHub", "sha256:" + a, "/noble.img", sha256, ""},
		{"Windows", "\ufeff" + strings.ToUpper(a) + "  noble.img\r\n", "/noble.img", sha256, ""},
		{"from standard input", a + "  -\n", "/noble.img", sha256, ""},
		{"two folders", b + "  ./gtk/noble.img\n" + a + "  ./noble.img\n" + b + "  ./xen/noble.img\n", "/images/noble.img", sha256, ""},
		{"the longer name", b + "  noble.img\n" + a + "  arm64/noble.img\n", "/images/arm64/noble.img", sha256, ""},

		{"two folders, neither the file's", b + "  x/noble.img\n" + a + "  y/noble.img\n", "/noble.img", image.Digests{}, "not exactly one is named noble.img"},
		{"other files", b + "  x.img\n" + a + "  y.img\n", "/noble.img", image.Digests{}, "lists 2 files"},
		{"two digests alone", a + "\n" + b + "\n", "/noble.img", image.Digests{}, "several checksums for one file"},
		{"another kind of the same length", "BLAKE2b (noble.img) = " + a512, "/noble.img", image.Digests{}, "no SHA-256 or SHA-512"},
		{"MD5 only", md5 + "  noble.img", "/noble.img", image.Digests{}, "no SHA-256 or SHA-512"},
		{"one file by MD5, another by SHA-256", md5 + "  noble.img\n" + a + "  other.img", "/noble.img", image.Digests{}, "no SHA-256 or SHA-512"},
		{"a web page", "<!DOCTYPE html>\n" + strings.Repeat("x", 1<<17), "/noble.img", image.Digests{}, "a web page"},
		{"nothing", "", "/noble.img", image.Digests{}, "no checksum in it"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, err := image.FromList(strings.NewReader(tc.list), tc.file)
			if got != tc.want || (err == nil) != (tc.err == "") || err != nil && !strings.Contains(err.Error(), tc.err) {
				t.Errorf("got %+v, %v", got, err)
			}
		})
	}
}
