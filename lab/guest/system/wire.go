package system

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"
)

// The modes of a guest's port. The lab sets them in a file (WireFile), because filtering packets in the kernel needs root.
const (
	WireOpen   = ""
	WireDrop   = "drop"   // what is sent to it vanishes: connecting times out
	WireRefuse = "refuse" // nobody listens, and what was connected is cut
)

// WireFile returns the path of the file with a VM's port modes: a JSON object from port to mode.
func WireFile(labDir, host, name string) string {
	return filepath.Join(labDir, "hosts", host, "wire", name+".json")
}

// ReadWire reads a wire file. If the file is missing, all ports are open.
func ReadWire(file string) (map[int]string, error) {
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var text map[string]string
	if err := json.Unmarshal(b, &text); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}

	modes := map[int]string{}
	for port, mode := range text {
		n, err := strconv.Atoi(port)
		known := mode == WireDrop || mode == WireRefuse
		if err != nil || !known {
			return nil, fmt.Errorf("%s: %q: %q is no port and mode", file, port, mode)
		}
		modes[n] = mode
	}
	return modes, nil
}

// wirePoll is how often a guest checks its wire file.
const wirePoll = 100 * time.Millisecond

// wire is how the guest's ports are reached at present.
type wire struct {
	mu         sync.Mutex
	modes      map[int]string
	partition  Partition
	hostCutOff bool          // the guest's host is cut off, so all its ports are unreachable
	noRoutes   bool          // the guest has no routes until its next boot, with the same effect
	changed    chan struct{} // closed at the next change
}

func newWire() *wire { return &wire{changed: make(chan struct{})} }

// mode returns a port's mode, and a channel that is closed when any mode changes.
func (w *wire) mode(port int) (string, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.hostCutOff || w.noRoutes {
		return WireDrop, w.changed
	}
	return w.modes[port], w.changed
}

func (w *wire) set(modes map[int]string, cut Partition, host string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.partition = cut
	_, far := cut[host]
	if far == w.hostCutOff && maps.Equal(w.modes, modes) {
		return
	}
	w.modes = modes
	w.hostCutOff = far
	close(w.changed)
	w.changed = make(chan struct{})
}

// dropAllPorts makes all ports unreachable.
func (w *wire) dropAllPorts() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.noRoutes = true
	close(w.changed)
	w.changed = make(chan struct{})
}

func (o *OS) readWire() {
	if o.m.LabDir == "" {
		return
	}
	modes, err := ReadWire(WireFile(o.m.LabDir, o.m.Host, o.m.Name))
	cut, cutErr := ReadPartition(o.m.LabDir)
	if err := errors.Join(err, cutErr); err != nil {
		o.Console("wire: " + err.Error())
		return
	}
	if o.isOutsideHostSubnet() { // the other guests of the old subnet still reach its k3s
		modes = map[int]string{o.Settings().SSHPort: WireDrop}
	}
	o.wire.set(modes, cut, o.m.Host)
}

// SubnetFile returns the path of the file with a host's address and prefix length. It exists once the router was replaced.
func SubnetFile(labDir, host string) string { return filepath.Join(labDir, "hosts", host, "subnet") }

func (o *OS) isOutsideHostSubnet() bool {
	text, _ := os.ReadFile(SubnetFile(o.m.LabDir, o.m.Host))
	subnet, err := netip.ParsePrefix(string(text))
	if err != nil {
		return false
	}
	own := o.Addresses()
	return len(own) > 0 && !subnet.Contains(own[0])
}

// watchWire follows the wire file until ctx is done.
func (o *OS) watchWire(ctx context.Context) {
	tick := time.NewTicker(wirePoll)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			o.readWire()
		case <-ctx.Done():
			return
		}
	}
}
