// Package internet is what the lab's agents reach instead of the internet: the named images with their checksum
// lists, and k3s's install script, releases and channels, all under their official addresses. Agents get there
// through a proxy, which forwards nothing.
package internet

import (
	"bytes"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/guestos/catalogue"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/lab/disk"
	labk3s "github.com/homeiac/homelab/lab/guest/k3s"
)

// imageBytes is the size of a named image.
const imageBytes = 8 << 20

// Internet keeps its state in a folder, so that the proxies of all hosts agree.
type Internet struct {
	Dir string
	// Stable is the release of the channel stable, unless that was moved.
	Stable string
}

// ServeHTTP answers for all sites.
func (n Internet) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	url := strings.TrimSuffix("https://"+r.Host+r.URL.Path, "/")
	if name, ok := strings.CutPrefix(url, k3s.OfficialChannels+"/"); ok {
		if version := n.release(k3s.Channel(name)); version != "" {
			http.Redirect(w, r, k3s.OfficialReleases+"/tag/"+version, http.StatusFound)
			return
		}
	}
	content := fileContent(url)
	if content == nil {
		http.NotFound(w, r)
		return
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
}

// fileContent returns the content at an address, or nil.
func fileContent(url string) []byte {
	if url == k3s.OfficialScript {
		return labk3s.InstallScript
	}
	if rest, ok := strings.CutPrefix(url, k3s.OfficialReleases+"/download/"); ok {
		version, name, _ := strings.Cut(rest, "/")
		return releaseFile(version, name)
	}

	for _, named := range catalogue.Images {
		switch url {
		case named.URL:
			return imageContent(named)
		case named.Checksums:
			return checksumList(named)
		}
	}
	return nil
}

// releaseFile returns a file of any well-formed version of k3s, or nil.
func releaseFile(version, name string) []byte {
	if _, err := k3s.ParseVersion(version); err != nil {
		return nil
	}

	var list []byte
	for _, arch := range []k3s.Arch{k3s.AMD64, k3s.ARM64} {
		binary := labk3s.StandInBinary(version)
		images := []byte("the images of k3s " + version + "\n")
		switch name {
		case arch.Binary():
			return binary
		case arch.Images():
			return images
		case arch.Checksums():
			list = fmt.Appendf(nil, "%x  %s\n%x  %s\n", sha256.Sum256(images), arch.Images(), sha256.Sum256(binary), arch.Binary())
		}
	}
	return list
}

// imageContent returns the lab's guest OS, with a different digest for each name.
func imageContent(named catalogue.Image) []byte {
	content := make([]byte, imageBytes)
	copy(content[copy(content, disk.GuestHead()):], named.Name)
	return content
}

// checksumList returns an image's list in the format of its distribution.
func checksumList(named catalogue.Image) []byte {
	content := imageContent(named)
	name := path.Base(named.URL)
	switch distribution, _, _ := strings.Cut(named.Name, "-"); distribution {
	case "ubuntu":
		return fmt.Appendf(nil, "%x *%s\n%x *%s\n", sha256.Sum256(nil), strings.Replace(name, ".img", ".manifest", 1), sha256.Sum256(content), name)
	case "debian":
		return fmt.Appendf(nil, "%x  %s\n%x  %s\n", sha512.Sum512(nil), strings.Replace(name, "generic", "genericcloud", 1), sha512.Sum512(content), name)
	case "rocky":
		const entry = "# %s: %d bytes\nSHA256 (%[1]s) = %[3]x\n"
		return fmt.Appendf(fmt.Appendf(nil, entry, name, len(content), sha256.Sum256(content)), entry, strings.Replace(name, "Base", "LVM", 1), 0, sha256.Sum256(nil))
	}
	return fmt.Appendf(nil, "%x  %s\n%[1]x  %[3]s\n", sha256.Sum256(content), strings.Replace(name, "latest", "20260101", 1), name)
}

// release returns the version of a channel, or "". Unless it was moved, the channel of stable's minor version and
// latest follow stable, and its neighbours have a fixed release.
func (n Internet) release(channel k3s.Channel) string {
	if known, _ := k3s.ParseChannel(string(channel)); known != channel || known == "" {
		return ""
	}
	if moved, err := os.ReadFile(n.channelFile(channel)); err == nil {
		return string(moved)
	}

	if channel == k3s.Stable {
		return n.Stable
	}
	if stable := n.release(k3s.Stable); channel.Allows(stable) {
		return stable
	}
	for _, version := range []string{k3s.LastEtcd35.String(), "v1.34.3+k3s1", n.Stable, "v1.35.0+k3s1", "v1.36.2+k3s1"} {
		if channel.Allows(version) {
			return version
		}
	}
	return ""
}

func (n Internet) channelFile(channel k3s.Channel) string {
	return filepath.Join(n.Dir, "channel-"+string(channel))
}

// MoveChannel points a channel at any version, even one that does not belong to it. The version "off" resets the channel.
func (n Internet) MoveChannel(name, version string) error {
	channel, ok := k3s.ParseChannel(name)
	if !ok {
		return fmt.Errorf("%q is not stable, latest or a minor version such as v1.35", name)
	}
	if version == "off" {
		return os.RemoveAll(n.channelFile(channel))
	}
	if _, err := k3s.ParseVersion(version); err != nil {
		return err
	}
	return os.WriteFile(n.channelFile(channel), []byte(version), 0o644)
}

func (n Internet) downFile(host string) string { return filepath.Join(n.Dir, "down-"+host) }

// SetDown cuts a host off from the internet, or connects it again.
func (n Internet) SetDown(host string, down bool) error {
	if !down {
		return os.RemoveAll(n.downFile(host))
	}
	return os.WriteFile(n.downFile(host), nil, 0o644)
}
