// Package k3s knows how to configure, install and check k3s. It contains the scripts that run in a
// guest, the parsers of their output, and the rules for versions and quorum.
//
// It is pure: it opens no file and no connection. The agent runs the scripts, and the planner
// decides what to do with the results.
//
// Every script is POSIX sh, and runs as root. A script that reads data from standard input is
// passed as an argument (`sudo -n sh -c SCRIPT`). No script contains a secret, because scripts show
// in the guest's process list and in sudo's log.
package k3s

import (
	"github.com/homeiac/homelab/internal/sys/sh"
)

// Role is the role of a node of the cluster.
type Role string

// The roles.
const (
	Server Role = "server"
	Agent  Role = "agent"
)

// Unit returns the systemd unit that the install script creates for the role.
func (r Role) Unit() string {
	if r == Agent {
		return "k3s-agent"
	}
	return "k3s"
}

// UninstallPath returns the path of the role's uninstall script.
func (r Role) UninstallPath() string { return "/usr/local/bin/" + r.Unit() + "-uninstall.sh" }

// Server ports that the other nodes must be able to reach.
const (
	APIPort         = 6443 // supervisor and Kubernetes API
	EtcdClientPort  = 2379
	EtcdPeerPort    = 2380
	EtcdMetricsPort = 2381 // on loopback
)

// Paths in a guest. We write the first three before the install script runs. The others belong to
// k3s.
const (
	ConfigPath  = "/etc/rancher/k3s/config.yaml"
	TokenPath   = "/etc/rancher/k3s/token"
	ScriptPath  = "/var/lib/hl/k3s-install.sh"
	BinaryPath  = "/usr/local/bin/k3s"
	ImagesDir   = "/var/lib/rancher/k3s/agent/images"
	Kubeconfig  = "/etc/rancher/k3s/k3s.yaml"
	NodePass    = "/etc/rancher/node/password"
	ServerToken = "/var/lib/rancher/k3s/server/token"
	CACerts     = "/var/lib/rancher/k3s/server/tls/server-ca.crt"
	EtcdMember  = "/var/lib/rancher/k3s/server/db/etcd/member"
	EtcdName    = "/var/lib/rancher/k3s/server/db/etcd/name"
	SQLite      = "/var/lib/rancher/k3s/server/db/state.db"
	AgentData   = "/var/lib/rancher/k3s/agent/client-ca.crt"
	AgentCA     = "/var/lib/rancher/k3s/agent/server-ca.crt"
	EtcdCA      = "/var/lib/rancher/k3s/server/tls/etcd/server-ca.crt"
	EtcdCert    = "/var/lib/rancher/k3s/server/tls/etcd/client.crt"
	EtcdKey     = "/var/lib/rancher/k3s/server/tls/etcd/client.key"
)

func quote(s string) string { return sh.Quote(s) }
