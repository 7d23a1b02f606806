package spec

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

const secretHead = "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\nstringData:\n"

func TestManifestKeepsItsSpecialSpaces(t *testing.T) {
	const manifest = secretHead + "  a: one\u00a0two\n  b: \u00a0c\n  d: |\n    \u3000text\n    ```\n"
	inlined, faults := inlineFolder(1, manifest)
	expect.None(t, "faults of the file", faults)

	sp, faults := Parse("homelab.yaml", inlined)
	if len(faults) > 0 {
		t.Fatal(faults)
	}
	expect.Equal(t, "manifest", sp.K3s.Manifests["m1"], manifest)
}

func TestIndentationWithNoBreakSpacesIsNamed(t *testing.T) {
	const cause = "a no-break space or a similar character (U+00A0)"
	for name, lines := range map[string]string{
		"another structure": "\u00a0\u00a0a: b\n",
		"a syntax error":    "\u00a0\u00a0- a\n",
		"a text for a list": "  \u00a0\u00a0- a\n",
	} {
		t.Run(name, func(t *testing.T) {
			_, faults := inlineFolder(1, secretHead+lines)
			expect.Contains(t, fmt.Sprint(faults), "apps/m1.yaml: line 5: "+cause)

			_, faults = Parse("homelab.yaml", []byte(shortCluster+"k3s: {manifests: [{m: "+strconv.Quote(secretHead+lines)+"}]}"))
			expect.Contains(t, fmt.Sprint(faults), cause)

			_, faults = Parse("homelab.yaml", []byte(shortHead+"guests:\n"+lines))
			expect.Contains(t, fmt.Sprint(faults), "homelab.yaml:5:", cause)
		})
	}
}

func TestSyntaxErrorIsNotBlamedOnANoBreakSpaceInAValue(t *testing.T) {
	_, faults := Parse("homelab.yaml", []byte(shortHead+"x-note: a\u00a0b\nguests: {a: {}\n"))
	expect.Contains(t, fmt.Sprint(faults), "a { is not closed")
}

func TestKeyInPuTTYsFormatIsNamed(t *testing.T) {
	_, err := PublicKeys("---- BEGIN SSH2 PUBLIC KEY ----\r\nAAAA\r\n---- END SSH2 PUBLIC KEY ----\r\n")
	expect.ErrorText(t, "PublicKeys", err, "PuTTYgen's format", "ssh-keygen -i -f FILE")

	_, err = PublicKeys("PuTTY-User-Key-File-3: ssh-ed25519\r\nEncryption: none\r\n")
	expect.ErrorText(t, "PublicKeys", err, "private key in PuTTY's format (.ppk)", "puttygen FILE -L")
}

func TestCloudInitIndentedWithNoBreakSpacesIsNamed(t *testing.T) {
	const text = "#cloud-config\napt:\n\u00a0\u00a0preserve_sources_list: true\n"
	const cause = "line 3: a no-break space"

	_, faults := Parse("homelab.yaml", []byte(shortHead+"guests: {a: {cloudInit: "+strconv.Quote(text)+"}}\n"))
	expect.Contains(t, fmt.Sprint(faults), cause)

	read := func(string) ([]byte, error) { return []byte(text), nil }
	_, _, _, faults = InlineFiles("homelab.yaml", []byte(shortHead+"guests: {a: {cloudInit: user.yaml}}\n"), read, nil)
	expect.Contains(t, fmt.Sprint(faults), "user.yaml: "+cause)
}
