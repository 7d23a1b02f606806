package pve

import (
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// taskEndpoints returns the paths of the API about tasks.
func (r *program) taskEndpoints() []schema.Endpoint {
	return []schema.Endpoint{
		{Method: "get", Pattern: "nodes/{node}/tasks", Options: schema.Schema{"limit": schema.Natural, "vmid": schema.AnyText, "source": schema.AnyText}, Run: r.apiTasks},
		{Method: "get", Pattern: "nodes/{node}/tasks/{upid}/status", Run: r.apiTaskStatus},
		{Method: "get", Pattern: "nodes/{node}/tasks/{upid}/log", Options: schema.Schema{"limit": schema.Natural, "start": schema.Natural}, Run: r.apiTaskLog},
	}
}

// apiTasks lists the newest tasks first, finished ones from the index.
func (r *program) apiTasks(p schema.Params) (any, error) {
	data, err := os.ReadFile(r.Path("var/log/pve/tasks/index"))
	if err != nil && !os.IsNotExist(err) {
		return nil, err
	}
	lines := strings.Split(strings.TrimSpace(string(data)), "\n")
	slices.Reverse(lines)

	list := []any{}
	for _, line := range lines {
		f := strings.SplitN(line, " ", 3)
		if len(f) < 3 {
			continue
		}
		if p["vmid"] != "" && strings.Split(f[0], ":")[6] != p["vmid"] {
			continue
		}

		t := taskFields(f[0])
		end, _ := strconv.ParseInt(f[1], 16, 64)
		t["endtime"] = end
		t["status"] = f[2]
		list = append(list, t)
		if int64(len(list)) == schema.IntOr(p["limit"], 50) {
			break
		}
	}
	return list, nil
}

// taskFields takes a UPID apart.
func taskFields(upid string) map[string]any {
	f := strings.Split(upid, ":")
	hex := func(s string) int64 { n, _ := strconv.ParseInt(s, 16, 64); return n }
	return map[string]any{"upid": upid, "node": f[1], "pid": hex(f[2]), "pstart": hex(f[3]), "starttime": hex(f[4]),
		"type": f[5], "id": f[6], "user": f[7]}
}

func (r *program) checkUPID(upid string) error {
	if f := strings.Split(upid, ":"); len(f) != 9 || f[0] != "UPID" || f[4] == "" {
		return fail.BadParam(2, "upid", "unable to parse worker upid")
	}
	if _, err := os.Stat(r.TaskLog(upid)); err != nil {
		return fail.BadParam(2, "upid", "no such task")
	}
	return nil
}

func (r *program) apiTaskStatus(p schema.Params) (any, error) {
	upid := p["upid"]
	if err := r.checkUPID(upid); err != nil {
		return nil, err
	}
	t := taskFields(upid)
	t["status"] = "running"
	data, err := os.ReadFile(r.TaskLog(upid))
	if err != nil {
		return nil, err
	}

	lines := strings.Split(strings.TrimSpace(string(data)), "\n")
	last, ended := strings.CutPrefix(lines[len(lines)-1], "TASK ")
	switch {
	case ended:
		t["status"] = "stopped"
		t["exitstatus"] = strings.TrimPrefix(last, "ERROR: ")
	case !node.TaskRuns(upid):
		t["status"] = "stopped"
		t["exitstatus"] = "unexpected status"
	}
	return t, nil
}

func (r *program) apiTaskLog(p schema.Params) (any, error) {
	if err := r.checkUPID(p["upid"]); err != nil {
		return nil, err
	}
	data, err := os.ReadFile(r.TaskLog(p["upid"]))
	if err != nil {
		return nil, err
	}
	list := []any{}
	for i, line := range strings.Split(strings.TrimSuffix(string(data), "\n"), "\n") {
		list = append(list, map[string]any{"n": i + 1, "t": line})
	}
	return list, nil
}
