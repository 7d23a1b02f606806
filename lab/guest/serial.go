package guest

import (
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
)

// serialPort is a VM's serial socket. As in QEMU, it takes one client at a time, and keeps no history.
type serialPort struct {
	client atomic.Pointer[net.Conn]
}

func (s *serialPort) Write(p []byte) (int, error) {
	if conn := s.client.Load(); conn != nil {
		_, _ = (*conn).Write(p) // the client may have left
	}
	return os.Stdout.Write(p)
}

// serve serves clients until l is closed. The firmware of a VM that cannot boot keeps saying so.
func (s *serialPort) serve(l net.Listener, boots bool) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		if !boots {
			fmt.Fprint(conn, "Boot failed: not a bootable disk\r\n")
		}

		s.client.Store(&conn)
		_, _ = io.Copy(io.Discard, conn) // until the client leaves
		s.client.Store(nil)
		conn.Close()
	}
}
