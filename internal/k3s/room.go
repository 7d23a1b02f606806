package k3s

import (
	"errors"
	"strconv"
	"strings"
)

// OfficialScript is where k3s's own install script is.
const OfficialScript = "https://get.k3s.io"

// UpgradeSpace is what an upgrade takes in a guest, in bytes: k3s unpacks itself, its old binary is kept for a
// while, and newer images of its own pods come.
const UpgradeSpace = 1 << 30

// ReleaseURL is the first file that the official install script downloads of a version.
func ReleaseURL(version string) string {
	return "https://github.com/k3s-io/k3s/releases/download/" + version + "/sha256sum-amd64.txt"
}

// RoomScript finds out whether a guest has room for an upgrade, and whether it can download a version; empty
// for none.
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
	Free    int64  // in bytes, where there is least
	At      string // the mount point there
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
