package packages

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/internal/text/human"
)

// space is what an update with apt needs of the disk, in bytes. apt checks only the download; rpm checks everything.
type space struct {
	known            bool
	download, growth int64
	// kernel is the largest kernel in /boot, with the largest initramfs.
	kernel int64
	// A free space is negative if it is not known.
	freeUsr, freeBoot int64
}

// unpackMargin is for the time in which dpkg has both versions of a package.
const unpackMargin = 200 << 20

var (
	aptDownload = regexp.MustCompile(`Need to get ([\d.]+) ([kMG]?)B`)
	aptGrowth   = regexp.MustCompile(`After this operation, ([\d.]+) ([kMG]?)B of additional`)
	dfRow       = regexp.MustCompile(`(\d+) +\d+% +/`)
)

func readSpace(o output, k kernels) space {
	size := func(pattern *regexp.Regexp) int64 {
		m := pattern.FindStringSubmatch(o.text("sizes"))
		if m == nil {
			return 0
		}
		n, _ := strconv.ParseFloat(m[1], 64) // 0 only skips the check
		return int64(n * map[string]float64{"": 1, "k": 1e3, "M": 1e6, "G": 1e9}[m[2]])
	}

	free := func(section string) int64 {
		if m := dfRow.FindStringSubmatch(o.value(section)); m != nil {
			return numberOrZero(m[1]) << 10
		}
		return -1
	}

	largest := func(prefix string) (bytes int64) {
		for name, f := range k.files {
			if strings.HasPrefix(name, prefix) {
				bytes = max(bytes, f.bytes)
			}
		}
		return bytes
	}

	return space{
		known: aptDownload.MatchString(o.text("sizes")), download: size(aptDownload), growth: size(aptGrowth),
		kernel: largest(kernelFile) + largest("/boot/initr"), freeUsr: free("free-usr"), freeBoot: free("free-boot"),
	}
}

// describeShortage describes the file system that is too full, or returns "".
func (s space) describeShortage(newKernel bool) string {
	switch needed := s.download + s.growth + unpackMargin; {
	case s.freeUsr >= 0 && s.freeUsr < needed:
		return fmt.Sprintf("the update needs %s, and the system disk has %s free; free some space there", human.Size(needed), human.SizeBelow(s.freeUsr, needed))
	case newKernel && s.freeBoot >= 0 && s.freeBoot < s.kernel:
		return fmt.Sprintf("the new kernel needs %s, and /boot has %s free; to remove old kernels, run there: apt autoremove",
			human.Size(s.kernel), human.SizeBelow(s.freeBoot, s.kernel))
	}
	return ""
}
