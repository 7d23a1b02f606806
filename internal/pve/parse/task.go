package parse

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// UPID is the parsed id of a Proxmox task.
type UPID struct {
	// Text is the unparsed UPID.
	Text string
	// Node is the node that runs the task.
	Node string
	// PID is the worker's process id. PStart is its start time in clock ticks since boot, as in
	// field 22 of /proc/PID/stat.
	PID, PStart int64
	// Start is the task's start time.
	Start time.Time
	// Type is qmcreate, qmstart, imgdel...
	Type string
	// ID is the VMID for tasks on a VM; 100@local for imgdel, 100-scsi1 or
	// 100-scsi1>200-scsi1 for moves of a disk.
	ID string
	// User is the user who started the task.
	User string
}

var upidText = regexp.MustCompile(`^UPID:([^:\s]+):([0-9A-Fa-f]{8,9}):([0-9A-Fa-f]{8,9}):([0-9A-Fa-f]{8}):([^:\s]+):([^:\s]*):([^:\s]+):$`)

// ReadUPID parses UPID:NODE:PID:PSTART:START:TYPE:ID:USER:, whose numbers are in hex.
func ReadUPID(s string) (UPID, bool) {
	m := upidText.FindStringSubmatch(s)
	if m == nil {
		return UPID{}, false
	}
	hex := func(s string) int64 {
		n, _ := strconv.ParseInt(s, 16, 64)
		return n
	}
	return UPID{Text: s, Node: m[1], PID: hex(m[2]), PStart: hex(m[3]), Start: time.Unix(hex(m[4]), 0), Type: m[5], ID: m[6], User: m[7]}, true
}

var taskID = regexp.MustCompile(`^(\d+)(?:@|-[a-z]+\d+(?:(?:>|%3E)(\d+)-[a-z]+\d+)?$|$)`)

// VMIDs returns the VMs that the task operates on. A disk move can involve two.
func (u UPID) VMIDs() []int32 {
	var ids []int32
	if m := taskID.FindStringSubmatch(u.ID); m != nil {
		for _, text := range m[1:] {
			if id := parseInt32(text, 0); id != 0 {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// consoleTasks lists the task types of open consoles. They last as long as the console is open, and do
// not change the guest.
var consoleTasks = []string{"vncproxy", "vncshell", "termproxy", "spiceproxy", "spiceshell"}

// IsConsole reports whether the task is an open console.
func (u UPID) IsConsole() bool { return slices.Contains(consoleTasks, u.Type) }

// EndedTask is one line of /var/log/pve/tasks/index.
type EndedTask struct {
	UPID
	End time.Time
	// Status is OK, "WARNINGS: n" or the error's first line.
	Status string
}

// EndedTasks parses /var/log/pve/tasks/index ("UPID ENDHEX STATUS"), and returns the VM tasks in
// the order in which they ended.
func EndedTasks(text []byte) []EndedTask {
	return endedTasks(text, func(kind string) bool { return strings.HasPrefix(kind, "qm") || kind == BackupTask })
}

func endedTasks(text []byte, isWanted func(kind string) bool) []EndedTask {
	var all []EndedTask
	for line := range strings.Lines(string(text)) {
		f := strings.SplitN(strings.TrimSpace(line), " ", 3)
		if len(f) < 3 {
			continue
		}
		u, ok := ReadUPID(f[0])
		end, err := strconv.ParseInt(f[1], 16, 64)
		if ok && err == nil && isWanted(u.Type) {
			all = append(all, EndedTask{UPID: u, End: time.Unix(end, 0), Status: f[2]})
		}
	}
	return all
}

// stopTasks and startTasks list the task types that stop a VM, and that start or create one.
var (
	stopTasks  = []string{"qmstop", "qmshutdown", "qmsuspend"}
	startTasks = []string{"qmstart", "qmresume", "qmreboot", "qmcreate"}
)

// RestoreTask is the type of the task that restores a VM from a backup. It leaves the VM stopped.
const RestoreTask = "qmrestore"

// LastStops returns the latest task that stopped or restored each VMID. It omits a VM that a later task
// successfully started or created: if that VM is stopped now, no task stopped it. The lists must be
// in chronological order.
func LastStops(lists ...[]EndedTask) map[int32]EndedTask {
	last := map[int32]EndedTask{}
	for _, t := range slices.Concat(lists...) {
		for _, id := range t.VMIDs() {
			switch {
			case t.Type == RestoreTask && t.succeeded(), t.Type == "qmdestroy":
				last[id] = t
			case slices.Contains(stopTasks, t.Type) && last[id].Type != RestoreTask:
				last[id] = t
			case slices.Contains(startTasks, t.Type) && t.succeeded():
				delete(last, id)
			}
		}
	}
	return last
}

// ContainerStops parses the task index, and returns when a task last stopped or restored each container. It omits a container
// that a later task started.
func ContainerStops(index []byte) map[int32]time.Time {
	last := map[int32]time.Time{}
	for _, t := range endedTasks(index, func(kind string) bool { return strings.HasPrefix(kind, "vz") }) {
		for _, id := range t.VMIDs() {
			switch t.Type {
			case "vzstop", "vzshutdown", "vzsuspend", "vzrestore":
				last[id] = t.End
			case "vzstart", "vzresume", "vzreboot", "vzcreate":
				if t.succeeded() {
					delete(last, id)
				}
			}
		}
	}
	return last
}

// LastStarts returns the UPID of the latest task that has tried to start each VM. Even a failed task may have run the VM.
func LastStarts(lists ...[]EndedTask) map[int32]string {
	last := map[int32]string{}
	for _, t := range slices.Concat(lists...) {
		if !slices.Contains(startTasks, t.Type) {
			continue
		}
		for _, id := range t.VMIDs() {
			last[id] = t.Text
		}
	}
	return last
}

// LastRestores returns when each VM was last restored from a backup. The lists must be in chronological order.
func LastRestores(lists ...[]EndedTask) map[int32]time.Time {
	last := map[int32]time.Time{}
	for _, list := range lists {
		for _, t := range list {
			if t.Type == RestoreTask && t.succeeded() {
				for _, id := range t.VMIDs() {
					last[id] = t.End
				}
			}
		}
	}
	return last
}

func (t EndedTask) succeeded() bool {
	return t.Status == "OK" || strings.HasPrefix(t.Status, "WARNINGS")
}

// BootTime returns the boot time from the content of /proc/stat.
func BootTime(stat []byte) (time.Time, bool) {
	for line := range strings.Lines(string(stat)) {
		if text, ok := strings.CutPrefix(line, "btime "); ok {
			n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
			return time.Unix(n, 0), err == nil
		}
	}
	return time.Time{}, false
}

// ActiveTasks parses /var/log/pve/tasks/active, and returns the tasks that have no end time and
// status yet ("UPID" or "UPID 0"). A killed worker stays listed, so the caller must check that its
// process exists.
func ActiveTasks(text []byte) []UPID {
	var all []UPID
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		if len(f) == 0 || len(f) > 2 {
			continue
		}
		if u, ok := ReadUPID(f[0]); ok {
			all = append(all, u)
		}
	}
	return all
}

// StartTime returns a process's start time from /proc/PID/stat: field 22, in clock ticks since
// boot. The second field may contain spaces and parentheses.
func StartTime(stat string) (ticks int64, ok bool) {
	_, afterName, ok := strings.CutLast(stat, ")")
	if !ok {
		return 0, false
	}
	f := strings.Fields(afterName)
	if len(f) < 20 {
		return 0, false
	}
	if f[0] == "Z" || f[0] == "X" {
		return 0, false // dead, but not reaped yet
	}
	n, err := strconv.ParseInt(f[19], 10, 64)
	return n, err == nil
}

// IsKVMProcess reports whether a command line (/proc/PID/cmdline) belongs to the VM's kvm process. It checks
// -pidfile, as Proxmox does, and also -id.
func IsKVMProcess(cmdline []byte, vmid int32) bool {
	argv := strings.Split(string(cmdline), "\x00")
	id := strconv.Itoa(int(vmid))
	var named, filed bool
	for i := 0; i+1 < len(argv); i++ {
		switch argv[i] {
		case "-id":
			named = named || argv[i+1] == id
		case "-pidfile":
			filed = filed || strings.HasSuffix(argv[i+1], "/run/qemu-server/"+id+".pid")
		}
	}
	return named && filed
}
