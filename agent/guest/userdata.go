package guest

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit"
	"github.com/homeiac/homelab/internal/guestos/cloudinit/yamlnode"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/text/yamlsyntax"
)

// UserData is the input for a guest's cloud-init user-data. It has no join token, because the
// snippet stays on the host as long as the guest exists.
type UserData struct {
	Hostname       string
	User           string
	AuthorizedKeys []string // the users' keys and the agent's key
	HostKey        HostKey
	K3s            bool      // prepare the kernel for k3s
	Proxy          k3s.Proxy // for the packages of the first boot
	AwaitsAgent    bool      // see BootNeedsAgent
	MountScript    string    // runs first in bootcmd; may be empty
	// Custom is the user's own cloud-init configuration, or nil. See package cloudinit.
	Custom *cloudinit.Config
}

// cloudConfig is the subset of cloud-config that we use. Its field order is the output order.
type cloudConfig struct {
	Hostname         string      `yaml:"hostname"`
	FQDN             string      `yaml:"fqdn"`
	PreserveHostname bool        `yaml:"preserve_hostname"`
	ManageEtcHosts   string      `yaml:"manage_etc_hosts"`
	Locale           string      `yaml:"locale"`
	Users            []cloudUser `yaml:"users"`
	SSHPwauth        bool        `yaml:"ssh_pwauth"`
	SSHDeletekeys    bool        `yaml:"ssh_deletekeys"`
	SSHKeys          sshKeys     `yaml:"ssh_keys"`
	Bootcmd          [][]string  `yaml:"bootcmd,omitempty"`
	WriteFiles       []cloudFile `yaml:"write_files,omitempty"`
	Runcmd           [][]string  `yaml:"runcmd"`
}

type cloudUser struct {
	Name              string   `yaml:"name"`
	Shell             string   `yaml:"shell"`
	LockPasswd        bool     `yaml:"lock_passwd"`
	Sudo              string   `yaml:"sudo"`
	SSHAuthorizedKeys []string `yaml:"ssh_authorized_keys"`
}

type sshKeys struct {
	Ed25519Private string `yaml:"ed25519_private"`
	Ed25519Public  string `yaml:"ed25519_public"`
}

type cloudFile struct {
	Path        string `yaml:"path"`
	Permissions string `yaml:"permissions"`
	Content     string `yaml:"content"`
}

// Kernel modules and settings that k3s and the pod network need. The k3s unit loads the modules
// too, but loading them at boot reveals a missing module early.
const (
	k3sModules = "br_netfilter\noverlay\n"
	k3sSysctls = "net.bridge.bridge-nf-call-iptables = 1\n" +
		"net.bridge.bridge-nf-call-ip6tables = 1\n" +
		"net.ipv4.ip_forward = 1\n" +
		"fs.inotify.max_user_instances = 1024\n" +
		"fs.inotify.max_user_watches = 524288\n"
)

// aptProxyFile gives the proxy to the packages and commands of the user's cloudInit. It exists only
// during the first boot, because nothing would update it later. cloud-init's own key apt overrides it.
const aptProxyFile = "/etc/apt/apt.conf.d/80hl-proxy"

// kernelScript loads the kernel modules and settings for k3s. RHEL 10 and its derivatives ship
// br_netfilter in a separate package for each kernel. If the package for the running kernel is
// gone, the latest one brings a newer kernel, which needs a reboot.
//
//go:embed scripts/userdata-kernel.sh
var kernelScript string

// Render returns the user-data. The same input gives the same bytes. Any difference would change
// the instance-id, and cloud-init would run everything again at the next boot.
func (u UserData) Render() ([]byte, error) {
	c := cloudConfig{
		Hostname: u.Hostname,
		FQDN:     u.Hostname,
		// Without its own name in /etc/hosts every sudo waits for DNS.
		ManageEtcHosts: "localhost",
		// Without this, cloud-init ends with an error on images that have no locales.
		Locale: "C.UTF-8",
		Users: []cloudUser{{
			Name: u.User, Shell: cloudinit.LoginShell, LockPasswd: true,
			Sudo: cloudinit.LoginSudo, SSHAuthorizedKeys: u.AuthorizedKeys,
		}},
		SSHDeletekeys: true,
		SSHKeys:       sshKeys{Ed25519Private: u.HostKey.Private, Ed25519Public: u.HostKey.Public},
		WriteFiles:    u.agentFiles(),
		Runcmd:        [][]string{u.agentCommand()},
	}

	if u.MountScript != "" {
		c.Bootcmd = [][]string{{"sh", "-c", u.MountScript}}
	}
	if u.K3s {
		c.WriteFiles = append(c.WriteFiles,
			cloudFile{Path: cloudinit.ModulesFile, Permissions: "0644", Content: k3sModules},
			cloudFile{Path: cloudinit.SysctlFile, Permissions: "0644", Content: k3sSysctls},
		)
		c.Runcmd = append(c.Runcmd, []string{"sh", "-c", u.Proxy.Export() + kernelScript}) // must be last, because it may reboot
	}
	if len(u.Proxy) > 0 {
		c.WriteFiles = append(c.WriteFiles, cloudFile{Path: aptProxyFile, Permissions: "0644", Content: u.Proxy.AptConfig()})
		c.Runcmd = slices.Insert(c.Runcmd, 1, []string{"rm", "-f", aptProxyFile})
	}

	var all yaml.Node
	if err := all.Encode(c); err != nil {
		return nil, fmt.Errorf("user-data: %w", err)
	}
	if u.Custom != nil {
		u.Custom.Merge(&all, u.User)
	}
	setPrimaryGroup(yamlnode.Get(&all, "users").Content[0])
	return encode(&all)
}

const header = "#cloud-config\n"

func encode(config *yaml.Node) ([]byte, error) {
	b := bytes.NewBufferString(header)
	enc := yaml.NewEncoder(b)
	enc.SetIndent(2)
	if err := enc.Encode(config); err != nil {
		return nil, fmt.Errorf("user-data: %w", err)
	}
	return b.Bytes(), enc.Close()
}

// k3sDisabledFile is the file in a guest that records the id of the last DisableK3sAtBoot that took effect.
const k3sDisabledFile = "/var/lib/hl/k3s-held"

// DisableK3sAtBoot adds a bootcmd to userData that stops and disables the k3s server at the next boot, once
// for each id. Otherwise k3s would start with the stale etcd data on a restored disk. cloud-init
// runs bootcmd at every boot, before network-online.target and so before k3s.
//
// It edits the YAML tree, because decoded values would lose what no and 0644 mean to cloud-init.
func DisableK3sAtBoot(userData []byte, id string) ([]byte, error) {
	config, _, err := yamlsyntax.Document(bytes.TrimPrefix(userData, []byte(header)))
	if err != nil {
		return nil, fmt.Errorf("user-data: %w", err)
	}
	if config == nil || config.Kind != yaml.MappingNode {
		return nil, errors.New("user-data: it is not a #cloud-config")
	}
	others := slices.DeleteFunc(yamlnode.Items(yamlnode.Get(config, "bootcmd")), func(c *yaml.Node) bool { return strings.Contains(c.Value, k3sDisabledFile) })
	disable := yamlnode.NewText(fmt.Sprintf(`if [ "$(cat %[1]s 2>/dev/null)" != %[2]s ]; then systemctl disable k3s; systemctl stop --no-block k3s; mkdir -p %[3]s; echo %[2]s >%[1]s; fi`,
		k3sDisabledFile, id, path.Dir(k3sDisabledFile)))
	yamlnode.Set(config, "bootcmd", yamlnode.NewList(config, slices.Insert(others, 0, disable)...))
	return encode(config)
}

// setPrimaryGroup makes the group of the login user's name its primary group. Otherwise useradd creates that group, and
// fails if the image has it, as Ubuntu has admin.
func setPrimaryGroup(login *yaml.Node) {
	states := func(keys ...string) bool {
		return slices.ContainsFunc(keys, func(key string) bool { return yamlnode.Get(login, key) != nil })
	}
	name := yamlnode.Get(login, "name")
	// Only useradd gives a new group the number of its user, which files on a data disk may have.
	needsNumber := states("uid", "system") && name.Value != "admin"
	if needsNumber || states("primary_group", "no_user_group", "create_groups") {
		return
	}
	yamlnode.Set(login, "primary_group", name)
	// cloud-init creates a missing primary group only for a user with groups. Its top-level key groups would warn of one that exists.
	if isEmpty(yamlnode.Get(login, "groups")) {
		yamlnode.Set(login, "groups", name)
	}
}

func isEmpty(n *yaml.Node) bool {
	return n == nil || yamlnode.IsNull(n) || len(n.Value)+len(n.Content) == 0
}
