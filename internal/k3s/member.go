package k3s

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/sh"
)

// kubectl is the start of scripts that call the API of their server. sudo's own path often does not
// include the folder of k3s.
const kubectl = "export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin\n"

// NodesScript lists all Nodes on a server; see ParseNodes.
const NodesScript = kubectl + "timeout -k 1 8 k3s kubectl get nodes -o json --show-managed-fields --request-timeout=6s\n"

// OwnNodesScript lists the Nodes in a member: all of them on a server; on an agent only its
// own, which is all that the kubelet's certificate may see. With wait, it first waits for up to
// 5 s until the guest's Node is Ready. Without a Node or an API it does not wait.
func OwnNodesScript(r Role, name string, wait bool) string {
	node, config, only := quote(name), "", ""
	if r == Agent {
		config = " --kubeconfig=" + KubeletConfig
		only = " --field-selector=metadata.name=" + node
	}
	script := "export LC_ALL=C PATH=/usr/local/bin:/usr/bin:/bin:/opt/bin\n"
	if wait {
		script += "timeout -k 1 6 k3s kubectl wait --for=condition=Ready --timeout=5s node/" + node + config + " >/dev/null 2>&1\n"
	}
	return script + "timeout -k 1 5 k3s kubectl get nodes -o json --request-timeout=4s" + config + only
}

// VersionScript prints the version of the k3s binary; see ParseVersionOutput.
const VersionScript = kubectl + "timeout -k 1 3 k3s --version\n"

// NodePasswordSecret returns the name of the Secret in kube-system that holds the password of a
// Node. A Node needs that password to register again.
func NodePasswordSecret(node string) string { return node + ".node-password.k3s" }

// SecretScript prints the name of the Node's password Secret, or nothing when there is none.
func SecretScript(node string) string {
	return kubectl + "timeout -k 1 8 k3s kubectl -n kube-system get secret " + quote(NodePasswordSecret(node)) + " -o name --ignore-not-found --request-timeout=6s\n"
}

// DeleteSecretScript deletes that Secret. It succeeds when the Secret is gone already.
func DeleteSecretScript(node string) string {
	return kubectl + "timeout -k 1 12 k3s kubectl -n kube-system delete secret " + quote(NodePasswordSecret(node)) + " --ignore-not-found --timeout=10s\n"
}

// EtcdMemberOf says whether an etcd member belongs to a Node. k3s names the member after the Node,
// with a dash and eight hexadecimal digits.
func EtcdMemberOf(member, node string) bool {
	rest, ok := strings.CutPrefix(member, node+"-")
	return ok && node != "" && len(rest) == 8 && strings.Trim(rest, "0123456789abcdef") == ""
}

// GracefulStopScript stops k3s before its guest is shut down. A member that leaves in order
// disturbs the others less. It disables no unit.
var GracefulStopScript = kubectl + gracefulStopSh

//go:embed scripts/graceful-stop.sh
var gracefulStopSh string

// UnitsScript prints the state of the units of both roles; see ParseUnits.
var UnitsScript = prologue + unitsSh

//go:embed scripts/units.sh
var unitsSh string

// Unit is the state of a role's unit, from systemctl.
type Unit struct {
	Active  string // as is-active says
	Enabled bool   // whether it starts at the next boot
}

// Halted says whether the unit is stopped and will not start by itself.
func (u Unit) Halted() bool {
	return slices.Contains([]string{"inactive", "failed", "unknown"}, u.Active) && !u.Enabled
}

// ParseUnits reads the output of UnitsScript for one role.
func ParseUnits(out []byte, r Role) (Unit, error) {
	sections := ParseSections(out)
	active, reason := read(sections, "active-"+string(r))
	if reason == "" && !slices.Contains(unitStates, active) {
		reason = "unexpected output of systemctl" + lastLine(active)
	}
	enabled, why := read(sections, "enabled-"+string(r))
	if reason == "" {
		reason = why
	}
	if reason != "" {
		return Unit{}, fmt.Errorf("unit %s: %s", r.Unit(), reason)
	}
	// systemctl reports a missing unit on standard error, in a sentence.
	return Unit{Active: active, Enabled: strings.HasPrefix(enabled, "enabled")}, nil
}

// WipeScript is CleanScript, and removes the password of the Node too, which k3s's uninstall script
// leaves. With that password, the guest would claim its old Node. Use it only when the Node and its
// password Secret are gone from the cluster.
func WipeScript(r Role) string {
	return stopAndUninstall(r) + "section password 3 rm -f " + NodePass + "\n" + lookForFiles + "exit 0\n"
}

// OldServerDir has the data of a server whose cluster was given up.
const OldServerDir = "/var/lib/rancher/hl-old-server"

// KeepServerScript moves the data of a server there, before CleanScript removes them. Older data get a
// number: after a restore of the wrong snapshot, they are the only copy of the cluster as it was.
var KeepServerScript = sh.WithArgs(keepServerSh, OldServerDir)

//go:embed scripts/keep-server.sh
var keepServerSh string

// ParseWiped reads the output of WipeScript.
func ParseWiped(out []byte) Stopped {
	s := ParseStopped(out, true)
	if !s.Cleaned {
		return s
	}
	switch f := readFiles(ParseSections(out))[NodePass]; {
	case !f.Known:
		s.Cleaned, s.Reason = false, f.Reason
	case f.Value:
		s.Cleaned, s.Reason = false, NodePass+" is still there"
	}
	return s
}

// StorageDir contains the volumes that k3s's local-path provisioner creates for pods.
const StorageDir = "/var/lib/rancher/k3s/storage"

// LocalVolumesScript lists these volumes.
const LocalVolumesScript = kubectl + "if [ -d " + StorageDir + " ]; then ls -A " + StorageDir + "; fi\n"

// secretWords are parts of the keys in config.yaml whose values are secret, or are addresses with a
// secret.
var secretWords = []string{"token", "-secret", "password", "access-key", "vpn-auth", "datastore-endpoint"}

func secretKey(key string) bool {
	key = strings.ToLower(key)
	return slices.ContainsFunc(secretWords, func(w string) bool { return strings.Contains(key, w) })
}

// configSection prints config.yaml without its secrets, so that these never leave the guest. It
// omits every line that does not start with a plain key, and the lines after it: a mapping in
// braces could contain anything.
var configSection = "section config 2 sh -c " + quote(printConfigSh) + " sh " + ConfigPath + "\n"

//go:embed scripts/print-config.sh
var printConfigSh string

// readConfig returns the configuration as YAML with sorted keys, so that two servers can be
// compared. It removes secrets once more.
func readConfig(sections map[string]Section) Reading[string] {
	text, reason := read(sections, "config", 0)
	if reason != "" {
		return unknown[string](reason)
	}
	var m map[string]any
	if err := yaml.Unmarshal([]byte(text), &m); err != nil {
		return unknown[string]("config: it is not YAML") // the cause would quote it
	}
	for key := range m {
		if secretKey(key) {
			delete(m, key)
		}
	}
	if len(m) == 0 {
		return known("")
	}
	out, err := yaml.Marshal(m)
	if err != nil {
		return unknown[string]("config: it cannot be written again")
	}
	return known(string(out))
}
