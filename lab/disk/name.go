package disk

import (
	"os"
	"strings"
)

// WithoutCloudInit is the name of an image whose guests never read their cloud-init drive.
const WithoutCloudInit = "without-cloud-init"

// ImageName returns the name that follows the Marker in a volume that was made from a named image, such as
// ubuntu-26.04. It returns "" for any other volume.
func ImageName(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	head := make([]byte, len(Marker)+32)
	_, _ = f.ReadAt(head, MarkerOffset) // a shorter file has no marker
	if rest, marked := strings.CutPrefix(string(head), Marker); marked {
		name, _, _ := strings.Cut(rest, "\x00")
		return name
	}
	return ImageName(below(path))
}
