package k3s

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// A Version is a k3s release, v1.35.0+k3s1.
type Version struct {
	Major, Minor, Patch int
	Pre                 string // rc1, "" for a release
	K3s                 int    // the number after +k3s
}

var versionPattern = regexp.MustCompile(`^v(0|[1-9]\d{0,5})\.(0|[1-9]\d{0,5})\.(0|[1-9]\d{0,5})(?:-([0-9A-Za-z.]{1,32}))?\+k3s([1-9]\d{0,5})$`)

// ParseVersion reads a full k3s version. It returns an error for a Kubernetes version and for a
// channel (stable, v1.35), because these are not pinned.
func ParseVersion(s string) (Version, error) {
	m := versionPattern.FindStringSubmatch(s)
	if m == nil {
		meant := "v" + strings.Replace(strings.TrimPrefix(s, "v"), "-k3s", "+k3s", 1)
		for _, try := range []string{meant, meant + "+k3s1"} {
			if versionPattern.MatchString(try) {
				return Version{}, fmt.Errorf("%q is not a k3s version (did you mean %s?)", s, try)
			}
		}
		return Version{}, fmt.Errorf("%q is not a k3s version (e.g. v1.35.0+k3s1)", s)
	}

	var v Version
	// Atoi cannot fail: the pattern allows six digits at most.
	v.Major, _ = strconv.Atoi(m[1])
	v.Minor, _ = strconv.Atoi(m[2])
	v.Patch, _ = strconv.Atoi(m[3])
	v.Pre = m[4]
	v.K3s, _ = strconv.Atoi(m[5])
	return v, nil
}

// ParseVersionOutput reads the output of `k3s --version`: the third word of the first line.
func ParseVersionOutput(out string) (Version, error) {
	first, _, _ := strings.Cut(out, "\n")
	words := strings.Fields(first)
	if len(words) < 3 || words[0] != "k3s" || words[1] != "version" {
		return Version{}, fmt.Errorf("%q is not the output of k3s --version", first)
	}
	return ParseVersion(words[2])
}

// String returns the version as k3s writes it.
func (v Version) String() string {
	pre := ""
	if v.Pre != "" {
		pre = "-" + v.Pre
	}
	return fmt.Sprintf("v%d.%d.%d%s+k3s%d", v.Major, v.Minor, v.Patch, pre, v.K3s)
}

// Compare orders versions: negative when v is older than o. A release is newer than its candidates.
func (v Version) Compare(o Version) int {
	return cmp.Or(
		cmp.Compare(v.Major, o.Major), cmp.Compare(v.Minor, o.Minor), cmp.Compare(v.Patch, o.Patch),
		-cmp.Compare(min(len(v.Pre), 1), min(len(o.Pre), 1)), cmp.Compare(v.Pre, o.Pre), cmp.Compare(v.K3s, o.K3s),
	)
}

// SameMinor reports whether v and o have the same major and minor version.
func (v Version) SameMinor(o Version) bool { return v.Major == o.Major && v.Minor == o.Minor }

// SameDataFormat reports whether both releases use the same data format, so that k3s can be rolled back
// from one to the other.
func (v Version) SameDataFormat(o Version) bool {
	return v.SameMinor(o) && v.HasEtcd36() == o.HasEtcd36()
}

// EtcdBridge is the first v1.33 release with etcd 3.5.26, and LastEtcd35 is the last. Only that
// etcd version repairs the member list that etcd 3.6 reads. After an upgrade from an older etcd,
// removed members can reappear and break the quorum.
var (
	EtcdBridge = Version{Major: 1, Minor: 33, Patch: 7, K3s: 3}
	LastEtcd35 = Version{Major: 1, Minor: 33, Patch: 10, K3s: 1}
)

// HasEtcd36 reports whether the release has etcd 3.6 or later.
func (v Version) HasEtcd36() bool {
	return cmp.Or(cmp.Compare(v.Major, LastEtcd35.Major), cmp.Compare(v.Minor, LastEtcd35.Minor), cmp.Compare(v.Patch, LastEtcd35.Patch)) > 0
}

// ReadyForEtcd36 reports whether a server on this release can be upgraded to a release with etcd
// 3.6.
func (v Version) ReadyForEtcd36() bool {
	bridge132 := Version{Major: 1, Minor: 32, Patch: 11, K3s: 3}
	backported := v.SameMinor(bridge132) && v.Compare(bridge132) >= 0
	return v.Compare(EtcdBridge) >= 0 || backported
}

// Etcd37Bridge is the first v1.36 release with etcd 3.6.11 or later. etcd demands that of all members
// before an upgrade to 3.7.
var Etcd37Bridge = Version{Major: 1, Minor: 36, Patch: 2, K3s: 1}

// HasEtcd37 reports whether the release has etcd 3.7 or later.
func (v Version) HasEtcd37() bool {
	return cmp.Or(cmp.Compare(v.Major, Etcd37Bridge.Major), cmp.Compare(v.Minor, Etcd37Bridge.Minor)) > 0
}

// ReadyForEtcd37 reports whether a server on this release can be upgraded to a release with etcd 3.7.
// Earlier minor versions never are, because k3s cannot skip v1.36.
func (v Version) ReadyForEtcd37() bool { return v.Compare(Etcd37Bridge) >= 0 }

// IsNewer reports whether a and b are both releases, and a is the later one.
func IsNewer(a, b string) bool {
	if a == b {
		return false
	}
	x, errA := ParseVersion(a)
	y, errB := ParseVersion(b)
	return errA == nil && errB == nil && x.Compare(y) > 0
}
