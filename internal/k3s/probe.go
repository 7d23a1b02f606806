package k3s

import (
	_ "embed"
	"encoding/json"
	"errors"
	"net/netip"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/sys/sh"
)

// probedFiles lists the files whose existence the probe checks. One ls checks them all: it prints a line
// for each file that exists, and an error for each missing file.
var probedFiles = []string{BinaryPath, EtcdMember, SQLite, AgentData, Server.UninstallPath(), Agent.UninstallPath()}

var filesSection = fileCheckSection("files", probedFiles)

// The health checks for a guest. Each group is also a separate script, for callers that cannot wait
// for a slow check. ParseProbe parses the output of any of these scripts. Every command has its own
// time limit, and a failure does not stop the other commands.
var (
	k3sChecks = FindUnits + installationChecks + `section unit-server 5 systemctl is-active "$server_unit"
# shellcheck disable=SC2034 # needs.sh uses the code
server_code=$code
section unit-agent 5 systemctl is-active "$agent_unit"
# shellcheck disable=SC2034 # needs.sh uses the code
agent_code=$code
` + filesSection + `section version 10 k3s --version
` + tokenSection + configSection + userFileChecks
	nodesCheck = sh.WithArgs(nodesSh, strings.Fields(NodesAndVolumes)...)
	noK3sCheck = `if [ ! -e ` + BinaryPath + ` ] && [ ! -e /etc/rancher ] && [ ! -e /var/lib/rancher ]; then
	printf '@@hl begin no-k3s\n@@hl end no-k3s 0\n'
	exit 0
fi
`
	addressesCheck = "section addresses 5 ip -j addr\n"
	identityChecks = `section hostname 5 cat /proc/sys/kernel/hostname
section machine-id 5 cat /etc/machine-id
` + addressesCheck + `read -r boot </proc/sys/kernel/random/boot_id && printf '@@hl begin boot\n%s\n@@hl end boot 0\n' "$boot"
` + mountsCheck + systemCheck + guestAgentCheck

	// K3sScript checks k3s itself: its units, files, version, configuration and Needs.
	K3sScript = prologue + k3sChecks + needChecks + "exit 0\n"
	// K3sIfAnyScript is like K3sScript, for a guest that should not have k3s. If k3s is absent, it
	// exits without starting any program.
	K3sIfAnyScript = prologue + noK3sCheck + k3sChecks + needChecks + "exit 0\n"
	// NodesCheckScript prints the cluster's CA certificate, and lists the Nodes if a server is active.
	NodesCheckScript = prologue + FindUnits + "section server-ca 2 cat " + CACerts + "\n" + nodesCheck + "exit 0\n"
	// ImportScript checks k3s and lists the Nodes, in a VM that may have no k3s and need not be a guest.
	ImportScript = AdoptedPrologue + prologue + systemCheck + addressesCheck + noK3sCheck + k3sChecks + nodesCheck + "exit 0\n"
	// IdentityScript checks the names, addresses and mounts of the guest.
	IdentityScript = prologue + identityChecks + "exit 0\n"
	// SystemScript checks the results of a boot: hostname, machine id, addresses and cloud-init.
	SystemScript = prologue + identityChecks + cloudInitChecks + "section root 2 grep '^/dev/mapper/[^ ]* / ' /proc/mounts\nexit 0\n"
	// ProbeScript runs all checks.
	ProbeScript = prologue + k3sChecks + identityChecks + cloudInitChecks + nodesCheck + "exit 0\n"
)

//go:embed scripts/nodes.sh
var nodesSh string

// fileCheckSection returns the section that checks which files exist.
func fileCheckSection(name string, files []string) string {
	return "section " + name + " 5 ls -d " + strings.Join(files, " ") + "\n"
}

// A Reading is the result of one check: its value, or why it is unknown.
type Reading[T any] struct {
	Known  bool
	Value  T
	Reason string // "" when Known
}

func known[T any](v T) Reading[T] { return Reading[T]{Known: true, Value: v} }

func unknown[T any](reason string) Reading[T] { return Reading[T]{Reason: reason} }

// Probe holds the results of all checks in a guest.
type Probe struct {
	MappedRoot bool // the root file system is on LVM, or encrypted
	Hostname   Reading[string]
	MachineID  Reading[string]
	BootID     string // "" when it was not read
	CloudInit  Reading[CloudInit]
	Addresses  Reading[[]Address] // without loopback and k3s's own interfaces
	Mounts     Reading[[]Mount]
	Version    Reading[string] // the k3s binary's version; "" if k3s is not installed
	// ServerUnit and AgentUnit are states from systemctl is-active: active, activating,
	// deactivating, failed, inactive, or unknown when there is no such unit (inactive in older
	// versions of systemd).
	ServerUnit Reading[string]
	AgentUnit  Reading[string]
	// ServerData is true if the guest has etcd member data or an SQLite database. Before the first
	// cluster-init, it must be known and false on every server.
	ServerData      Reading[bool]
	AgentData       Reading[bool]
	ServerUninstall Reading[bool]
	AgentUninstall  Reading[bool]
	Datastore       homelabv1.Datastore
	HasSQLiteFile   bool
	System          *homelabv1.GuestSystem // nil if unknown
	GuestAgent      GuestAgentInstall
	// Needs is filled only by K3sScript and K3sIfAnyScript.
	Needs Needs
	// Config is config.yaml without secrets; "" when nothing else is in it.
	Config Reading[string]
	// Installation is nil unless another tool has installed k3s. If it cannot be read, Version is unknown.
	Installation *Installation
	// UserFiles are the files in k3s's folders that neither k3s nor homelab wrote.
	UserFiles []string
	// TokenID identifies the token in TokenPath; "" when it was not read, or is an agent token or a bootstrap token.
	TokenID string
	// AgentTokenID is like TokenID, for an agent token.
	AgentTokenID string
	// BootstrapTokenID is "" unless that file has a bootstrap token.
	BootstrapTokenID string
	// CAHash identifies the CA of a server; "" when it was not read.
	CAHash string
	// Nodes is the list from the API on this guest; unknown when no server runs there.
	Nodes Reading[[]Node]
	// Volumes come from the same list.
	Volumes Reading[Volumes]
	// VolumeFolders is filled only by a script of WithVolumeFolders.
	VolumeFolders *VolumeFolders
}

// An Address is one address of an interface of the guest.
type Address struct {
	Interface string
	MAC       string // upper case, "" when there is none
	Prefix    netip.Prefix
}

// ParseProbe reads the output of the checks. A missing result is unknown, with the reason.
// ParseProbe returns an error only when the output has no section at all.
func ParseProbe(out []byte) (Probe, error) {
	sections := ParseSections(out)
	if len(sections) == 0 {
		return Probe{}, errors.New("probe: no output" + lastLine(string(out)))
	}

	var p Probe
	p.Hostname = readWord(sections, "hostname")
	p.MachineID = readWord(sections, "machine-id")
	p.BootID = readWord(sections, "boot").Value
	p.CloudInit = readCloudInit(sections)
	p.Addresses = readAddresses(sections)
	p.Mounts = readMounts(sections)
	p.System = readSystem(sections)
	p.GuestAgent = readGuestAgent(sections)

	found := readFiles(sections)
	p.Version = readVersion(sections, found[BinaryPath])
	p.UserFiles = readUserFiles(sections)
	installation, unread := readInstallation(sections, p.UserFiles)
	p.Installation = installation
	if unread != "" {
		p.Version = unknown[string](unread)
	}

	p.ServerUnit = readUnit(sections, "unit-server")
	p.AgentUnit = readUnit(sections, "unit-agent")
	p.ServerData = eitherTrue(found[EtcdMember], found[SQLite])
	p.Datastore = readDatastore(found, installation)
	p.HasSQLiteFile = found[SQLite].Value
	p.AgentData = found[AgentData]
	p.ServerUninstall = found[Server.UninstallPath()]
	p.AgentUninstall = found[Agent.UninstallPath()]

	p.Config = readConfig(sections)
	sum, _ := readSection(sections, "token-sum", 0)
	p.TokenID = tokenIDOfSum(sum)
	if agentSum, found := strings.CutPrefix(sum, agentSumPrefix); found {
		p.AgentTokenID = tokenIDOfSum(agentSum)
	}
	if id, found := strings.CutPrefix(sum, bootstrapIDPrefix); found {
		p.BootstrapTokenID = id
	}
	root, _ := readSection(sections, "root", 0)
	p.MappedRoot = root != ""
	p.Needs = readNeeds(sections)
	p.VolumeFolders = readVolumeFolders(sections)
	p.Nodes, p.Volumes = readNodes(sections)
	if ca, _ := readSection(sections, "server-ca", 0); ca != "" {
		p.CAHash = CAHash([]byte(ca + "\n")) // a section lacks the newline that ends the file
	}

	if _, reason := readSection(sections, "no-k3s", 0); reason == "" {
		p.Version = known("")
		p.ServerUnit = known("inactive")
		p.AgentUnit = known("inactive")
		p.ServerData = known(false)
		p.AgentData = known(false)
	}
	return p, nil
}

func readWord(sections map[string]Section, name string) Reading[string] {
	text, reason := readSection(sections, name, 0)
	switch {
	case reason != "":
		return unknown[string](reason)
	case len(strings.Fields(text)) != 1:
		return unknown[string](name + ": is not one word")
	}
	return known(text)
}

func readVersion(sections map[string]Section, binary Reading[bool]) Reading[string] {
	s, ok := sections["version"]
	commandNotFound := ok && s.Reason == "" && s.Exit == 127
	if commandNotFound && binary.Known && !binary.Value {
		return known("")
	}
	text, reason := readSection(sections, "version", 0)
	if reason != "" {
		return unknown[string](reason)
	}
	v, err := ParseVersionOutput(text)
	if err != nil {
		return unknown[string]("version: " + err.Error())
	}
	return known(v.String())
}

var unitStates = []string{"active", "reloading", "inactive", "failed", "activating", "deactivating", "maintenance", "refreshing", "unknown"}

// readUnit ignores the exit code, which is 3 for inactive and 4 for a missing unit.
func readUnit(sections map[string]Section, name string) Reading[string] {
	text, reason := readSection(sections, name)
	switch {
	case reason != "":
		return unknown[string](reason)
	case !slices.Contains(unitStates, text):
		return unknown[string](name + ": unexpected output of systemctl" + lastLine(text))
	}
	return known(text)
}

func readFiles(sections map[string]Section) map[string]Reading[bool] {
	return readPaths(sections, "files", probedFiles)
}

// readPaths reports which files exist. A file counts as missing only if ls says so. After any other
// error, its state is unknown.
func readPaths(sections map[string]Section, name string, files []string) map[string]Reading[bool] {
	found := map[string]Reading[bool]{}
	text, reason := readSection(sections, name)
	lines := strings.Split(text, "\n")
	for _, file := range files {
		if reason != "" {
			found[file] = unknown[bool](reason)
		} else {
			found[file] = readPath(name, lines, file)
		}
	}
	return found
}

// readPath looks for one file in the lines that ls has printed in a section.
func readPath(section string, lines []string, file string) Reading[bool] {
	for _, line := range lines {
		line = strings.TrimSpace(line)
		switch {
		case line == file:
			return known(true)
		case !mentionsFile(line, file):
		case strings.Contains(strings.ToLower(line), "no such file or directory"):
			return known(false)
		default:
			return unknown[bool](section + ": " + line)
		}
	}
	return unknown[bool](section + ": ls does not list " + file)
}

// mentionsFile reports whether a line names exactly this file. A line about k3s-uninstall.sh does not
// match the k3s binary.
func mentionsFile(line, file string) bool {
	for rest := line; ; {
		at := strings.Index(rest, file)
		if at < 0 {
			return false
		}
		rest = rest[at+len(file):]
		if rest == "" || strings.ContainsRune("'\": ", rune(rest[0])) || strings.HasPrefix(rest, "’") {
			return true
		}
	}
}

// eitherTrue returns true when a or b is true, and false only when both are known to be false.
func eitherTrue(a, b Reading[bool]) Reading[bool] {
	switch {
	case a.Known && a.Value, !a.Known && !(b.Known && b.Value):
		return a
	}
	return b
}

// decodeJSON decodes the first JSON value that starts a line. It ignores the warnings from standard
// error that may surround the value.
func decodeJSON(text string, into any) error {
	for at := 0; at < len(text); {
		if text[at] == '{' || text[at] == '[' {
			return json.NewDecoder(strings.NewReader(text[at:])).Decode(into)
		}
		next := strings.IndexByte(text[at:], '\n')
		if next < 0 {
			break
		}
		at += next + 1
	}
	return errors.New("the output contains no JSON")
}

// isClusterInterface reports whether k3s, a CNI or a container runtime created the interface. Addresses on
// such an interface do not identify the guest.
func isClusterInterface(name string) bool {
	for _, prefix := range []string{"lo", "cni", "flannel", "veth", "docker", "kube-", "cali", "tunl", "vxlan.cali", "wireguard.cali", "cilium", "lxc", "nodelocaldns"} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

func readAddresses(sections map[string]Section) Reading[[]Address] {
	text, reason := readSection(sections, "addresses", 0)
	if reason != "" {
		return unknown[[]Address](reason)
	}

	var links []struct {
		Name      string `json:"ifname"`
		Type      string `json:"link_type"`
		MAC       string `json:"address"`
		Addresses []struct {
			Local string `json:"local"`
			Bits  int    `json:"prefixlen"`
			Scope string `json:"scope"`
		} `json:"addr_info"`
	}
	if err := decodeJSON(text, &links); err != nil {
		return unknown[[]Address]("addresses: " + err.Error())
	}

	list := []Address{}
	for _, link := range links {
		if link.Type == "loopback" || isClusterInterface(link.Name) {
			continue
		}

		mac := strings.ToUpper(link.MAC)
		if link.Type != "ether" {
			mac = ""
		}
		for _, a := range link.Addresses {
			addr, err := netip.ParseAddr(a.Local)
			if err != nil || a.Scope == "link" {
				continue
			}
			if prefix, err := addr.Prefix(a.Bits); err == nil {
				list = append(list, Address{Interface: link.Name, MAC: mac, Prefix: netip.PrefixFrom(addr, prefix.Bits())})
			}
		}
	}
	return known(list)
}

func readNodes(sections map[string]Section) (Reading[[]Node], Reading[Volumes]) {
	text, reason := readSection(sections, "nodes", 0)
	if reason != "" {
		return unknown[[]Node](reason), unknown[Volumes](reason)
	}

	nodes := unknown[[]Node]("")
	volumes := unknown[Volumes]("")
	if list, err := ParseNodes([]byte(text)); err != nil {
		nodes.Reason = "nodes: " + err.Error()
	} else {
		nodes = known(list)
	}

	if list, err := ParseVolumes([]byte(text)); err != nil {
		volumes.Reason = "nodes: " + err.Error()
	} else {
		volumes = known(list)
	}
	return nodes, volumes
}
