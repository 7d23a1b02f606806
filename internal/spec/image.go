package spec

import (
	"net/url"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/text/redact"
)

// digests lists the supported checksum keys, with their lengths in hex digits.
var digests = []struct {
	key, name, digits string
	pattern           *regexp.Regexp
}{
	{key: "sha256", name: "SHA-256", digits: "64", pattern: regexp.MustCompile(`^[0-9a-fA-F]{64}$`)},
	{key: "sha512", name: "SHA-512", digits: "128", pattern: regexp.MustCompile(`^[0-9a-fA-F]{128}$`)},
}

func readImage(r *reader, e entry, path string) *Image {
	m := r.readMapping(e.value, path)
	image := &Image{Name: e.key.Value, Type: ImageDisk}
	if n := m.value("url"); n != nil {
		image.URL = readURL(r, n, m.pathOf("url"))
	} else if !m.has("url") && !m.has("template") {
		m.reportMissing(e.key, "url", "")
	}
	if n := m.value("mirrors"); n != nil {
		readMirrors(r, n, m.pathOf("mirrors"), image)
	}
	// An invalid type leaves Type empty, so that it causes no follow-up fault.
	if m.has("type") {
		image.Type, _ = readEnum[ImageType](m, "type")
	}

	for _, d := range digests {
		n := m.value(d.key)
		if n == nil {
			continue
		}
		s, ok := r.readScalar(n, m.pathOf(d.key))
		s = strings.TrimPrefix(s, d.key+":")
		if ok && !d.pattern.MatchString(s) {
			r.addFault(n, m.pathOf(d.key), "%s is not a %s (%s hexadecimal digits)", showValue(s), d.name, d.digits)
		}
		if d.key == "sha256" {
			image.SHA256 = strings.ToLower(s)
		} else {
			image.SHA512 = strings.ToLower(s)
		}
	}

	if n := m.value("checksums"); n != nil {
		image.Checksums = readURL(r, n, m.pathOf("checksums"))
		if strings.HasPrefix(strings.ToLower(image.Checksums), "http://") {
			r.warn(n, m.pathOf("checksums"), "checksums downloaded over http can be tampered with; use https")
		}
	}

	readTemplate(m, image)
	checkOneChecksum(m, e)
	m.reportUnknownKeys()
	return image
}

// readTemplate reads the keys of an image that is copied from a Proxmox template.
func readTemplate(m *mapping, image *Image) {
	image.Template, _ = m.readInt("template")
	image.Host, _ = m.readText("host")
	if !m.has("template") {
		if m.has("host") {
			m.r.addFault(m.by["host"].key, m.pathOf("host"), "names the host of a template, but the image has no template")
		}
		return
	}

	for _, key := range []string{"url", "mirrors", "checksums"} {
		if m.has(key) {
			m.r.addFault(m.by[key].key, m.pathOf(key), "conflicts with template"+LineReference+": an image is either downloaded or copied from a template", m.by["template"].key.Line)
		}
	}
	if image.Type == ImageISO {
		m.r.addFault(m.by["type"].key, m.pathOf("type"), "a template provides a disk image, not an ISO file")
	}
}

// checkOneChecksum allows at most one checksum source per image, because two could disagree. It warns if
// there is none.
func checkOneChecksum(m *mapping, e entry) {
	proofs := []string{"sha256", "sha512", "checksums"}
	var first string
	for _, key := range m.order {
		switch {
		case !slices.Contains(proofs, key):
		case first == "":
			first = key
		default:
			m.r.addFault(m.by[key].key, m.pathOf(key), "conflicts with %s"+LineReference+": keep only one of sha256, sha512 and checksums", first, m.by[first].key.Line)
		}
	}
	if first == "" && m.node.Kind == yaml.MappingNode && !m.has("template") {
		m.r.warn(e.key, m.path, "has no checksum, so the first download is trusted (add sha256: DIGEST or checksums: URL)")
	}
}

func readMirrors(r *reader, n *yaml.Node, path string, image *Image) {
	for i, item := range r.readList(n, path) {
		at := indexPath(path, i)
		mirror := readURL(r, item, at)
		if mirror != "" && mirror != image.URL && !slices.Contains(image.Mirrors, mirror) {
			image.Mirrors = append(image.Mirrors, mirror)
		}
	}
}

// readURL reads an image's https, http or file URL, or its path on the hosts. It may contain a user and
// password, because many mirrors need them.
func readURL(r *reader, n *yaml.Node, path string) string {
	s, ok := r.readText(n, path)
	if !ok {
		return ""
	}
	if strings.HasPrefix(s, "/") && !strings.HasPrefix(s, "//") {
		s = (&url.URL{Scheme: "file", Path: s}).String()
	}

	if reason := whyBadURL(s); reason != "" {
		r.addFault(n, path, "%s %s%s", showURL(s), reason, templateHint(s))
		return ""
	}
	if redact.Value("url", s) != s {
		r.warn(n, path, "contains credentials, which the controller stores with the Spec but never displays")
	}

	// Agents expect a lower-case scheme.
	scheme, rest, _ := strings.Cut(s, ":")
	return strings.ToLower(scheme) + ":" + rest
}

func whyBadURL(s string) string {
	u, err := url.Parse(s)
	switch {
	case err != nil || strings.ContainsAny(s, " \t\r\n"):
		return "is not a URL"
	case u.Scheme == "https" || u.Scheme == "http":
		if u.Hostname() == "" {
			return "has no host name"
		}
	case u.Scheme == "file":
		if u.Host != "" || u.User != nil || !strings.HasPrefix(u.Path, "/") {
			return "is not file:///an/absolute/path"
		}
	case u.Scheme == "":
		return "is not a URL (https, http or file)"
	default:
		return "is not an https, http or file URL"
	}
	return ""
}

// hasUser reports whether a URL contains a user, with or without a password.
func hasUser(s string) bool {
	u, err := url.Parse(s)
	return err == nil && u.User != nil
}

// maskCredentials hides the user and password of a URL in text. It hides everything from the scheme to the
// last @, because the password in a malformed URL can contain slashes and spaces.
func maskCredentials(text string) string {
	if before, after, ok := strings.CutLast(text, "@"); ok {
		if scheme, _, ok := strings.Cut(before, "://"); ok {
			return scheme + "://***@" + after
		}
	}
	return text
}

// showURL quotes a URL for an error message. It hides the text before the last @ even if there is
// no scheme, because that text may be a password.
func showURL(s string) string {
	if before, after, ok := strings.CutLast(s, "@"); ok && !strings.Contains(before, "://") {
		s = "***@" + after
	}
	return showValue(s)
}
