package system

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// Partition is the far side of a network partition: its hosts, with the addresses of their guests.
type Partition map[string][]string

// PartitionFile returns the path of a lab's Partition.
func PartitionFile(labDir string) string { return filepath.Join(labDir, "cut.json") }

// ReadPartition returns a lab's Partition, which is empty if the network was never partitioned.
func ReadPartition(labDir string) (Partition, error) {
	cut := Partition{}
	text, err := os.ReadFile(PartitionFile(labDir))
	if errors.Is(err, fs.ErrNotExist) {
		return cut, nil
	}
	if err != nil {
		return nil, err
	}
	return cut, json.Unmarshal(text, &cut)
}

// IsPartitionedFrom reports whether an address is on the other side of a network partition.
func (o *OS) IsPartitionedFrom(address string) bool {
	o.wire.mu.Lock()
	defer o.wire.mu.Unlock()
	far := false
	for _, addresses := range o.wire.partition {
		far = far || slices.Contains(addresses, address)
	}
	return far != o.wire.hostCutOff
}
