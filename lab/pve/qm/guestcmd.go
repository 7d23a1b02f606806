package qm

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// withAgent sends a command to the guest agent of a VM that must have one.
func (r *VMs) withAgent(vmid, command string, arguments any) (any, error) {
	c, err := r.loadConfig(vmid)
	if err != nil {
		return nil, err
	}
	if r.RunningPID(vmid) == 0 {
		return nil, fail.With(2, "VM %s is not running", vmid)
	}
	if !agentEnabled(c.main) {
		return nil, fail.With(255, "No QEMU guest agent configured")
	}

	raw, err := r.callGuestAgent(vmid, 10*r.Timeouts().Agent, command, arguments)
	var q *qmpError
	switch {
	case errors.As(err, &q) && strings.ContainsFunc(q.Desc, func(c rune) bool { return c > 255 }):
		return nil, fail.With(29, "Wide character in die at /usr/share/perl5/PVE/RESTHandler.pm line 1131.\nAgent error: %s", q.Desc)
	case errors.As(err, &q):
		return nil, fail.With(29, "Agent error: %s", q.Desc)
	case err != nil:
		return nil, fail.With(255, "QEMU guest agent is not running")
	}

	var v any
	d := json.NewDecoder(strings.NewReader(string(raw)))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	return v, nil
}

// guestCmd implements qm guest cmd, and qm agent.
func (r *VMs) guestCmd(p schema.Params) error {
	v, err := r.withAgent(p["vmid"], "guest-"+p["command"], nil)
	if err != nil {
		return err
	}
	switch p["command"] {
	case "ping", "shutdown":
		return nil
	}
	r.Printf("%s\n", node.PerlJSON(v))
	return nil
}

// guestExec implements qm guest exec. The guest command's exit code is in the output;
// the program's own is 0.
func (r *VMs) guestExec(p schema.Params) error {
	argv := strings.Split(p["extra-args"], "\x00")
	if argv[0] == "" {
		return fail.BadParam(2, "command", "property is missing and it is not optional")
	}

	args := map[string]any{"path": argv[0], "arg": append([]string{}, argv[1:]...), "capture-output": true}
	if p.On("pass-stdin") {
		data, err := io.ReadAll(r.Stdin)
		if err != nil {
			return err
		}
		args["input-data"] = base64.StdEncoding.EncodeToString(data)
	}
	v, err := r.withAgent(p["vmid"], "guest-exec", args)
	if err != nil {
		return err
	}

	started, _ := v.(map[string]any)
	pid := started["pid"]
	if s, ok := p["synchronous"]; ok && s == "0" {
		r.Printf("%s\n", node.PerlJSON(map[string]any{"pid": pid}))
		return nil
	}

	limit := seconds(p["timeout"], 30*time.Second)
	begin := r.Now()
	for limit == 0 || r.Now().Sub(begin) < limit {
		out, err := r.execStatus(p["vmid"], pid)
		if err != nil {
			return err
		}
		if fmt.Sprint(out["exited"]) == "1" {
			r.Printf("%s\n", node.PerlJSON(out))
			return nil
		}
		if err := r.Sleep(100 * time.Millisecond); err != nil {
			return err
		}
	}

	r.Printf("%s\n", node.PerlJSON(map[string]any{"pid": pid}))
	r.Warnf("timeout reached, returning pid\n")
	return nil
}

// execStatus asks for a command's outcome: output decoded, booleans as 0 and 1.
func (r *VMs) execStatus(vmid string, pid any) (map[string]any, error) {
	v, err := r.withAgent(vmid, "guest-exec-status", map[string]any{"pid": pid})
	if err != nil {
		return nil, err
	}

	out, _ := v.(map[string]any)
	for k, v := range out {
		switch v := v.(type) {
		case bool:
			out[k] = map[bool]int{true: 1}[v]
		case string:
			if k == "out-data" || k == "err-data" {
				data, err := base64.StdEncoding.DecodeString(v)
				if err != nil {
					return nil, err
				}
				out[k] = string(data)
			}
		}
	}
	return out, nil
}

// guestExecStatus implements qm guest exec-status.
func (r *VMs) guestExecStatus(p schema.Params) error {
	out, err := r.execStatus(p["vmid"], schema.IntOr(p["pid"], 0))
	if err != nil {
		return err
	}
	r.Printf("%s\n", node.PerlJSON(out))
	return nil
}

// guestPasswd implements qm guest passwd.
func (r *VMs) guestPasswd(p schema.Params) error {
	_, err := r.withAgent(p["vmid"], "guest-set-user-password", map[string]any{
		"username": p["username"], "password": base64.StdEncoding.EncodeToString([]byte(p["password"])), "crypted": p.On("crypted"),
	})
	return err
}

// apiFileRead reads a file of the guest through its agent.
func (r *VMs) apiFileRead(p schema.Params) (any, error) {
	handle, err := r.withAgent(p["vmid"], "guest-file-open", map[string]any{"path": p["file"], "mode": "rb"})
	if err != nil {
		return nil, err
	}
	v, err := r.withAgent(p["vmid"], "guest-file-read", map[string]any{"handle": handle, "count": 1 << 20})
	if err != nil {
		return nil, err
	}
	_, err = r.withAgent(p["vmid"], "guest-file-close", map[string]any{"handle": handle})
	if err != nil {
		return nil, err
	}

	got, _ := v.(map[string]any)
	text, _ := got["buf-b64"].(string)
	data, err := base64.StdEncoding.DecodeString(text)
	return map[string]any{"content": string(data)}, err
}

// apiFileWrite writes a file of the guest through its agent.
func (r *VMs) apiFileWrite(p schema.Params) (any, error) {
	handle, err := r.withAgent(p["vmid"], "guest-file-open", map[string]any{"path": p["file"], "mode": "wb"})
	if err != nil {
		return nil, err
	}
	content := p["content"]
	if e, ok := p["encode"]; !ok || e == "1" {
		content = base64.StdEncoding.EncodeToString([]byte(content))
	}
	if _, err := r.withAgent(p["vmid"], "guest-file-write", map[string]any{"handle": handle, "buf-b64": content}); err != nil {
		return nil, err
	}
	_, err = r.withAgent(p["vmid"], "guest-file-close", map[string]any{"handle": handle})
	return nil, err
}

// sendKey implements qm sendkey.
func (r *VMs) sendKey(p schema.Params) error {
	vmid := p["vmid"]
	if _, err := r.loadConfig(vmid); err != nil {
		return err
	}
	if r.RunningPID(vmid) == 0 {
		return fail.With(255, "VM %s not running", vmid)
	}

	raw, err := r.monitor(vmid, "human-monitor-command", map[string]any{"command-line": "sendkey " + p["key"]})
	if err != nil {
		return err
	}
	var said string
	if json.Unmarshal(raw, &said) == nil && strings.TrimSpace(said) != "" {
		return fail.With(29, "%s", strings.TrimSuffix(said, "\n"))
	}
	return nil
}

// hmp implements qm monitor: lines of standard input go to QEMU's human monitor.
func (r *VMs) hmp(p schema.Params) error {
	vmid := p["vmid"]
	if _, err := r.loadConfig(vmid); err != nil {
		return err
	}

	r.Printf("Entering QEMU Monitor for VM %s - type 'help' for help\n", vmid)
	data, err := io.ReadAll(r.Stdin)
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(data)) {
		line = strings.TrimRight(line, "\r\n")
		fmt.Fprintf(r.Stderr, "qm> %s\n", line)
		if line == "quit" || line == "q" {
			return nil
		}
		if r.RunningPID(vmid) == 0 {
			r.Printf("ERROR: VM %s not running\n", vmid)
			continue
		}

		raw, err := r.monitor(vmid, "human-monitor-command", map[string]any{"command-line": line})
		if err != nil {
			r.Printf("ERROR: %v\n", err)
			continue
		}
		var said string
		if json.Unmarshal(raw, &said) == nil && said != "" {
			r.Printf("%s", said)
		}
	}
	return nil
}

// terminal implements qm terminal, as far as it can be refused.
func (r *VMs) terminal(p schema.Params) error {
	if _, err := r.loadConfig(p["vmid"]); err != nil {
		return err
	}
	if r.RunningPID(p["vmid"]) == 0 {
		return fail.With(2, "VM %s not running", p["vmid"])
	}
	return fail.NotSimulated("serial terminals")
}

// vncProxy implements qm vncproxy, which needs a ticket in the environment.
func (r *VMs) vncProxy(p schema.Params) error {
	if _, err := r.loadConfig(p["vmid"]); err != nil {
		return err
	}
	return fail.With(2, "LC_PVE_TICKET not set, VNC proxy without password is forbidden")
}
