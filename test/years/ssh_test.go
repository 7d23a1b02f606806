package years

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"net"
	"path"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/crypto/ssh"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/sshexec"
)

// sshd is the SSH server of all guests. It only completes handshakes, because guests.Run takes the commands.
type sshd struct {
	key      ssh.Signer
	listener *bufconn.Listener
}

func newSSHD() sshd {
	_, private, err := ed25519.GenerateKey(nil)
	check(err)
	d := sshd{key: must(ssh.NewSignerFromKey(private)), listener: bufconn.Listen(8 << 10)}

	cfg := &ssh.ServerConfig{NoClientAuth: true, KeyExchanges: []string{ssh.KeyExchangeCurve25519}}
	cfg.AddHostKey(d.key)
	go func() {
		for {
			go serveSSH(must(d.listener.Accept()), cfg)
		}
	}()
	return d
}

func serveSSH(conn net.Conn, cfg *ssh.ServerConfig) {
	_, channels, requests, err := ssh.NewServerConn(conn, cfg)
	if err != nil {
		return
	}

	go ssh.DiscardRequests(requests)
	for channel := range channels {
		_ = channel.Reject(ssh.Prohibited, "the model has no sessions or tunnels")
	}
}

func (d sshd) publicKey() string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(d.key.PublicKey())))
}

// guestConn is a connection to a guest. Its remote address tells Run which VM that is.
type guestConn struct {
	net.Conn
	vm *memorytest.VM
}

func (c guestConn) RemoteAddr() net.Addr { return c }
func (guestConn) Network() string        { return "tcp" }
func (guestConn) String() string         { return subnet + "0:22" }

// Dial reaches the VM that has an address. If several have it, a host's own VM answers first.
func (g *guests) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	ip, _, _ := net.SplitHostPort(address)
	var found *memorytest.VM
	g.w.withLock(func() {
		for _, h := range slices.Concat(g.w.hosts, []*host{g.host}) {
			for _, v := range h.SortedVMs() {
				if e := g.w.entryOf(v); e != nil && e.address == ip && g.w.answers(v) {
					found = v
				}
			}
		}
	})
	if found == nil {
		return nil, syscall.EHOSTUNREACH
	}

	conn, err := g.w.sshd.listener.DialContext(ctx)
	return guestConn{conn, found}, err
}

func (*guests) DialOption() grpc.DialOption { return grpc.EmptyDialOption{} }

func (g *guests) Run(_ context.Context, client *ssh.Client, c sshexec.Command, _ sshexec.ErrorTexts) (int, error) {
	conn, _ := client.RemoteAddr().(guestConn)
	output, err := g.w.runScript(conn.vm, c.Line)
	if err == nil && output != "" {
		_, err = io.WriteString(c.Stdout, output)
	}
	return 0, err
}

// runScript answers the few scripts whose output the agent's steps on VMs and its file lists read. Any other script succeeds silently. It waits.
func (w *world) runScript(v *memorytest.VM, script string) (output string, err error) {
	defer w.lock()()
	e := w.entryOf(v)
	if e == nil || !isUp(v) {
		return "", errdefs.Errorf(errdefs.ErrUnavailable, "the guest does not answer")
	}

	if !w.answers(v) {
		return "", errdefs.Unknownf("ssh: timeout")
	}

	s := w.systemOf(v)
	switch {
	case strings.Contains(script, "cat /proc/sys/kernel/hostname /etc/machine-id"):
		return e.name + "\n" + s.machineID + "\n", nil
	case strings.Contains(script, "/etc/ssh/ssh_host_*_key.pub") && generationOf(v) == "0":
		return fmt.Sprintf("%s\n%s\nhostname: %s\n", s.machineID, w.sshd.publicKey(), e.name), nil
	case strings.Contains(script, "/etc/ssh/ssh_host_*_key.pub"):
		return fmt.Sprintf("%s\n%s\nhostname: %s\ninstance-id: %s\n", s.machineID, w.sshd.publicKey(), e.name, s.instanceID), nil
	case strings.Contains(script, "-printf"):
		words := strings.Fields(script)
		return w.find(v, strings.Trim(words[len(words)-1], "'"), strings.Contains(script, "-maxdepth 1")), nil
	}
	return "", nil
}

// find prints the records of a file list for a path.
func (w *world) find(v *memorytest.VM, top string, isShallow bool) string {
	e := w.entryOf(v)
	data := w.dataOf(v)
	if data == nil {
		return ""
	}

	var out strings.Builder
	printRecord := func(kind byte, size int, name string) {
		isBelow := path.Dir(name) == top || (!isShallow && strings.HasPrefix(name, top+"/"))
		if name == top || isBelow {
			fmt.Fprintf(&out, "%c %d %d %[3]d %s\x00", kind, size, data.Origin.Unix(), name)
		}
	}
	printRecord('d', 4096, e.mount)
	printRecord('d', 4096, e.folder())
	for _, file := range data.Files {
		printRecord('f', fileBytes+file, e.folder()+"/"+fileName(file))
	}
	return out.String()
}

// execByGuestAgent waits.
func (w *world) execByGuestAgent(v *memorytest.VM, req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
	output, err := w.runScript(v, strings.Join(req.GetArgv(), " "))
	return &driverv1.ExecResponse{Stdout: []byte(output)}, err
}
