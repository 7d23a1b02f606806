package cloudinit

import (
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit/yamlnode"
)

// Merge merges c into own, which is homelab's configuration. own must list the login user first in
// users, and have at least one runcmd entry. The package comment has the rules.
func (c *Config) Merge(own *yaml.Node, login string) {
	user := yamlnode.Get(own, "users").Content[0]
	for key, v := range yamlnode.Pairs(c.root) {
		if yamlnode.IsNull(v) {
			continue
		}

		switch key.Value {
		case "users":
			for _, u := range yamlnode.Items(v) {
				if !isLogin(u, login) {
					appendToList(own, "users", u)
					continue
				}
				for k, v := range yamlnode.Pairs(u) {
					mergeLogin(user, withUnderscores(k.Value), v)
				}
			}
		case "ssh_authorized_keys", "ssh_import_id":
			// cloud-init would give these to the distribution's default user, which our guests
			// lack.
			appendToList(user, key.Value, yamlnode.Items(v)...)
		case "write_files", "bootcmd":
			appendToList(own, key.Value, yamlnode.Items(v)...)
		case "runcmd":
			own := yamlnode.Get(own, key.Value)
			own.Content = wrapUserCommands(own.Content, yamlnode.Items(v))
		case "fqdn":
			// Otherwise some distributions use the FQDN as the hostname.
			yamlnode.Set(own, key.Value, v)
			yamlnode.Set(own, "prefer_fqdn_over_hostname", &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!bool", Value: "false"})
		default:
			yamlnode.Set(own, key.Value, v)
		}
	}
}

// Has reports whether c, which may be nil, gives a value to a top-level key.
func (c *Config) Has(key string) bool {
	if c == nil {
		return false
	}
	value := yamlnode.Get(c.root, key)
	return value != nil && !yamlnode.IsNull(value)
}

// mergeLogin sets one setting of the login user. SSH keys are appended instead of replaced.
func mergeLogin(user *yaml.Node, key string, v *yaml.Node) {
	switch key {
	case "name":
	case "ssh_authorized_keys", "ssh_import_id":
		appendToList(user, key, yamlnode.Items(v)...)
	default:
		yamlnode.Set(user, key, v)
	}
}

// wrapUserCommands inserts the user's commands after homelab's first command. cloud-init joins all commands
// into one script. The user's commands run in a subshell, so they can exit or change directory and
// our last command, which may reboot the guest, still runs. The script exits with their status, so
// that cloud-init reports their failure.
func wrapUserCommands(own, theirs []*yaml.Node) []*yaml.Node {
	line := yamlnode.NewText
	return slices.Concat(own[:1], []*yaml.Node{line("( :")}, theirs, []*yaml.Node{line(")"), line("failed=$?")}, own[1:], []*yaml.Node{line("exit $failed")})
}

// appendToList appends entries to a key's list, and creates the list if needed.
func appendToList(n *yaml.Node, name string, entries ...*yaml.Node) {
	list := yamlnode.Get(n, name)
	if list == nil {
		list = &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq"}
		yamlnode.Set(n, name, list)
	}
	list.Content = append(list.Content, entries...)
}
