package system

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
)

// PathMTUFile holds the size of the largest packet that passes a host's bridges, in bytes. Without it, all pass.
func PathMTUFile(labDir, host string) string { return filepath.Join(labDir, "path-mtu-"+host) }

// FitsPathMTU reports whether a packet of that many bytes passes a host's bridges.
func (o *OS) FitsPathMTU(host string, size int) (bool, error) {
	text, err := os.ReadFile(PathMTUFile(o.m.LabDir, host))
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	largest, err := strconv.Atoi(string(text))
	return size <= largest, err
}
