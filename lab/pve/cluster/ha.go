package cluster

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
	"strings"

	"github.com/homeiac/homelab/lab/pve/node"
)

// What this file knows about Proxmox HA is from its documentation and sources; nothing
// of it was recorded.

const haResources = "ha/resources.cfg"

var haSection = regexp.MustCompile(`^(vm|ct):\s*(\d+)\s*$`)

// haStates returns the state that HA is to keep each guest in, by "vm:100".
func haStates(h *node.Node) (map[string]string, error) {
	data, err := os.ReadFile(h.Path("etc/pve", haResources))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	states := map[string]string{}
	at := ""
	for line := range strings.Lines(string(data)) {
		line = strings.TrimRight(line, " \r\n")
		if m := haSection.FindStringSubmatch(line); m != nil {
			at = m[1] + ":" + m[2]
			states[at] = "started"
			continue
		}
		if v, ok := strings.CutPrefix(strings.TrimSpace(line), "state "); ok && at != "" {
			states[at] = strings.TrimSpace(v)
		}
	}
	return states, nil
}

// HAManaged reports whether HA manages a VM, and whether the VM is in HA's configuration at all.
func HAManaged(h *node.Node, vmid string) (managed, configured bool, err error) {
	states, err := haStates(h)
	state, configured := states["vm:"+vmid]
	return configured && state != "ignored", configured, err
}

// SetHA writes the state of a VM; "" takes the VM out.
func SetHA(h *node.Node, vmid, state string) error {
	data, err := os.ReadFile(h.Path("etc/pve", haResources))
	if err != nil {
		return err
	}

	var out []string
	mine := false
	for line := range strings.Lines(string(data)) {
		if m := haSection.FindStringSubmatch(strings.TrimRight(line, " \r\n")); m != nil {
			mine = m[1] == "vm" && m[2] == vmid
			if mine && state != "" {
				out = append(out, line, "\tstate "+state+"\n")
				continue
			}
		}
		if mine && (state == "" || strings.HasPrefix(strings.TrimSpace(line), "state ")) {
			continue
		}
		out = append(out, line)
	}

	return h.WritePVE(haResources, []byte(strings.Join(out, "")))
}

// StartsAtBoot reports whether a VM starts with its host. Under HA, onboot does not matter.
func StartsAtBoot(h *node.Node, vmid string, onboot bool) (bool, error) {
	states, err := haStates(h)
	if state := states["vm:"+vmid]; state != "" && state != "ignored" {
		return state == "started", err
	}
	return onboot, err
}
