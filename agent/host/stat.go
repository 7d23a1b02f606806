package host

import (
	"strconv"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// statStale is the age at which pvestatd's figures count as stale. It writes them every 10 s.
const statStale = time.Minute

// stat holds the figures that pvestatd writes to /etc/pve/.rrd.
type stat struct {
	err      error // set if the file could not be read
	nodes    map[string]nodeStat
	storages map[string]storageStat // by NODE/STORAGE
	guests   map[int32]guestStat
}

type guestStat struct {
	at      time.Time
	running bool
	uptime  int64 // seconds
}

type nodeStat struct {
	at         time.Time
	cpu        float64 // fraction in use, 0 to 1
	memoryUsed int64
}

type storageStat struct {
	at          time.Time
	total, used int64 // bytes
}

func (h *Host) readStat() stat {
	data, err := readFile(h.Path("etc/pve/.rrd"))
	if err != nil {
		return stat{err: err}
	}
	return parseStat(string(data))
}

// parseStat parses the lines, and skips invalid lines. Proxmox VE 9 writes
// pve-node-9.0/ and pve-storage-9.0/ (seen in transcript 727); older releases write pve2-node/ and
// pve2-storage/ with the same leading fields. Both forms may be present for minutes after an
// upgrade or a fresh install, so the newest entry wins. On some releases the file ends with a zero
// byte.
func parseStat(text string) stat {
	s := stat{nodes: make(map[string]nodeStat), storages: make(map[string]storageStat), guests: make(map[int32]guestStat)}
	for line := range strings.Lines(strings.TrimRight(text, "\x00")) {
		kind, rest, ok := strings.Cut(strings.TrimSpace(line), "/")
		if !ok {
			continue
		}

		f := strings.Split(rest, ":")
		switch kind {
		case "pve-storage-9.0", "pve2-storage":
			if len(f) < 4 {
				continue
			}
			at, ok1 := parseInt(f[1])
			total, ok2 := parseInt(f[2])
			used, ok3 := parseInt(f[3])
			if ok1 && ok2 && ok3 && at >= s.storages[f[0]].at.Unix() {
				s.storages[f[0]] = storageStat{at: time.Unix(at, 0), total: total, used: used}
			}
		case "pve-vm-9.0", "pve2.3-vm":
			// VMID:UPTIME:NAME:STATUS:TEMPLATE:TIME:...
			if len(f) < 6 {
				continue
			}
			vmid, ok1 := parseInt(f[0])
			at, ok2 := parseInt(f[5])
			uptime, _ := parseInt(f[1]) // U is 0
			if ok1 && ok2 && at >= s.guests[int32(vmid)].at.Unix() {
				s.guests[int32(vmid)] = guestStat{at: time.Unix(at, 0), running: f[3] == "running", uptime: uptime}
			}
		case "pve-node-9.0", "pve2-node":
			// NODE:UPTIME:SUBLEVEL:TIME:LOAD:CPUS:CPU:IOWAIT:MEMTOTAL:MEMUSED:...
			if len(f) < 10 {
				continue
			}
			at, ok1 := parseInt(f[3])
			used, ok2 := parseInt(f[9])
			cpu, err := strconv.ParseFloat(f[6], 64)
			if ok1 && ok2 && err == nil && at >= s.nodes[f[0]].at.Unix() {
				s.nodes[f[0]] = nodeStat{at: time.Unix(at, 0), cpu: cpu, memoryUsed: used}
			}
		}
	}
	return s
}

func parseInt(s string) (int64, bool) {
	n, err := strconv.ParseInt(s, 10, 64)
	return n, err == nil
}

// uptimes returns the uptimes of the running guests. A line from before the boot stays in the file for minutes, and proves nothing.
func (s stat) uptimes(boot time.Time) *homelabv1.Uptimes {
	u := &homelabv1.Uptimes{Seconds: map[int32]int64{}}
	for vmid, g := range s.guests {
		if g.running && g.at.Unix() >= boot.Unix() {
			u.Seconds[vmid] = g.uptime
		}
	}
	return u
}
