package qm

import (
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// section is one part of a VM's configuration file: key to value.
type section map[string]string

// conf is a VM's configuration file.
type conf struct {
	main      section
	pending   section         // without "delete"
	deleting  map[string]bool // true frees the volume of a drive
	cloudinit section         // the values the last-made ISO holds, where they differ
	snapshots map[string]section
	// digest is the SHA-1 of the file it was read from.
	digest string
	// warnings are what the real parser warns of.
	warnings []string
}

func newConf() *conf {
	return &conf{main: section{}, deleting: map[string]bool{}, pending: section{}, cloudinit: section{}, snapshots: map[string]section{}}
}

var (
	confLine    = regexp.MustCompile(`^([a-z][a-z_\-]*\d*):\s*(.+?)\s*$`)
	confSection = regexp.MustCompile(`^\[([a-zA-Z][a-zA-Z0-9_\-]+)\]\s*$`)
	confSpecial = regexp.MustCompile(`^\[special:([a-z]+)\]\s*$`)
)

// parseConf reads a configuration file as PVE::QemuServer does: what it does
// not understand it warns of and drops.
func parseConf(vmid string, data []byte) *conf {
	c := newConf()
	sum := sha1.Sum(data)
	c.digest = hex.EncodeToString(sum[:])

	cur := c.main
	pending := false
	var descr []string
	endDescr := func() {
		if descr != nil {
			cur["description"] = strings.TrimRight(strings.Join(descr, "\n"), " \t\n")
		}
		descr = nil
	}

	lines := strings.SplitSeq(string(data), "\n")
	for line := range lines {
		switch {
		case strings.TrimSpace(line) == "":
		case strings.EqualFold(strings.TrimSpace(line), "[PENDING]"):
			endDescr()
			cur = c.pending
			pending = true
		case confSpecial.MatchString(line):
			endDescr()
			cur = section{}
			pending = false
			if confSpecial.FindStringSubmatch(line)[1] == "cloudinit" {
				cur = c.cloudinit
			}
		case confSection.MatchString(line):
			endDescr()
			cur = section{}
			pending = false
			c.snapshots[confSection.FindStringSubmatch(line)[1]] = cur
		case strings.HasPrefix(line, "#"):
			descr = append(descr, schema.DecodeText(line[1:]))
		default:
			m := confLine.FindStringSubmatch(line)
			switch {
			case m == nil:
				c.warnings = append(c.warnings, fmt.Sprintf("vm %s - unable to parse config: %s", vmid, line))
			case m[1] == "delete" && pending:
				for _, opt := range schema.SplitList(m[2]) {
					opt, force := strings.CutPrefix(opt, "!")
					c.deleting[opt] = force
				}
			default:
				if fault := schema.CheckStored(m[1], m[2]); fault != "" {
					c.warnings = append(c.warnings,
						fmt.Sprintf("vm %s - unable to parse value of '%s' - %s", vmid, m[1], fault))
					continue
				}
				cur[m[1]] = m[2]
			}
		}
	}
	endDescr()
	return c
}

// format writes the file as Proxmox does.
func (c *conf) format() string {
	var b strings.Builder
	c.main.format(&b)

	if len(c.pending) > 0 || len(c.deleting) > 0 {
		b.WriteString("\n[PENDING]\n")
		p := maps.Clone(c.pending)
		if len(c.deleting) > 0 {
			var names []string
			for _, opt := range slices.Sorted(maps.Keys(c.deleting)) {
				if c.deleting[opt] {
					opt = "!" + opt
				}
				names = append(names, opt)
			}
			p["delete"] = strings.Join(names, ",")
		}
		p.format(&b)
	}

	if len(c.cloudinit) > 0 {
		b.WriteString("\n[special:cloudinit]\n")
		c.cloudinit.format(&b)
	}
	for _, name := range slices.Sorted(maps.Keys(c.snapshots)) {
		fmt.Fprintf(&b, "\n[%s]\n", name)
		c.snapshots[name].format(&b)
	}
	return b.String()
}

func (s section) format(b *strings.Builder) {
	if d, ok := s["description"]; ok && d != "" {
		for line := range strings.SplitSeq(strings.TrimRight(d, "\n"), "\n") {
			b.WriteString("#" + schema.EncodeText(line) + "\n")
		}
	}
	for _, k := range slices.Sorted(maps.Keys(s)) {
		if k != "description" {
			fmt.Fprintf(b, "%s: %s\n", k, s[k])
		}
	}
}

// loadConfig reads the configuration of a VM on this node.
func (r *VMs) loadConfig(vmid string) (*conf, error) {
	data, err := os.ReadFile(r.ConfPath(vmid))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fail.With(2, "Configuration file 'nodes/%s/qemu-server/%s.conf' does not exist", r.Config().NodeName, vmid)
	}
	if err != nil {
		return nil, err
	}
	return parseConf(vmid, data), nil
}

// loadUnlocked is like loadConfig, but refuses a VM that has a lock in its configuration.
func (r *VMs) loadUnlocked(vmid string) (*conf, error) {
	c, err := r.loadConfig(vmid)
	if err != nil {
		return nil, err
	}
	return c, c.checkLock()
}

// confName returns the path of a VM's configuration below /etc/pve.
func (r *VMs) confName(vmid string) string {
	return "nodes/" + r.Config().NodeName + "/qemu-server/" + vmid + ".conf"
}

// storeConfig writes a VM's configuration and reads it back, as the real code does
// between its steps: what an empty value becomes on the way shows later.
func (r *VMs) storeConfig(vmid string, c *conf) error {
	text := c.format()
	if err := r.WritePVE(r.confName(vmid), []byte(text)); err != nil {
		return err
	}
	*c = *parseConf(vmid, []byte(text))
	return nil
}

// checkLock refuses a VM that has a lock in its configuration.
func (c *conf) checkLock() error {
	if l := c.main["lock"]; l != "" {
		return fail.With(255, "VM is locked (%s)", l)
	}
	return nil
}
