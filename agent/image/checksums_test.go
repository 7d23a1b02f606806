package image_test

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/image"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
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
		{name: "Ubuntu", list: b + " *other.img\n" + a + " *noble.img\n", file: "/noble/current/noble.img", want: sha256, err: ""},
		{
			name: "Debian", list: b512 + "  other.raw\n" + a512 + "  noble.img\n", file: "/noble.img",
			want: image.Digests{SHA512: a512}, err: "",
		},
		{name: "Alpine: the digest alone", list: a512, file: "/noble.img", want: image.Digests{SHA512: a512}, err: ""},
		{name: "openSUSE: the build's name", list: a + "  noble-15.6.0-Build19.47.img\n", file: "/noble.img", want: sha256, err: ""},
		{
			name: "Rocky: a comment and another name",
			list: "# noble-9.6.img: 619249664 bytes\nSHA256 (noble-9.6.img) = " + a + "\n",
			file: "/noble.latest.img", want: sha256, err: "",
		},
		{
			name: "Fedora: signed",
			list: "-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA256\n\n# x: 5 bytes\nSHA256 (x) = " + b + "\nSHA256 (noble.img) = " + a +
				"\n-----BEGIN PGP SIGNATURE-----\n\niQIzBAEBCAAdFiEEBw==\n-----END PGP SIGNATURE-----\n",
			file: "/noble.img", want: sha256, err: "",
		},
		{
			name: "both kinds of one file", list: "SHA256 (x.img) = " + a + "\nSHA512 (x.img) = " + a512,
			file: "/noble.img", want: image.Digests{SHA256: a, SHA512: a512}, err: "",
		},
		{name: "openssl", list: "SHA2-256(noble.img)= " + a, file: "/noble.img", want: sha256, err: ""},
		{name: "GitHub", list: "sha256:" + a, file: "/noble.img", want: sha256, err: ""},
		{name: "Windows", list: "\ufeff" + strings.ToUpper(a) + "  noble.img\r\n", file: "/noble.img", want: sha256, err: ""},
		{name: "from standard input", list: a + "  -\n", file: "/noble.img", want: sha256, err: ""},
		{
			name: "two folders",
			list: b + "  ./gtk/noble.img\n" + a + "  ./noble.img\n" + b + "  ./xen/noble.img\n",
			file: "/images/noble.img", want: sha256, err: "",
		},
		{
			name: "the longer name", list: b + "  noble.img\n" + a + "  arm64/noble.img\n",
			file: "/images/arm64/noble.img", want: sha256, err: "",
		},

		{
			name: "two folders, neither the file's", list: b + "  x/noble.img\n" + a + "  y/noble.img\n",
			file: "/noble.img", want: image.Digests{}, err: "no unique entry for noble.img",
		},
		{
			name: "other files", list: b + "  x.img\n" + a + "  y.img\n", file: "/noble.img",
			want: image.Digests{}, err: "the list has 2 files",
		},
		{
			name: "two digests alone", list: a + "\n" + b + "\n", file: "/noble.img", want: image.Digests{},
			err: "several checksums for one file",
		},
		{
			name: "another kind of the same length", list: "BLAKE2b (noble.img) = " + a512, file: "/noble.img",
			want: image.Digests{}, err: "no SHA-256 or SHA-512",
		},
		{name: "MD5 only", list: md5 + "  noble.img", file: "/noble.img", want: image.Digests{}, err: "no SHA-256 or SHA-512"},
		{
			name: "one file by MD5, another by SHA-256", list: md5 + "  noble.img\n" + a + "  other.img",
			file: "/noble.img", want: image.Digests{}, err: "no SHA-256 or SHA-512",
		},
		{
			name: "a web page", list: "<!DOCTYPE html>\n" + strings.Repeat("x", 1<<17), file: "/noble.img",
			want: image.Digests{}, err: "a web page",
		},
		{name: "nothing", list: "", file: "/noble.img", want: image.Digests{}, err: "contains no checksum"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, err := image.DigestsFromList(strings.NewReader(tc.list), tc.file)
			if tc.err == "" {
				expect.NoError(t, "DigestsFromList", err)
			} else {
				expect.Error(t, err, errdefs.ErrRefused, tc.err)
			}
			expect.Equal(t, "digests", got, tc.want)
		})
	}
}
