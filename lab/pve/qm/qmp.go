package qm

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/homeiac/homelab/lab/pve/fail"
)

// socketMax is the longest path that is dialled as it is; the system's own
// limit is 107.
const socketMax = 100

// dialSocket connects to a unix socket, also at a long path.
func dialSocket(path string, timeout time.Duration) (net.Conn, error) {
	if len(path) > socketMax {
		dir, err := os.Open(filepath.Dir(path))
		if err != nil {
			return nil, err
		}
		defer dir.Close()
		path = fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path))
	}
	return net.DialTimeout("unix", path, timeout)
}

// qmpError is QEMU's own refusal of a command.
type qmpError struct {
	Class string `json:"class"`
	Desc  string `json:"desc"`
}

func (e *qmpError) Error() string { return e.Desc }

// errNoAnswer means that a socket sent no greeting or answer in time: another client is connected, or the process hangs.
var errNoAnswer = errors.New("no answer")

// jsonConn is a QMP or guest-agent connection.
type jsonConn struct {
	net.Conn
	dec *json.Decoder
}

func (c *jsonConn) call(command string, arguments any) (json.RawMessage, error) {
	msg := map[string]any{"execute": command}
	if arguments != nil {
		msg["arguments"] = arguments
	}
	data, err := json.Marshal(msg)
	if err != nil {
		return nil, err
	}
	if _, err := c.Write(append(data, '\n')); err != nil {
		return nil, errNoAnswer
	}

	for {
		var reply struct {
			Return json.RawMessage `json:"return"`
			Error  *qmpError       `json:"error"`
			Event  string          `json:"event"`
		}
		if err := c.dec.Decode(&reply); err != nil {
			return nil, errNoAnswer
		}
		switch {
		case reply.Error != nil:
			return nil, reply.Error
		case reply.Return != nil:
			return reply.Return, nil
		}
	}
}

// qmp sends one command over a connection of its own and closes it at once:
// the socket has room for one client.
func (r *VMs) qmp(vmid string, limit time.Duration, command string, arguments any) (json.RawMessage, error) {
	conn, err := dialSocket(r.RunFile(vmid, "qmp"), limit)
	if err != nil {
		return nil, errNoAnswer
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(limit))

	c := &jsonConn{Conn: conn, dec: json.NewDecoder(bufio.NewReader(conn))}
	var greeting map[string]json.RawMessage
	if err := c.dec.Decode(&greeting); err != nil || greeting["QMP"] == nil {
		return nil, errNoAnswer
	}
	if _, err := c.call("qmp_capabilities", nil); err != nil {
		return nil, err
	}
	return c.call(command, arguments)
}

// monitor sends a QMP command for a verb of qm, with the errors that one gives.
func (r *VMs) monitor(vmid, command string, arguments any) (json.RawMessage, error) {
	if r.RunningPID(vmid) == 0 {
		return nil, fail.With(2, "VM %s not running", vmid)
	}
	got, err := r.qmp(vmid, r.Timeouts().QMPConnect, command, arguments)
	var q *qmpError
	switch {
	case errors.As(err, &q):
		return nil, fail.With(29, "VM %s qmp command '%s' failed - %s", vmid, command, q.Desc)
	case err != nil:
		return nil, fail.With(255, "VM %s qmp command '%s' failed - unable to connect to VM %s qmp socket - timeout after 51 retries", vmid, command, vmid)
	}
	return got, nil
}

// sendDeviceCommand sends a QMP command that plugs or unplugs. The simulated kvm need not
// know devices: a command it does not have is as good as done.
func (r *VMs) sendDeviceCommand(vmid, command string, arguments any) error {
	_, err := r.qmp(vmid, r.Timeouts().QMPConnect, command, arguments)
	var q *qmpError
	if errors.As(err, &q) && q.Class == "CommandNotFound" {
		return nil
	}
	if errors.As(err, &q) {
		return fail.With(255, "VM %s qmp command '%s' failed - %s", vmid, command, q.Desc)
	}
	if err != nil {
		return fail.With(255, "VM %s qmp command '%s' failed - unable to connect to VM %s qmp socket - timeout after 51 retries", vmid, command, vmid)
	}
	return nil
}

// qmpStatus returns QEMU's run state, or "running" when it does not answer in time,
// as qm status says.
func (r *VMs) qmpStatus(vmid string) string {
	got, err := r.qmp(vmid, r.Timeouts().QMPStatus, "query-status", nil)
	var s struct {
		Status string `json:"status"`
	}
	if err != nil || json.Unmarshal(got, &s) != nil || s.Status == "" {
		return "running"
	}
	return s.Status
}

// callGuestAgent sends one command to the guest agent. It returns errNoAnswer if no agent answers.
func (r *VMs) callGuestAgent(vmid string, limit time.Duration, command string, arguments any) (json.RawMessage, error) {
	conn, err := dialSocket(r.RunFile(vmid, "qga"), limit)
	if err != nil {
		return nil, errNoAnswer
	}
	defer conn.Close()
	c := &jsonConn{Conn: conn, dec: json.NewDecoder(bufio.NewReader(conn))}
	_ = conn.SetDeadline(time.Now().Add(min(limit, r.Timeouts().Agent)))
	if _, err := c.call("guest-ping", nil); err != nil {
		return nil, errNoAnswer
	}
	_ = conn.SetDeadline(time.Now().Add(limit))
	return c.call(command, arguments)
}
