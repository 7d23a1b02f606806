package lab

import (
	"errors"
	"fmt"
	"hash/fnv"
	"net"
	"os"

	"github.com/homeiac/homelab/internal/sys/loopback"
)

// claimNetwork prefers a network that depends on the folder, so that a new lab there has the addresses of the last.
func claimNetwork(dir string) (loopback.Network, error) {
	h := fnv.New32a()
	_, _ = h.Write([]byte(dir))
	n, err := loopback.Claim(fmt.Sprintf("127.%d.%d", 1+h.Sum32()%254, (h.Sum32()>>8)%256))
	if errors.Is(err, loopback.ErrTaken) {
		return loopback.Pick()
	}
	return n, err
}

// reserveNetwork hands the claim of the lab's network to a process that does nothing else. So the network stays the
// lab's until Down, also while all its machines are off.
func (l *Lab) reserveNetwork() error {
	if _, ok := l.findProcess(func(argv []string) bool { return len(argv) > 1 && argv[1] == "network" }); ok {
		return nil
	}
	if l.claim == nil {
		n, err := loopback.Claim(l.Net)
		if err != nil {
			return fmt.Errorf("%w; end that one, or start this lab in a new folder", err)
		}
		l.claim = n.Claim
	}
	defer l.claim.Close()
	return l.startDaemonWith(inherited{files: []*os.File{l.claim}}, "network", "hl-lab", "network", "--dir", l.Dir)
}

func portFree(address string, port int) bool {
	ln, err := net.Listen("tcp", net.JoinHostPort(address, fmt.Sprint(port)))
	if err != nil {
		return false
	}
	return ln.Close() == nil
}
