package k3s

import (
	"errors"
	"strconv"
	"strings"
)

// UpgradeSpace is the disk space that an upgrade needs in a guest, in bytes. It covers the unpacked
// new k3s, the temporary copy of the old binary, and new images for k3s's own pods.
const UpgradeSpace = 1 << 30

// DiskSpaceScript checks a guest's free disk space before an upgrade. If url is not empty, it also
// checks that the guest can download that file.
func DiskSpaceScript(url string) string {
	script := prologue + "section room 10 df -Pk /usr/local/bin /var/lib/rancher/k3s\n"
	if url != "" {
		url = quote(url)
		script += "section release 40 sh -c " + quote("if command -v curl >/dev/null; then curl -sfLo /dev/null "+url+"; else wget -qO /dev/null "+url+"; fi") + "\n"
	}
	return script + "exit 0\n"
}

// DiskSpace is the output of DiskSpaceScript.
type DiskSpace struct {
	Free       int64  // free bytes on the file system with the least space
	MountPoint string // that file system's mount point
	Missing    bool   // the version cannot be downloaded
}

// ParseDiskSpace reads the output of DiskSpaceScript.
func ParseDiskSpace(out []byte) (DiskSpace, error) {
	sections := ParseSections(out)
	text, reason := readSection(sections, "room")

	var r DiskSpace
	for line := range strings.SplitSeq(text, "\n") {
		f := strings.Fields(line)
		if len(f) < 6 {
			continue
		}
		if free, err := strconv.ParseInt(f[3], 10, 64); err == nil && (r.MountPoint == "" || free<<10 < r.Free) {
			r.Free = free << 10
			r.MountPoint = f[5]
		}
	}
	if r.MountPoint == "" {
		return r, errors.New("unexpected output of df: " + reason + lastLine(text))
	}

	release, asked := sections["release"]
	r.Missing = asked && release.Reason == "" && release.Exit != 0 && release.Exit != 127 // 127: neither curl nor wget
	return r, nil
}
