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
	"slices"
	"time"

	"github.com/homeiac/homelab/internal/sys/unixsock"
)

// socketTimeout is the timeout of one exchange with QEMU or the guest agent.
const socketTimeout = 300 * time.Millisecond

// repeatTimeout is how long a repeated query waits for a guest agent that has just failed to answer.
const repeatTimeout = 40 * time.Millisecond

// lateAnswerTimeout is how long a connection stays open to drain a late answer from QEMU.
const lateAnswerTimeout = 5 * time.Second

// maxConversationBytes is the maximum number of bytes read in one exchange. The guest controls its agent, and
// must not be able to exhaust the host's memory.
const maxConversationBytes = 1 << 20

// withConversation runs one exchange over a socket, with the timeout socketTimeout. It closes the connection as
// early as possible, because Proxmox's sockets accept one client at a time.
func withConversation(ctx context.Context, path string, what func(*conversation) error) error {
	ctx, cancel := context.WithTimeout(ctx, socketTimeout)
	defer cancel()
	conn, err := unixsock.Dial(ctx, path)
	if err != nil {
		return plainError(err)
	}
	c := &conversation{conn: conn, in: bufio.NewReaderSize(io.LimitReader(conn, maxConversationBytes), 64<<10)}
	defer c.close()
	end, _ := ctx.Deadline()
	_ = conn.SetDeadline(end)
	return plainError(what(c))
}

// plainError strips addresses and paths from a socket error.
func plainError(err error) error {
	var op *net.OpError
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("no response in %d ms", socketTimeout/time.Millisecond)
	case errors.As(err, &op):
		return op.Err
	}
	return err
}

// conversation is a connection that exchanges JSON lines.
type conversation struct {
	conn net.Conn
	in   *bufio.Reader
	// answerPending is true if QEMU has not yet answered a command.
	answerPending bool
}

// close closes the connection, after draining any outstanding answer in the background. A busy QEMU
// would otherwise send that answer to its next client, and Proxmox's command would fail with
// "received response without command id".
func (c *conversation) close() {
	if !c.answerPending {
		_ = c.conn.Close()
		return
	}
	go func() {
		_ = c.conn.SetDeadline(time.Now().Add(lateAnswerTimeout))
		_, _ = c.receive()
		_ = c.conn.Close()
	}()
}

// message is one JSON message from QEMU or the guest agent.
type message struct {
	QMP    json.RawMessage `json:"QMP"`
	ID     json.RawMessage `json:"id"` // set only in a late answer to Proxmox; our commands have no id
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
		// Skip invalid lines: the guest agent may first send the remains of an interrupted
		// exchange.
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
		return fmt.Errorf("%s: %q", command, m.Error.Desc) // quoted, because the guest controls this text
	case answer == nil:
		return nil
	}
	return json.Unmarshal(m.Return, answer)
}

// queryStatus asks QEMU for the VM's state: running, paused, io-error...
func queryStatus(ctx context.Context, path string) (status string, err error) {
	err = withConversation(ctx, path, func(c *conversation) error {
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
		c.answerPending = errors.Is(err, os.ErrDeadlineExceeded)
		status = answer.Status
		if err == nil && status == "" {
			return errors.New("its answer has no status")
		}
		return err
	})
	return status, err
}

// queryAgent pings the guest agent, and returns the guest's addresses except those of the loopback
// interface and link-local ones. It is not an error if the agent answers but reports no addresses.
// timeout limits the wait for the first answer.
func queryAgent(ctx context.Context, path string, timeout time.Duration) (addresses []string, err error) {
	err = withConversation(ctx, path, func(c *conversation) error {
		began := time.Now()
		_ = c.conn.SetReadDeadline(began.Add(timeout))

		// The channel may still hold the answer to another client's abandoned request. It is in
		// sync once our id comes back.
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
			synced := json.Unmarshal(m.Return, &got) == nil && got == id
			if m.Error != nil || synced {
				break // an agent without guest-sync has still answered
			}
		}

		_ = c.conn.SetReadDeadline(began.Add(socketTimeout))
		if err := c.query("guest-ping", nil); err != nil {
			return err
		}

		var interfaces []struct {
			Name      string `json:"name"`
			Addresses []struct {
				IP string `json:"ip-address"`
			} `json:"ip-addresses"`
		}
		// If the agent blocks this command, the list stays empty.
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
