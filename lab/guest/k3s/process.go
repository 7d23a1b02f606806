// Package k3s simulates k3s in a lab guest: the command, the install script, the supervisor, and the part of
// the Kubernetes API that nodes and kubectl need. Each server runs a real etcd member, so membership,
// learners, quorum and stale members are etcd's own behaviour. The rest follows k3s's sources and messages.
// Pods are simulated, and no container runs.
package k3s

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/lab/guest/shell"
	"github.com/homeiac/homelab/lab/guest/system"
	"github.com/homeiac/homelab/lab/guest/tree"
)

// Ports of a server.
const (
	portAPI        = 6443
	portEtcd       = 2379
	portEtcdPeer   = 2380
	passwordFile   = "/etc/rancher/node/password"
	kubeconfigFile = "/etc/rancher/k3s/k3s.yaml"
)

// process is one running "k3s server" or "k3s agent".
type process struct {
	o       *system.OS
	v       *tree.View
	cfg     config
	args    []string // for the annotation k3s.io/node-args
	out     io.Writer
	version string // "v1.35.0+k3s1"
	name    string // of the node
	addr    string // of the guest
	sqlite  bool
}

func (p *process) logf(level, format string, a ...any) {
	fmt.Fprintf(p.out, "time=%q level=%s msg=%q\n", time.Now().UTC().Format(time.RFC3339), level, fmt.Sprintf(format, a...))
}

func (p *process) info(format string, a ...any) { p.logf("info", format, a...) }

// newProcess does the setup that servers and agents share.
func newProcess(c *shell.Call, o *system.OS, role string, args []string) (*process, error) {
	p := &process{o: o, v: o.FS(), out: c.Stderr, version: c.Rest}
	if c.User.UID != 0 {
		return p, errors.New("server must run as root, or with --rootless and/or --disable-agent")
	}

	cfg, recorded, err := readConfig(p.v, role, args, c.Env)
	if err != nil {
		return p, err
	}
	p.cfg = cfg
	p.args = append([]string{role}, recorded...)
	p.name = strings.ToLower(cfg.get("node-name"))
	if p.name == "" {
		p.name = strings.ToLower(o.Hostname())
	}

	p.addr = o.Address()
	if p.addr == "" {
		return p, errors.New("no default routes found in \"/proc/net/route\" or \"/proc/net/ipv6_route\"")
	}
	if name := cfg.get("flannel-iface"); name != "" && !p.o.HasInterface(name) {
		return p, fmt.Errorf("unable to find interface %s: no such network interface", name)
	}
	if ip := cfg.list("node-ip"); len(ip) > 0 && !slices.Contains(ip, p.addr) {
		return p, fmt.Errorf("node-ip %s is not an address of this host", strings.Join(ip, ","))
	}
	if err := errors.Join(cfg.checkAddressFamilies(), p.checkKernelFlags()); err != nil {
		return p, err
	}

	if cfg.isEnabled("with-node-id") {
		id, err := p.nodeID()
		if err != nil {
			return p, err
		}
		p.name += "-" + id
	}
	p.info("Starting k3s %s %s (%s)", role, p.version, commit)
	return p, p.chooseResolvConf(cmp.Or(cfg.get("resolv-conf"), c.Env["K3S_RESOLV_CONF"]))
}

func (p *process) nodeID() (string, error) {
	const file = "/etc/rancher/node/id"
	if b, err := p.v.ReadFile(file); err == nil {
		return strings.TrimSpace(string(b)), nil
	}
	id := randomHex(4)
	return id, p.v.Put(file, []byte(id+"\n"), 0o600)
}

// nodePassword proves the name of this node. It stays when k3s is uninstalled.
func (p *process) nodePassword() (string, error) {
	if b, err := p.v.ReadFile(passwordFile); err == nil && strings.TrimSpace(string(b)) != "" {
		return strings.TrimSpace(string(b)), nil
	}
	s := randomHex(16)
	return s, p.v.Put(passwordFile, []byte(s+"\n"), 0o600)
}

func ms(n int) time.Duration { return time.Duration(n) * time.Millisecond }

// commit is what "k3s --version" shows behind the version.
const commit = "abcdef12"
