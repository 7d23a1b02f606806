// Package unixsock connects to Unix sockets with paths of any length.
package unixsock

import (
	"context"
	"fmt"
	"net"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// maxSocketPath is the longest socket path that Dial uses directly. The kernel's limit is 107
// characters.
const maxSocketPath = 100

// Dial connects to a Unix socket. If the path is too long, it connects through a file descriptor of
// the socket's folder.
func Dial(ctx context.Context, path string) (net.Conn, error) {
	var d net.Dialer
	if len(path) > maxSocketPath {
		dir, err := unix.Open(filepath.Dir(path), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			return nil, err
		}
		defer unix.Close(dir)
		path = fmt.Sprintf("/proc/self/fd/%d/%s", dir, filepath.Base(path))
	}
	return d.DialContext(ctx, "unix", path)
}
