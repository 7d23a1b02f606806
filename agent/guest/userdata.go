package guest

import (
	"bytes"
	_ "embed"
	"fmt"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/cloudinit"
)

// UserData is what a guest's cloud-init user-data is made of. There is no join
// token in it: the snippet stays on the host as long as the guest.
type UserData struct {
	Hostname       string
	User           string
	AuthorizedKeys []string // people's and the agent's
	HostKey        HostKey
	K3s            bool // prepare the kernel for k3s
	// Custom is what people add: see package cloudinit. nil is nothing.
	Custom *cloudinit.Config
}

// cloudConfig is the part of cloud-init's format that we use, in its order.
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

// What k3s and the pod network want of the kernel. Its unit loads the modules
// too, but a guest that boots with them shows at boot what is missing.
const (
	k3sModules = "br_netfilter\noverlay\n"
	k3sSysctls = "net.bridge.bridge-nf-call-iptables = 1\n" +
		"net.bridge.bridge-nf-call-ip6tables = 1\n" +
		"net.ipv4.ip_forward = 1\n" +
		"fs.inotify.max_user_instances = 1024\n" +
		"fs.inotify.max_user_watches = 524288\n"
)

// agentScript starts the guest agent, and installs it only where the image has none:
// cloud-init's own list of packages asks the internet also for those that are there, and
// fails without it. A guest without one is reached over SSH.
//
//go:embed scripts/userdata-guest-agent.sh
var agentScript string

// kernelScript loads what k3s wants. RHEL 10 and its relatives have br_netfilter in a
// package of its own, one for each kernel. When there is none for the running one any
// more, the latest comes with a newer kernel, which must be booted.
//
//go:embed scripts/userdata-kernel.sh
var kernelScript string

// Render gives the user-data. The same input gives the same bytes: a change of
// one of them would change the instance-id, and cloud-init would run everything
// again at the next boot.
func (u UserData) Render() ([]byte, error) {
	c := cloudConfig{
		Hostname: u.Hostname,
		FQDN:     u.Hostname,
		// Without its own name in /etc/hosts every sudo waits for DNS.
		ManageEtcHosts: "localhost",
		// Images without locales end with an error status otherwise.
		Locale: "C.UTF-8",
		Users: []cloudUser{{
			Name: u.User, Shell: cloudinit.LoginShell, LockPasswd: true,
			Sudo: cloudinit.LoginSudo, SSHAuthorizedKeys: u.AuthorizedKeys,
		}},
		SSHDeletekeys: true,
		SSHKeys:       sshKeys{Ed25519Private: u.HostKey.Private, Ed25519Public: u.HostKey.Public},
		Runcmd:        [][]string{{"sh", "-c", agentScript}},
	}
	if u.K3s {
		c.WriteFiles = []cloudFile{
			{Path: cloudinit.ModulesFile, Permissions: "0644", Content: k3sModules},
			{Path: cloudinit.SysctlFile, Permissions: "0644", Content: k3sSysctls},
		}
		c.Runcmd = append(c.Runcmd, []string{"sh", "-c", kernelScript}) // last: it may reboot
	}
	var all yaml.Node
	if err := all.Encode(c); err != nil {
		return nil, fmt.Errorf("user-data: %w", err)
	}
	if u.Custom != nil {
		u.Custom.Merge(&all, u.User)
	}
	var b bytes.Buffer
	b.WriteString("#cloud-config\n")
	enc := yaml.NewEncoder(&b)
	enc.SetIndent(2)
	if err := enc.Encode(&all); err != nil {
		return nil, fmt.Errorf("user-data: %w", err)
	}
	return b.Bytes(), enc.Close()
}

// heldFile holds, in a guest, the id with which HoldK3s was last obeyed.
const heldFile = "/var/lib/hl/k3s-held"

// HoldK3s adds to user-data that a k3s server does not start by itself at the next boot, once for each
// id: it would start with the old etcd data of the disk that the VM gets back. cloud-init runs bootcmd at
// every boot, before network-online.target, and k3s starts after that.
func HoldK3s(userData []byte, id string) ([]byte, error) {
	var config map[string]any
	if err := yaml.Unmarshal(userData, &config); err != nil {
		return nil, fmt.Errorf("user-data: %w", err)
	}
	all, _ := config["bootcmd"].([]any)
	all = slices.DeleteFunc(all, func(c any) bool { text, _ := c.(string); return strings.Contains(text, heldFile) })
	config["bootcmd"] = append([]any{fmt.Sprintf(`if [ "$(cat %[1]s 2>/dev/null)" != %[2]s ]; then systemctl disable k3s; systemctl stop --no-block k3s; mkdir -p %[3]s; echo %[2]s >%[1]s; fi`,
		heldFile, id, path.Dir(heldFile))}, all...)
	text, err := yaml.Marshal(config)
	return append([]byte("#cloud-config\n"), text...), err
}
