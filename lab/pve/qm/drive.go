package qm

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/lab/pve/schema"
)

// drive is one disk or CD-ROM of a configuration.
type drive struct {
	key  string
	file string
	opts map[string]string
}

func parseDrive(key, value string) drive {
	section := "unused"
	if s, ok := schema.Of("config")[key]; ok {
		section = s.List
	}
	got, _ := schema.ParseList(section, key, value)
	d := drive{key: key, file: got["file"], opts: got}
	delete(d.opts, "file")
	return d
}

func (d drive) String() string {
	parts := []string{d.file}
	for _, k := range slices.Sorted(maps.Keys(d.opts)) {
		parts = append(parts, k+"="+d.opts[k])
	}
	return strings.Join(parts, ",")
}

func (d drive) isCDROM() bool { return d.opts["media"] == "cdrom" }

func (d drive) cloudInit() bool {
	return strings.Contains(d.file, "-cloudinit") || strings.HasSuffix(d.file, ":cloudinit")
}

// realCD reports whether the drive is a CD other than that of cloud-init.
func (d drive) realCD() bool { return d.isCDROM() && !d.cloudInit() }

// drives lists the drives of a section, in Proxmox's order.
func (s section) drives() []drive {
	var list []drive
	for _, k := range schema.DriveNames {
		if v, ok := s[k]; ok {
			list = append(list, parseDrive(k, v))
		}
	}
	return list
}

// unusedVolumes lists the unusedN volumes of a section by number.
func (s section) unusedVolumes() []drive {
	var list []drive
	for i := range 256 {
		k := "unused" + strconv.Itoa(i)
		if v, ok := s[k]; ok {
			list = append(list, parseDrive(k, v))
		}
	}
	return list
}

// addUnused keeps a volume under the first free unusedN.
func (s section) addUnused(volid string) string {
	for i := range 256 {
		k := "unused" + strconv.Itoa(i)
		if _, taken := s[k]; !taken {
			s[k] = volid
			return k
		}
	}
	return ""
}
