package k3s

import (
	"errors"
	"strconv"
	"strings"
)

// OfficialScript is the URL of k3s's official install script.
const OfficialScript = "https://get.k3s.io"

// UpgradeSpace is the disk space that an upgrade needs in a guest, in bytes. It covers the unpacked
// new k3s, the temporary copy of the old binary, and new images for k3s's own pods.
const UpgradeSpace = 1 << 30

// ReleaseURL returns the first URL that the official install script downloads for a version.
func ReleaseURL(version string) string {
	return "https://github.com/k3s-io/k3s/releases/download/" + version + "/sha256sum-amd64.txt"
}

// RoomScript checks a guest's free disk space before an upgrade. If download is not empty, it also
// checks that the guest can download that version.
func RoomScript(download string) string {
	script := prologue + "section room 10 df -Pk /usr/local/bin /var/lib/rancher/k3s\n"
	if download != "" {
		url := ReleaseURL(download)
		script += "section release 40 sh -c " + quote("if command -v curl >/dev/null; then curl -sfLo /dev/null "+url+"; else wget -qO /dev/null "+url+"; fi") + "\n"
	}
	return script + "exit 0\n"
}

// Room is the output of RoomScript.
type Room struct {
	Free    int64  // free bytes on the file system with the least space
	At      string // that file system's mount point
	Missing bool   // the version cannot be downloaded
}

// ParseRoom reads the output of RoomScript.
func ParseRoom(out []byte) (Room, error) {
	sections := ParseSections(out)
	text, reason := read(sections, "room")
	var r Room
	for line := range strings.SplitSeq(text, "\n") {
		f := strings.Fields(line)
		if len(f) < 6 {
			continue
		}
		if free, err := strconv.ParseInt(f[3], 10, 64); err == nil && (r.At == "" || free<<10 < r.Free) {
			r.Free, r.At = free<<10, f[5]
		}
	}
	if r.At == "" {
		return r, errors.New("unexpected output of df: " + reason + lastLine(text))
	}
	release, asked := sections["release"]
	r.Missing = asked && release.Reason == "" && release.Exit != 0 && release.Exit != 127 // 127: neither curl nor wget
	return r, nil
}
