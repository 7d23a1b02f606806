package qemu

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// socketLimit bounds one short conversation with QEMU or the guest agent.
const socketLimit = 300 * time.Millisecond

// lateLimit is how long a connection stays open for an answer of QEMU that was given up.
const lateLimit = 5 * time.Second

// socketPath is the longest path that is connected to as it is; the kernel takes
// 107 characters.
const socketPath = 100

// talkLimit bounds what is read in one conversation, in bytes. The guest agent is
// the guest's: one that sends without end is not to take the host's memory.
const talkLimit = 1 << 20

// dial connects to a socket file. One whose path is too long is reached through
// its opened folder.
func dial(ctx context.Context, path string) (net.Conn, error) {
	var d net.Dialer
	if len(path) > socketPath {
		dir, err := unix.Open(filepath.Dir(path), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			return nil, err
		}
		defer unix.Close(dir)
		path = fmt.Sprintf("/proc/self/fd/%d/%s", dir, filepath.Base(path))
	}
	return d.DialContext(ctx, "unix", path)
}

// talk has one short conversation over a socket: it is given up after
// socketLimit, and closed as soon as possible. Proxmox's sockets take one client at a time.
func talk(ctx context.Context, path string, what func(*conversation) error) error {
	ctx, cancel := context.WithTimeout(ctx, socketLimit)
	defer cancel()
	conn, err := dial(ctx, path)
	if err != nil {
		return plainError(err)
	}
	c := &conversation{conn: conn, in: bufio.NewReaderSize(io.LimitReader(conn, talkLimit), 64<<10)}
	defer c.close()
	end, _ := ctx.Deadline()
	_ = conn.SetDeadline(end)
	return plainError(what(c))
}

// plainError is the error of a conversation, without addresses and paths.
func plainError(err error) error {
	var op *net.OpError
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("no answer in %d ms", socketLimit/time.Millisecond)
	case errors.As(err, &op):
		return op.Err
	}
	return err
}

// conversation is a conversation in JSON lines.
type conversation struct {
	conn net.Conn
	in   *bufio.Reader
	// owed says that QEMU has yet to answer a command.
	owed bool
}

// close ends the conversation. A busy QEMU would send a late answer to its next client, and Proxmox's
// command fails then: "received response without command id". So that answer is awaited in the background.
func (c *conversation) close() {
	if !c.owed {
		_ = c.conn.Close()
		return
	}
	go func() {
		_ = c.conn.SetDeadline(time.Now().Add(lateLimit))
		_, _ = c.receive()
		_ = c.conn.Close()
	}()
}

// message is what QEMU and the guest agent say.
type message struct {
	QMP    json.RawMessage `json:"QMP"`
	ID     json.RawMessage `json:"id"` // only in a late answer to Proxmox: our commands have none
	Event  string          `json:"event"`
	Return json.RawMessage `json:"return"`
	Error  *struct {
		Desc string `json:"desc"`
	} `json:"error"`
}

func (c *conversation) send(command string, arguments any) error {
	line, err := json.Marshal(struct {
		Execute   string `json:"execute"`
		Arguments any    `json:"arguments,omitempty"`
	}{command, arguments})
	if err != nil {
		return err
	}
	_, err = c.conn.Write(append(line, '\n'))
	return err
}

// receive reads the next message that is neither an event nor meant for another client.
func (c *conversation) receive() (message, error) {
	for {
		line, err := c.in.ReadBytes('\n')
		if err != nil {
			return message{}, err
		}
		// An agent may begin with what is left of a conversation that was broken off.
		var m message
		if json.Unmarshal(line, &m) != nil || m.Event != "" || m.ID != nil {
			continue
		}
		return m, nil
	}
}

func (c *conversation) query(command string, answer any) error {
	if err := c.send(command, nil); err != nil {
		return err
	}
	m, err := c.receive()
	switch {
	case err != nil:
		return err
	case m.Error != nil:
		return fmt.Errorf("%s: %q", command, m.Error.Desc) // quoted: it is the guest that speaks
	case answer == nil:
		return nil
	}
	return json.Unmarshal(m.Return, answer)
}

// queryStatus asks QEMU for the VM's state: running, paused, io-error...
func queryStatus(ctx context.Context, path string) (status string, err error) {
	err = talk(ctx, path, func(c *conversation) error {
		greeting, err := c.receive()
		if err != nil {
			return err
		}
		if greeting.QMP == nil {
			return errors.New("no QMP greeting")
		}
		var answer struct {
			Status string `json:"status"`
		}
		if err = c.query("qmp_capabilities", nil); err == nil {
			err = c.query("query-status", &answer)
		}
		c.owed = errors.Is(err, os.ErrDeadlineExceeded)
		if status = answer.Status; err == nil && status == "" {
			return errors.New("its answer has no status")
		}
		return err
	})
	return status, err
}

// queryAgent pings the guest agent and asks it for addresses, without loopback and
// link-local ones. An agent that answers but does not tell addresses is no error.
func queryAgent(ctx context.Context, path string) (addresses []string, err error) {
	err = talk(ctx, path, func(c *conversation) error {
		// The channel may still hold the answer to a question that somebody else
		// gave up on: it is in step when the number comes back.
		id := time.Now().UnixNano() & 0x7fffffff
		if err := c.send("guest-sync", map[string]int64{"id": id}); err != nil {
			return err
		}
		for {
			m, err := c.receive()
			if err != nil {
				return err
			}
			var got int64
			if m.Error != nil || json.Unmarshal(m.Return, &got) == nil && got == id {
				break // an agent that does not know the question is there all the same
			}
		}
		if err := c.query("guest-ping", nil); err != nil {
			return err
		}
		var interfaces []struct {
			Name      string `json:"name"`
			Addresses []struct {
				IP string `json:"ip-address"`
			} `json:"ip-addresses"`
		}
		// An agent that may not tell its addresses leaves the list empty.
		_ = c.query("guest-network-get-interfaces", &interfaces)
		for _, i := range interfaces {
			for _, a := range i.Addresses {
				ip, err := netip.ParseAddr(a.IP)
				if err != nil || i.Name == "lo" || ip.IsLinkLocalUnicast() || ip.IsUnspecified() {
					continue
				}
				addresses = append(addresses, ip.String())
			}
		}
		return nil
	})
	slices.Sort(addresses)
	return slices.Compact(addresses), err
}
