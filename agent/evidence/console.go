package evidence

import (
	"cmp"
	"context"
	"io"
	"sync"
	"time"

	"github.com/homeiac/homelab/internal/sys/unixsock"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/text/redact"
)

const (
	// consoleTimeout frees the console of a VM whose boot no step has waited for. The socket takes only one client.
	consoleTimeout = 30 * time.Minute
	// socketPoll is how often the socket is tried until QEMU has created it. The socket keeps no history.
	socketPoll = 50 * time.Millisecond
)

// consoles records the serial consoles of VMs that boot.
type consoles struct {
	mu     sync.Mutex
	byVMID map[int32]*recording
}

type recording struct {
	stop context.CancelFunc
	done chan struct{}
	end  []byte
}

// record reads a VM's console in the background, until stop is called.
func (c *consoles) record(ctx context.Context, vmid int32, socket string) {
	c.stop(vmid)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), consoleTimeout)
	r := &recording{stop: cancel, done: make(chan struct{})}
	go r.read(ctx, socket)

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byVMID == nil {
		c.byVMID = map[int32]*recording{}
	}
	c.byVMID[vmid] = r
}

// stop returns the end of what a VM's console has printed, or "" if it was not recorded.
func (c *consoles) stop(vmid int32) string {
	c.mu.Lock()
	r := c.byVMID[vmid]
	delete(c.byVMID, vmid)
	c.mu.Unlock()
	if r == nil {
		return ""
	}

	r.stop()
	<-r.done
	return cmp.Or(string(r.end), "(no output)")
}

func (r *recording) read(ctx context.Context, socket string) {
	defer close(r.done)

	wait.Until(ctx, socketPoll, consoleTimeout, func() bool {
		conn, err := unixsock.Dial(ctx, socket)
		if err != nil {
			return false
		}
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		_, _ = io.Copy(r, conn) // until the VM or the recording stops
		return true
	})
}

func (r *recording) Write(p []byte) (int, error) {
	r.end = append(r.end, p...)
	r.end = r.end[max(0, len(r.end)-redact.MaxLogBytes):]
	return len(p), nil
}
