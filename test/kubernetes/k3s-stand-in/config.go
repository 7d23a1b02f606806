//go:build kubernetes

package main

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const (
	serverDir = "/var/lib/rancher/k3s/server"
	agentDir  = "/var/lib/rancher/k3s/agent"
	tlsDir    = serverDir + "/tls"
	etcdDir   = serverDir + "/db/etcd"
	resetFlag = serverDir + "/db/reset-flag"

	adminKubeconfig = "/etc/rancher/k3s/k3s.yaml"
)

// config has the settings of a node. The stand-in accepts any flag, and ignores those that it does not know.
type config struct {
	Name    string
	Address netip.Addr
	Server  string

	args          []string // the command, the files' settings as flags, and the command line
	flags         flags
	password      string // the last part of the token
	agentPassword string // the password that a server wants from agents
}

// readConfig combines the settings as k3s does. A variable only counts if its flag is not set.
func readConfig(command string, commandLine []string) (config, error) {
	file := cmp.Or(os.Getenv("K3S_CONFIG_FILE"), parseFlags(commandLine).last("config"), "/etc/rancher/k3s/config.yaml")
	ofFiles, err := readSettings(file)
	if err != nil {
		return config{}, err
	}
	hostname, err := os.Hostname()
	if err != nil {
		return config{}, err
	}

	c := config{args: slices.Concat([]string{command}, ofFiles, commandLine)}
	c.flags = parseFlags(c.args)
	c.Name = cmp.Or(c.flags.last("node-name"), os.Getenv("K3S_NODE_NAME"), hostname)
	c.Server = cmp.Or(c.flags.last("server"), os.Getenv("K3S_URL"))
	if c.Address, err = nodeAddress(c.flags); err != nil {
		return c, err
	}

	token, err := readToken(c.flags)
	c.password = token[strings.LastIndex(token, ":")+1:]
	c.agentPassword = cmp.Or(c.flags.last("agent-token"), os.Getenv("K3S_AGENT_TOKEN"), c.password)
	return c, err
}

// nodeAddress returns node-ip, or else the address of the guest's network card.
func nodeAddress(f flags) (netip.Addr, error) {
	if address := f.last("node-ip"); address != "" {
		return netip.ParseAddr(address)
	}

	out, err := exec.Command("hostname", "--all-ip-addresses").Output()
	if err != nil {
		return netip.Addr{}, err
	}
	first, _, _ := strings.Cut(string(out), " ")
	return netip.ParseAddr(first)
}

// readToken returns the join token. A server that is given none uses the token of its last start, or a new one.
func readToken(f flags) (string, error) {
	if file := cmp.Or(f.last("token-file"), os.Getenv("K3S_TOKEN_FILE")); file != "" {
		text, err := os.ReadFile(file)
		return strings.TrimSpace(string(text)), err
	}
	if token := cmp.Or(f.last("token"), os.Getenv("K3S_TOKEN")); token != "" {
		return token, nil
	}
	return readOrCreate(serverDir+"/token", rand.Text())
}

// joinHost returns the address of the server to join through.
func (c config) joinHost() string {
	return strings.TrimSuffix(strings.TrimPrefix(c.Server, "https://"), ":6443")
}

// bootstrapKey returns the key in etcd that holds the cluster's CA.
func (c config) bootstrapKey() string { return "/bootstrap/" + hash(c.password)[:12] }

// newMemberName returns a name for an etcd member of this server.
func (c config) newMemberName() string { return c.Name + "-" + hash(rand.Text())[:8] }

func hash(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// writeFileAtomically replaces a file atomically, and creates its folder.
func writeFileAtomically(file, text string) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(file+".new", []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// readOrCreate returns the text of a file. A missing file gets the initial text.
func readOrCreate(file, initial string) (string, error) {
	if !exists(file) {
		return initial, writeFileAtomically(file, initial)
	}
	text, err := os.ReadFile(file)
	return strings.TrimSpace(string(text)), err
}
