package cloudinit

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/cloudinit/yamlnode"
	"github.com/homeiac/homelab/internal/k3s"
)

// Values and files that homelab writes itself.
const (
	LoginShell  = "/bin/bash"              // the login user's shell
	LoginSudo   = "ALL=(ALL) NOPASSWD:ALL" // the login user's sudo rule
	ModulesFile = "/etc/modules-load.d/90-k3s.conf"
	SysctlFile  = "/etc/sysctl.d/90-k3s.conf"
)

const (
	hostKeys = "the agent creates the host key, and recognises the guest by it: leave it out"
	hostname = "the guest's name is its hostname (k3s: {name: …} gives a cluster member another one): leave it out"
	modules  = "without some of the modules nobody could log in: leave it out"
)

// refused maps each key that cannot be merged to the reason and an alternative.
var refused = map[string]string{
	"hostname":                  hostname,
	"preserve_hostname":         hostname,
	"create_hostname_file":      hostname,
	"prefer_fqdn_over_hostname": hostname,

	"ssh_keys":        hostKeys,
	"ssh_deletekeys":  hostKeys,
	"ssh_genkeytypes": hostKeys,

	"cloud_init_modules":   modules,
	"cloud_config_modules": modules,
	"cloud_final_modules":  modules,

	"user":         "the login user is user beside cloudInit: write that, or a further entry of users",
	"system_info":  "the login user is user beside cloudInit: write that, or a further entry of users",
	"password":     "write chpasswd: {expire: false, users: [{name: …, password: …}]}",
	"power_state":  "homelab would see it as a failure: write package_reboot_if_required: true to restart after an upgrade, or state: stopped beside cloudInit",
	"launch-index": "cloud-init would leave out all user-data: leave it out",
}

// ownFiles are files that write_files must not replace.
var ownFiles = []struct {
	path    *regexp.Regexp
	instead string
}{
	{exactly(ModulesFile, SysctlFile), "homelab writes it: choose another name in that folder"},
	{exactly(k3s.ConfigPath), "homelab writes it: write k3s.config in the Spec"},
	{exactly(k3s.TokenPath), "homelab writes it: leave it out"},
	{regexp.MustCompile(`^/var/lib/hl(/|$)`), "homelab manages this folder: choose another one"},
	{regexp.MustCompile(`/\.ssh(/|$)`), "the agent's key is in such a file: write ssh_authorized_keys"},
	{regexp.MustCompile(`^/etc/ssh(/|$)`), "it could lock the agent out: write ssh_pwauth or disable_root, or change it in runcmd"},
	{regexp.MustCompile(`^/etc/(passwd|shadow|group|gshadow)$`), "it could lock the agent out: write users or groups"},
	{exactly("/etc/sudoers", "/etc/sudoers.d/90-cloud-init-users"), "it could lock the agent out: choose another file in /etc/sudoers.d"},
	{exactly("/etc/hostname"), hostname},
}

// ownFolders are the folders that must not be used as mount points.
var ownFolders = []struct {
	path    *regexp.Regexp
	instead string
}{
	{regexp.MustCompile(`^/(bin|boot|dev|etc|lib|proc|run|sbin|sys|usr|var|var/lib)?$`), "the system uses this folder: mount a folder of its own, e.g. /srv/data"},
	{regexp.MustCompile(`^/var/lib/hl(/|$)`), "homelab manages this folder: choose another one"},
	{regexp.MustCompile(`^/var/lib/rancher(/k3s(/(server|agent)(/.*)?)?)?$`),
		"a recreated guest must not find the data of its earlier k3s: mount " + k3s.StorageDir + ", which has the volumes of pods"},
}

func exactly(paths ...string) *regexp.Regexp {
	for i, p := range paths {
		paths[i] = regexp.QuoteMeta(p)
	}
	return regexp.MustCompile(`^(` + strings.Join(paths, "|") + `)$`)
}

// checkRules finds settings that conflict with homelab's own, whatever the login user is.
func checkRules(root *yaml.Node) Faults {
	var f Faults
	for key, v := range yamlnode.Pairs(root) {
		name := key.Value
		if yamlnode.IsNull(v) {
			continue
		}
		if reason := refused[name]; reason != "" {
			f.Add(key, name, "%s", reason)
		}
		switch name {
		case "users":
			f.userList(v)
		case "chpasswd":
			if yamlnode.Text(v, "expire") == "" || yamlnode.Value(yamlnode.Get(v, "expire")) != false {
				f.Add(key, name, "a password that has expired stops the agent's login too: write expire: false")
			}
		case "write_files":
			for i, file := range yamlnode.Items(v) {
				for _, own := range ownFiles {
					if p := yamlnode.Text(file, "path"); p != "" && own.path.MatchString(path.Clean(p)) {
						f.Add(file, yamlnode.Index(name, i), "%s: %s", path.Clean(p), own.instead)
					}
				}
			}
		case "mounts":
			for i, mount := range yamlnode.Items(v) {
				for _, own := range ownFolders {
					if m := yamlnode.Items(mount); len(m) > 1 && strings.HasPrefix(m[1].Value, "/") && own.path.MatchString(path.Clean(m[1].Value)) {
						f.Add(m[1], yamlnode.Index(yamlnode.Index(name, i), 1), "%s: %s", path.Clean(m[1].Value), own.instead)
					}
				}
			}
		case "disk_setup":
			for disk, how := range yamlnode.Pairs(v) {
				f.checkReformat(how, yamlnode.Join(name, disk.Value))
			}
		case "fs_setup":
			for i, fs := range yamlnode.Items(v) {
				f.checkReformat(fs, yamlnode.Index(name, i))
			}
		}
	}
	return f
}

// userList requires users to be a list with one user per entry.
func (f *Faults) userList(v *yaml.Node) {
	if v.Kind != yaml.SequenceNode {
		f.Add(v, "users", "must be a list, not %s (e.g. users: [default, {name: me}])", yamlnode.KindOf(v))
	}
	for i, user := range yamlnode.Items(v) {
		if user.Kind == yaml.SequenceNode || user.Kind == yaml.ScalarNode && strings.Contains(user.Value, ",") {
			f.Add(user, yamlnode.Index("users", i), "write an entry for each user")
		}
	}
}

const reformatWarning = "cloud-init runs again when the guest is recreated, and would erase the disk: "

// checkReformat refuses settings that make cloud-init format a disk that holds data. By default cloud-init
// skips a disk with a file system or partitions (cc_disk_setup.py). It formats a numbered partition
// whose label or type differs from the configuration, and it always formats with partition: none.
func (f *Faults) checkReformat(n *yaml.Node, at string) {
	for key, v := range yamlnode.Pairs(n) {
		where := yamlnode.Join(at, key.Value)
		switch key.Value {
		case "overwrite":
			if yamlnode.Value(v) != false {
				f.Add(key, where, reformatWarning+"write overwrite: false")
			}
		case "replace_fs":
			f.Add(key, where, reformatWarning+"leave it out")
		case "layout":
			if v.Value == "remove" {
				f.Add(key, where, reformatWarning+"leave it out")
			}
		case "partition":
			if v.Value != "auto" && v.Value != "any" {
				f.Add(key, where, reformatWarning+"write partition: auto, which takes the whole disk or its first partition without a file system")
			}
		case "device":
			if numbered.MatchString(v.Value) {
				f.Add(key, where, reformatWarning+"name the disk without a partition, and write partition: auto")
			}
		}
	}
}

// numbered matches a device name that ends in a dot and a partition number, which cloud-init splits
// off.
var numbered = regexp.MustCompile(`\.\d+$`)

// fixedLoginSettings lists the login user's settings that the agent depends on, each with its only allowed
// value. "" means that the setting must be absent.
var fixedLoginSettings = map[string]string{
	"sudo": LoginSudo, "shell": LoginShell,
	"doas": "", "expiredate": "", "homedir": "", "inactive": "", "no_create_home": "", "snapuser": "", "ssh_redirect_user": "", "system": "",
}

// CheckLogin finds settings that would change the login user in a way that breaks the agent's
// login.
func (c *Config) CheckLogin(login string) []Fault {
	var f Faults
	for i, user := range yamlnode.Items(yamlnode.Get(c.root, "users")) {
		if !isLogin(user, login) {
			continue
		}
		for key, v := range yamlnode.Pairs(user) {
			if may, is := fixedLoginSettings[underscored(key.Value)]; is && (may == "" || v.Value != may) {
				f.Add(key, yamlnode.Join(yamlnode.Index("users", i), key.Value), "the agent logs in as %s, and needs this as it is: leave it out", login)
			}
		}
	}
	return f
}

// isLogin reports whether an entry of users refers to the login user.
func isLogin(user *yaml.Node, login string) bool {
	name := user.Value
	if user.Kind == yaml.MappingNode {
		if name = yamlnode.Text(user, "name"); name == "" && yamlnode.Text(user, "snapuser") == "" {
			name = "default"
		}
	}
	return name == "default" || name == login
}

// underscored returns a user key in cloud-init's current spelling. cloud-init accepts both dashes
// and underscores.
func underscored(key string) string { return strings.ReplaceAll(key, "-", "_") }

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
					add(own, "users", u)
					continue
				}
				for k, v := range yamlnode.Pairs(u) {
					mergeLogin(user, underscored(k.Value), v)
				}
			}
		case "ssh_authorized_keys", "ssh_import_id":
			// cloud-init would give these to the distribution's default user, which our guests
			// lack.
			add(user, key.Value, yamlnode.Items(v)...)
		case "write_files":
			add(own, key.Value, yamlnode.Items(v)...)
		case "runcmd":
			own := yamlnode.Get(own, key.Value)
			own.Content = wrapUserCommands(own.Content, yamlnode.Items(v))
		case "fqdn":
			// Otherwise some distributions use the FQDN as the hostname.
			set(own, key.Value, v)
			set(own, "prefer_fqdn_over_hostname", &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!bool", Value: "false"})
		default:
			set(own, key.Value, v)
		}
	}
}

// mergeLogin sets one setting of the login user. SSH keys are appended instead of replaced.
func mergeLogin(user *yaml.Node, key string, v *yaml.Node) {
	switch key {
	case "name":
	case "ssh_authorized_keys", "ssh_import_id":
		add(user, key, yamlnode.Items(v)...)
	default:
		set(user, key, v)
	}
}

// wrapUserCommands inserts the user's commands after homelab's first command. cloud-init joins all commands
// into one script. The user's commands run in a subshell, so they can exit or change directory and
// our last command, which may reboot the guest, still runs. The script exits with their status, so
// that cloud-init reports their failure.
func wrapUserCommands(own, theirs []*yaml.Node) []*yaml.Node {
	line := func(s string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s} }
	return slices.Concat(own[:1], []*yaml.Node{line("( :")}, theirs, []*yaml.Node{line(")"), line("failed=$?")}, own[1:], []*yaml.Node{line("exit $failed")})
}

// set sets or replaces a key in a mapping.
func set(n *yaml.Node, name string, v *yaml.Node) {
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == name {
			n.Content[i+1] = v
			return
		}
	}
	n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: name}, v)
}

// add appends entries to a key's list, and creates the list if needed.
func add(n *yaml.Node, name string, entries ...*yaml.Node) {
	list := yamlnode.Get(n, name)
	if list == nil {
		list = &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq"}
		set(n, name, list)
	}
	list.Content = append(list.Content, entries...)
}
