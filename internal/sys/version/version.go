// Package version returns the version of this build.
package version

import (
	"runtime/debug"
	"strings"
	"sync"
)

// version and packages are set at build time with -ldflags -X.
var version, packages string

// String returns the version from git describe. In a build without the Makefile, it returns the
// module version from Go's build info.
func String() string {
	if version != "" {
		return version
	}
	return moduleVersion()
}

// moduleVersion is read only once, because each call between the programs needs it.
var moduleVersion = sync.OnceValue(func() string {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return strings.Trim(info.Main.Version, "()")
	}
	return "devel"
})

// Packages returns the SHA-256 sums, in hex, of the packages that were built together with this
// program, by file name. It is empty in a build without packages.
func Packages() map[string]string {
	sums := make(map[string]string)
	for one := range strings.SplitSeq(packages, ",") {
		if name, sum, ok := strings.Cut(one, "="); ok {
			sums[name] = sum
		}
	}
	return sums
}
