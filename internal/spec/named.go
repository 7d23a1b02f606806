package spec

import "slices"

// A NamedImage is a distribution's official cloud image for amd64, which a guest can name without an
// entry in images.
type NamedImage struct {
	Name string
	// URL always leads to the newest build, and Checksums to the list that is published with it.
	URL, Checksums string
	// User is the login user of the distribution's cloud images.
	User string
	// CPULevel is the N of the x86-64-vN that it needs, or 0 if it runs on every CPU.
	CPULevel int32
}

// DefaultImage is the image of a guest that names none, in a Spec without disk images.
const DefaultImage = "ubuntu-24.04"

// NamedImages is the catalogue. Specs depend on its names, so an entry is never removed.
var NamedImages = []NamedImage{
	ubuntu("22.04", "jammy"), ubuntu("24.04", "noble"), ubuntu("26.04", "resolute"),
	debian("12", "bookworm"), debian("13", "trixie"),
	rocky("9", 2), rocky("10", 3),
	almaLinux("9", 2), almaLinux("10", 3),
}

// NamedImageOf looks a name up in the catalogue.
func NamedImageOf(name string) (NamedImage, bool) {
	i := slices.IndexFunc(NamedImages, func(n NamedImage) bool { return n.Name == name })
	if i < 0 {
		return NamedImage{}, false
	}
	return NamedImages[i], true
}

// CPULevel returns that of the named image with the same source, or 0. i may be nil.
func (i *Image) CPULevel() int32 {
	for _, named := range NamedImages {
		if i != nil && named.URL == i.URL {
			return named.CPULevel
		}
	}
	return 0
}

// ubuntu uses the released images. Those below CODENAME/current are daily builds.
func ubuntu(version, codename string) NamedImage {
	dir := "https://cloud-images.ubuntu.com/releases/" + codename + "/release/"
	return NamedImage{"ubuntu-" + version, dir + "ubuntu-" + version + "-server-cloudimg-amd64.img", dir + "SHA256SUMS", "ubuntu", 0}
}

// debian uses the variant generic. The kernel of genericcloud lacks the drivers for USB and for most
// devices that are passed through.
func debian(version, codename string) NamedImage {
	dir := "https://cloud.debian.org/images/cloud/" + codename + "/latest/"
	return NamedImage{"debian-" + version, dir + "debian-" + version + "-generic-amd64.qcow2", dir + "SHA512SUMS", "debian", 0}
}

func rocky(version string, cpuLevel int32) NamedImage {
	dir := "https://dl.rockylinux.org/pub/rocky/" + version + "/images/x86_64/"
	return NamedImage{"rocky-" + version, dir + "Rocky-" + version + "-GenericCloud-Base.latest.x86_64.qcow2", dir + "CHECKSUM", "rocky", cpuLevel}
}

func almaLinux(version string, cpuLevel int32) NamedImage {
	dir := "https://repo.almalinux.org/almalinux/" + version + "/cloud/x86_64/images/"
	return NamedImage{"almalinux-" + version, dir + "AlmaLinux-" + version + "-GenericCloud-latest.x86_64.qcow2", dir + "CHECKSUM", "almalinux", cpuLevel}
}
