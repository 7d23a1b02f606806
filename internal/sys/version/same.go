package version

import (
	"regexp"
	"strings"
)

// spelling matches the versions that name a commit. git describe writes 185ad63 or v1.2.0-3-g185ad63, and Go writes
// v0.0.0-20260102030405-185ad63c0ffe. The last group marks a build with changes that are not committed.
var spelling = regexp.MustCompile(`^(?:.*-[0-9]+-g|v.*[-.][0-9]{14}-)?([0-9a-f]{7,40})([-+]dirty)?$`)

// Same reports whether two versions are equal, or two spellings of one commit.
func Same(a, b string) bool {
	x, y := spelling.FindStringSubmatch(a), spelling.FindStringSubmatch(b)
	if x == nil || y == nil {
		return strings.Replace(a, "+dirty", "-dirty", 1) == strings.Replace(b, "+dirty", "-dirty", 1)
	}
	return (x[2] == "") == (y[2] == "") && (strings.HasPrefix(x[1], y[1]) || strings.HasPrefix(y[1], x[1]))
}

// Revision returns the tag or the commit that a version was built from, as git checkout takes it.
func Revision(version string) string {
	if parts := spelling.FindStringSubmatch(version); parts != nil {
		return parts[1]
	}
	return strings.TrimSuffix(strings.TrimSuffix(version, "-dirty"), "+dirty")
}
