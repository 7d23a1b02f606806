package spec

import "github.com/homeiac/homelab/internal/guestos/catalogue"

// DefaultImage is the image of a guest that names none, in a Spec without disk images.
const DefaultImage = "ubuntu-24.04"

// ImageFor returns the entry of images that an image of the catalogue stands for.
func ImageFor(n catalogue.Image) *Image {
	return &Image{Name: n.Name, Type: ImageDisk, URL: n.URL, Checksums: n.Checksums}
}

// CPULevel returns the CPU level of the catalogue's image with the same source, or 0. i may be nil.
func (i *Image) CPULevel() int32 {
	for _, named := range catalogue.Images {
		if i != nil && named.URL == i.URL {
			return named.CPULevel
		}
	}
	return 0
}
