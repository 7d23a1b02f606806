package spec

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/guestos/catalogue"
	"github.com/homeiac/homelab/test/expect"
)

const imagesOnly = "apiVersion: homelab/v1\nname: home\nimages:\n  %s:\n    url: %s\n    checksums: %s\n"

func TestEveryNamedImageIsAValidEntryOfImages(t *testing.T) {
	for _, n := range catalogue.Images {
		s, faults := Parse("homelab.yaml", fmt.Appendf(nil, imagesOnly, n.Name, n.URL, n.Checksums))
		mustBeNone(t, "faults of "+n.Name, faults)
		mustBeNone(t, "warnings of "+n.Name, s.Warnings)

		line, _ := s.Line("images." + n.Name + ".checksums")
		expect.DeepEqual(t, "line of the checksums of "+n.Name, line, 6)
		expect.DeepEqual(t, "URL of "+n.Name, s.Images[n.Name].URL, n.URL)
		if found, _ := catalogue.Find(n.Name); found != n {
			t.Errorf("%s finds %+v", n.Name, found)
		}
	}

	if _, ok := catalogue.Find(DefaultImage); !ok {
		t.Errorf("%s is not in the catalogue", DefaultImage)
	}
}

func TestDotInImageNameIsNoSeparator(t *testing.T) {
	text := fmt.Sprintf(imagesOnly, "talos-1.9.2", "/a.img", "/SUMS") + "    type: floppy\n"
	_, faults := Parse("homelab.yaml", []byte(text))
	if len(faults) != 1 || !strings.Contains(faults[0].Message, "iso") {
		t.Errorf("faults %v, want one that names the types", faults)
	}
	for _, name := range []string{"noble.url", "noble.", "a..1", "a-.1", ".1"} {
		if IsImageName(name) {
			t.Errorf("%q is accepted", name)
		}
	}
}
