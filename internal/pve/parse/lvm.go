package parse

import (
	"regexp"
	"strconv"
	"strings"
)

// LVSColumns are the columns that LogicalVolumes reads.
const LVSColumns = "vg_name,lv_name,lv_attr,pool_lv,data_percent,metadata_percent,lv_metadata_size"

// LogicalVolume is one line of lvs.
type LogicalVolume struct {
	VG, Name string
	// Pool is the thin pool of a thin volume.
	Pool string
	// Active is true if it has a device. After a boot, a guest's volume has none until it is used.
	Active bool

	// The rest is set for an active thin pool.
	DataPercent, MetadataPercent float64
	MetadataBytes                int64
	ReadOnly                     bool
}

// LogicalVolumes reads the output of lvs, with colons between the columns and sizes in bytes.
func LogicalVolumes(out string) []LogicalVolume {
	const state, health = 4, 8 // places in lv_attr
	var all []LogicalVolume
	for line := range strings.Lines(out) {
		f := strings.Split(strings.TrimSpace(line), ":")
		if len(f) != 7 || len(f[2]) <= health {
			continue
		}

		attr := f[2]
		lv := LogicalVolume{VG: f[0], Name: f[1], Pool: f[3], Active: attr[state] != '-', ReadOnly: attr[health] == 'M' || attr[health] == 'F'}
		lv.DataPercent, _ = strconv.ParseFloat(f[4], 64) // an empty column is 0
		lv.MetadataPercent, _ = strconv.ParseFloat(f[5], 64)
		lv.MetadataBytes, _ = strconv.ParseInt(f[6], 10, 64)
		all = append(all, lv)
	}
	return all
}

var thinThreshold = regexp.MustCompile(`^[^#]*\bthin_pool_autoextend_threshold\s*=\s*(\d+)`)

// ThinThreshold returns the last thin_pool_autoextend_threshold in LVM's configuration, in percent.
func ThinThreshold(conf string) float64 {
	percent := int32(100)
	for line := range strings.Lines(conf) {
		if !strings.Contains(line, "thin_pool_autoextend_threshold") { // the file has thousands of lines
			continue
		}
		if m := thinThreshold.FindStringSubmatch(line); m != nil {
			percent = parseInt32(m[1], percent)
		}
	}
	return float64(min(max(percent, 50), 100)) // as LVM limits it
}
