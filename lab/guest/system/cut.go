package system

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// Cut is the far side of a parted network: its hosts, with the addresses of their guests.
type Cut map[string][]string

// CutFile holds the Cut of a lab.
func CutFile(labDir string) string { return filepath.Join(labDir, "cut.json") }

// ReadCut returns an empty Cut for a network that was never parted.
func ReadCut(labDir string) (Cut, error) {
	cut := Cut{}
	text, err := os.ReadFile(CutFile(labDir))
	if errors.Is(err, fs.ErrNotExist) {
		return cut, nil
	}
	if err != nil {
		return nil, err
	}
	return cut, json.Unmarshal(text, &cut)
}

// Parted reports whether an address is on the other side of a cut.
func (o *OS) Parted(address string) bool {
	o.wire.mu.Lock()
	defer o.wire.mu.Unlock()
	far := false
	for _, addresses := range o.wire.cut {
		far = far || slices.Contains(addresses, address)
	}
	return far != o.wire.far
}
