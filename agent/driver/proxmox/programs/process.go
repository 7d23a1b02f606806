package programs

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/files"
)

// process is a running or finished program, which may outlive the driver. The next driver finds it
// through its record in the state folder, even in the half second before qm registers a Proxmox
// task.
type process struct {
	call                 args.Call
	base, stdout, stderr string
	pid, start           int64
	done                 chan struct{} // closed when out is set
	out                  Output
}

// record is the on-disk description of a process.
type record struct {
	VMID  int32  `json:"vmid"`
	Other int32  `json:"other,omitempty"` // a second VM that the program works on
	PID   int64  `json:"pid"`
	Start int64  `json:"start"` // clock ticks since boot; guards against PID reuse
	Call  string `json:"call"`
}

// vmids returns the VMs that the program works on.
func (r record) vmids() []int32 {
	if r.Other == 0 {
		return []int32{r.VMID}
	}
	return []int32{r.VMID, r.Other}
}

// writeRecord writes the process's record. After a crash just before this call, qm has no record,
// but its task and its lock still reveal it.
func (p *process) writeRecord() {
	data, err := json.Marshal(record{VMID: p.call.VMID, Other: p.call.Other, PID: p.pid, Start: p.start, Call: p.call.Command()})
	if err == nil {
		_ = os.WriteFile(p.base+".run", data, 0o600)
	}
}

// removeFiles removes the record and the output files.
func (p *process) removeFiles() {
	for _, suffix := range []string{".run", ".out", ".err"} {
		_ = os.Remove(p.base + suffix)
	}
}

// runningRecords returns the records of the programs that still run on a VMID (or on any, if vmid is 0).
func (r *Runner) runningRecords(vmid int32) []record {
	entries, err := os.ReadDir(r.calls)
	if err != nil {
		return nil
	}

	var alive []record
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), ".run") {
			continue
		}
		data, err := os.ReadFile(filepath.Join(r.calls, e.Name()))
		var rec record
		if err != nil || json.Unmarshal(data, &rec) != nil {
			continue
		}
		if vmid != 0 && !slices.Contains(rec.vmids(), vmid) {
			continue
		}
		if r.host.IsProcessAlive(rec.PID, rec.Start) {
			alive = append(alive, rec)
		}
	}
	return alive
}

// sweepCalls removes the files that an earlier driver left: those of finished programs, and output
// that nobody waits for. The output may include secrets that a guest printed.
func (r *Runner) sweepCalls() {
	entries, err := os.ReadDir(r.calls)
	if err != nil {
		return
	}

	for _, e := range entries {
		path := filepath.Join(r.calls, e.Name())
		if base, ok := strings.CutSuffix(path, ".run"); ok {
			data, err := os.ReadFile(path)
			var rec record
			if err == nil && json.Unmarshal(data, &rec) == nil && !r.host.IsProcessAlive(rec.PID, rec.Start) {
				(&process{base: base}).removeFiles()
			}
			continue
		}

		info, err := e.Info()
		if err == nil && (time.Since(info.ModTime()) > 24*time.Hour || !r.isOutputFileInUse(path)) {
			_ = os.Remove(path)
		}
	}
}

// isOutputFileInUse reports whether an output file may still be read. That is so if its program has a
// record, or if the driver that started it is alive. The driver's PID is in the file name.
func (r *Runner) isOutputFileInUse(path string) bool {
	if there, err := files.Exists(strings.TrimSuffix(path, filepath.Ext(path)) + ".run"); there || err != nil {
		return true
	}
	parts := strings.Split(filepath.Base(path), "-")
	if len(parts) != 3 {
		return false
	}
	pid, err := strconv.ParseInt(parts[1], 10, 64)
	if err != nil {
		return false
	}
	_, alive := r.host.StartTime(pid)
	return alive
}
