package lab

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"
	"mvdan.cc/sh/v3/shell"

	"github.com/homeiac/homelab/lab/guest/sshd"
	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
)

// hostsSSHConfig lets ssh and hlctl log in to the hosts, and keeps them away from the user's own files.
const hostsSSHConfig = `Port %d
IdentityFile "%s"
IdentitiesOnly yes
UserKnownHostsFile "%s"
`

// labKey returns the key with which the lab's user logs in.
func (l *Lab) labKey() (text []byte, signer ssh.Signer, err error) {
	if text, err = os.ReadFile(l.path("pki", "id_ed25519")); err == nil {
		signer, err = ssh.ParsePrivateKey(text)
	}
	return text, signer, err
}

// hostKey derives a host's SSH key from the lab's key, so that it needs no file.
func (l *Lab) hostKey(name string) (ssh.Signer, error) {
	text, _, err := l.labKey()
	if err != nil {
		return nil, err
	}
	seed := sha256.Sum256(append(text, name...))
	return ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(seed[:]))
}

func (l *Lab) hostSSHAddress(i int) string {
	return net.JoinHostPort(l.hostAddress(i), strconv.Itoa(hostSSHPort))
}

// writeHostsSSH writes hosts.ssh_config, and the hosts' keys into the file that it names.
func (l *Lab) writeHostsSSH() error {
	var known []byte
	for i, name := range l.HostNames() {
		key, err := l.hostKey(name)
		if err != nil {
			return err
		}
		known = fmt.Appendln(known, knownhosts.Line([]string{l.hostSSHAddress(i + 1)}, key.PublicKey()))
	}
	config := fmt.Appendf(nil, hostsSSHConfig, hostSSHPort, l.path("pki", "id_ed25519"), l.path("pki", "known_hosts"))
	return errors.Join(writeFile(l.path("pki", "known_hosts"), known, 0o600), writeFile(l.path("hosts.ssh_config"), config, 0o600))
}

// serveSSH lets root log in with the lab's key.
func (m *Machine) serveSSH(ctx context.Context) error {
	if m.host.Config().Own {
		return nil // such a machine has a real sshd
	}

	i, err := m.lab.hostIndex(m.name)
	if err != nil {
		return err
	}
	_, user, err := m.lab.labKey()
	if err != nil {
		return err
	}
	key, err := m.lab.hostKey(m.name)
	if err != nil {
		return err
	}

	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", m.lab.hostSSHAddress(i))
	if err != nil {
		return err
	}
	s := &sshd.Server{
		HostKeys: []ssh.Signer{key}, Run: m.runAsRoot, Log: func(string) {},
		Authorized: func(name string) []ssh.PublicKey {
			if name != "root" {
				return nil
			}
			return []ssh.PublicKey{user.PublicKey()}
		},
		Dial: func(context.Context, string, int) (net.Conn, error) {
			return nil, errors.New("administratively prohibited")
		},
	}
	return s.Serve(ctx, ln)
}

// runAsRoot runs one command of the few that read a host, or that an administrator tries on it. There is no shell,
// and nothing can be installed.
func (m *Machine) runAsRoot(ctx context.Context, _, command string, stdin io.Reader, stdout, stderr io.Writer) int {
	argv, err := shell.Fields(command, func(string) string { return "" })
	h, openErr := pve.Open(m.lab.hostDir(m.name))
	switch line := strings.Join(argv, " "); {
	case err != nil || openErr != nil:
		err = errors.Join(err, openErr)
	case line == "id -u":
		fmt.Fprintln(stdout, 0)
	case line == "systemctl stop pveproxy":
		err = m.lab.closeAPI(m.name, true)
	case line == "systemctl start pveproxy":
		err = m.lab.closeAPI(m.name, false)
	case len(argv) == 2 && argv[0] == "cat" && strings.HasPrefix(path.Clean(argv[1]), "/etc/pve/"):
		var text []byte
		text, err = os.ReadFile(h.Path(argv[1]))
		_, _ = stdout.Write(text)
	case len(argv) == 3 && argv[0] == "mv" && strings.HasPrefix(path.Clean(argv[1]), "/etc/pve/nodes/"):
		err = moveConfiguration(h, argv[1], argv[2])
	case len(argv) == 3 && argv[0] == "pvecm":
		err = m.lab.runPvecm(h, argv[1], argv[2])
	case len(argv) > 0 && slices.Contains([]string{"qm", "vzdump", "qmrestore"}, argv[0]):
		return m.lab.runAs(ctx, "admin", m.name, argv[0], argv[1:], nil, stdout, stderr)
	case len(argv) > 0 && slices.Contains([]string{"pvesh", "pvesm", "pveversion"}, argv[0]):
		return h.Run(ctx, argv, stdin, stdout, stderr)
	default:
		fmt.Fprintf(stderr, "the lab's hosts do not simulate: %s\n", command)
		return 127
	}

	if err != nil {
		fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}

// moveConfiguration implements mv for a file in /etc/pve.
func moveConfiguration(h *pve.Host, from, to string) error {
	if err := errors.Join(h.CheckQuorum(), os.MkdirAll(h.Path("root"), 0o700)); err != nil {
		return err
	}

	to = h.Path(path.Join("/", to))
	if info, err := os.Stat(to); err == nil && info.IsDir() {
		to = path.Join(to, path.Base(from))
	}
	return errors.Join(os.Rename(h.Path(path.Clean(from)), to), node.Refresh(h.Pmxcfs()))
}
