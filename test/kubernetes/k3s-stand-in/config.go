//go:build kubernetes

package main

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"
)

const (
	serverDir = "/var/lib/rancher/k3s/server"
	agentDir  = "/var/lib/rancher/k3s/agent"
	tlsDir    = serverDir + "/tls"
	etcdDir   = serverDir + "/db/etcd"
	resetFlag = serverDir + "/db/reset-flag"

	adminKubeconfig = "/etc/rancher/k3s/k3s.yaml"
)

// config has the keys of config.yaml that the stand-in follows. It ignores the others.
type config struct {
	Name        string     `yaml:"node-name"`
	Address     netip.Addr `yaml:"node-ip"`
	Server      string     `yaml:"server"`
	TokenFile   string     `yaml:"token-file"`
	SANs        []string   `yaml:"tls-san"`
	Labels      []string   `yaml:"node-label"`
	Taints      []string   `yaml:"node-taint"`
	KubeletArgs []string   `yaml:"kubelet-arg"`

	password string // the last part of the token
}

func readConfig(file string) (config, error) {
	var c config
	text, err := readSettings(file)
	if err != nil {
		return c, err
	}
	if err := yaml.Unmarshal(text, &c); err != nil {
		return c, fmt.Errorf("%s: %w", file, err)
	}
	if !c.Address.Is4() {
		return c, errors.New("the stand-in needs an IPv4 address as node-ip")
	}
	text, err = os.ReadFile(c.TokenFile)
	token := strings.TrimSpace(string(text))
	c.password = token[strings.LastIndex(token, ":")+1:]
	return c, err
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

// write replaces a file atomically, and creates its folder.
func write(file, text string) error {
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
		return initial, write(file, initial)
	}
	text, err := os.ReadFile(file)
	return strings.TrimSpace(string(text)), err
}
