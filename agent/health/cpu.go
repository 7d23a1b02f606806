package health

import (
	"cmp"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const (
	cpuInterval = time.Minute
	// A CPU is hot once it has stayed within hotMargin of its limit for hotAfter, and until it is coolMargin below its limit.
	hotAfter              = time.Hour
	hotMargin, coolMargin = 10, 15
	assumedLimit          = 100
	// A higher load explains the heat. Some CPUs that state no limit run at 95 °C under any real load, by design.
	fullLoad, fullLoadWithoutLimit = 0.8, 0.25
)

// cpu has the history of the CPU's temperature.
type cpu struct {
	read      time.Time
	times     procfs.CPUStat
	warmSince time.Time                 // zero unless it has been too warm for its load at each reading since then
	latest    *homelabv1.CpuTemperature // nil without a sensor
}

func (w *Watcher) readCPU() {
	now := w.now()
	if !isDue(w.cpu.read, now, cpuInterval) {
		return
	}
	w.cpu.read = now

	reading := readTemperature(w.host.Path("sys/class/hwmon"))
	if reading == nil {
		w.cpu.warmSince = time.Time{}
		return
	}
	load, isLoadKnown := w.cpu.measureLoad(w.host.Path("proc"))
	explainingLoad := fullLoad
	if reading.GetLimitCelsius() == 0 {
		explainingLoad = fullLoadWithoutLimit
	}

	isTooWarm := marginOf(reading) <= hotMargin && isLoadKnown && load < explainingLoad
	switch {
	case !isTooWarm:
		w.cpu.warmSince = time.Time{}
	case w.cpu.warmSince.IsZero():
		w.cpu.warmSince = now
	}

	staysHot := w.cpu.latest.GetHot() && marginOf(reading) < coolMargin
	reading.Hot = staysHot || (isTooWarm && now.Sub(w.cpu.warmSince) >= hotAfter)
	w.cpu.latest = reading
}

// measureLoad returns the share of the CPUs' time that was used since the last call, or else since the boot.
func (c *cpu) measureLoad(proc string) (load float64, isKnown bool) {
	files, err := procfs.NewFS(proc)
	if err != nil {
		return 0, false
	}
	stat, err := files.Stat()
	if err != nil {
		return 0, false
	}

	used := usedTime(stat.CPUTotal) - usedTime(c.times)
	idle := stat.CPUTotal.Idle + stat.CPUTotal.Iowait - c.times.Idle - c.times.Iowait
	c.times = stat.CPUTotal
	return used / (used + idle), used+idle > 0
}

// usedTime includes the time of VMs, which the kernel also counts as User.
func usedTime(t procfs.CPUStat) float64 { return t.User + t.Nice + t.System + t.IRQ + t.SoftIRQ }

func marginOf(t *homelabv1.CpuTemperature) int32 {
	return cmp.Or(t.GetLimitCelsius(), assumedLimit) - t.GetCelsius()
}

// readTemperature returns the reading of the CPU that is closest to its limit, or nil. It reads no other chip, because those of
// boards report nonsense, and drivetemp keeps disks awake.
func readTemperature(hwmon string) (hottest *homelabv1.CpuTemperature) {
	chips, _ := os.ReadDir(hwmon) // a machine may have none
	for _, entry := range chips {
		chip := filepath.Join(hwmon, entry.Name())
		if name := readWord(chip, "name"); name != "coretemp" && name != "k10temp" {
			continue
		}

		input := "temp1_input"
		if readWord(chip, "temp2_label") == "Tdie" { // temp1 then has an offset, for the control of fans
			input = "temp2_input"
		}
		reading := &homelabv1.CpuTemperature{Celsius: readCelsius(chip, input), LimitCelsius: readCelsius(chip, "temp1_crit")}
		if reading.Celsius > 0 && (hottest == nil || marginOf(reading) < marginOf(hottest)) {
			hottest = reading
		}
	}
	return hottest
}

// readCelsius returns 0 for a value that cannot be read.
func readCelsius(chip, file string) int32 {
	millidegrees, _ := strconv.ParseInt(readWord(chip, file), 10, 32)
	return int32(max(0, millidegrees/1000))
}

// readWord returns the content of a file of sysfs, or "" if it cannot be read.
func readWord(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(text))
}
