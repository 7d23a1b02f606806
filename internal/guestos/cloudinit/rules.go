package cloudinit

import (
	"iter"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit/yamlnode"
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
	hostKeysReason  = "homelab generates the SSH host key to identify the guest; remove this entry"
	hostnameReason  = "the hostname is the guest's name, or k3s.name for a node; remove this entry"
	loginUserReason = "set the login user with the guest's key user, outside cloudInit, or add another user under users"
	modulesReason   = "changing the list of modules could prevent all logins; remove this key"
)

// ownSwitches are the values that homelab gives these keys, or relies on.
var ownSwitches = map[string]bool{"preserve_hostname": false, "create_hostname_file": true, "prefer_fqdn_over_hostname": false, "ssh_deletekeys": true}

// refusedKeys maps each key that cannot be merged to the reason and an alternative. The value in
// ownSwitches is accepted.
var refusedKeys = map[string]string{
	"preserve_hostname":         hostnameReason,
	"create_hostname_file":      hostnameReason,
	"prefer_fqdn_over_hostname": hostnameReason,

	"ssh_keys": hostKeysReason,

	"cloud_init_modules":   modulesReason,
	"cloud_config_modules": modulesReason,
	"cloud_final_modules":  modulesReason,

	"system_info":  loginUserReason,
	"power_state":  "homelab would treat the shutdown as a failure; use package_reboot_if_required: true to reboot after an upgrade, or set state: stopped on the guest",
	"launch-index": "cloud-init would ignore all user-data; remove this key",
}

// ownFiles are files that write_files must not replace.
var ownFiles = []struct {
	path    *regexp.Regexp
	instead string
}{
	{exactPathPattern(ModulesFile, SysctlFile), "homelab manages this file; choose another name in the same folder"},
	{exactPathPattern(k3s.ConfigPath), "homelab manages this file; use k3s.config in the Spec"},
	{exactPathPattern(k3s.TokenPath), "homelab manages this file; remove this entry"},
	{regexp.MustCompile(`^/var/lib/hl(/|$)`), "homelab manages this folder: choose another one"},
	{regexp.MustCompile(`^/etc/ssh(/ssh_host_ed25519_key(\.pub)?)?$`), hostKeysReason},
	{regexp.MustCompile(`^/etc/(passwd|shadow|group|gshadow)$`), "this file could lock the host agent out; use users or groups"},
	{exactPathPattern("/etc/sudoers", "/etc/sudoers.d/90-cloud-init-users"), "this file could lock the host agent out; choose another file in /etc/sudoers.d"},
	{exactPathPattern("/etc/hostname"), hostnameReason},
}

// SystemFolderReason is the reason against mounting a disk at a folder of the system.
const SystemFolderReason = "the system uses this folder; choose a dedicated folder, e.g. /srv/data"

// WhyNotMountable returns why nothing must be mounted at a clean path, or "".
func WhyNotMountable(folder string) string {
	for _, own := range ownFolders {
		if own.path.MatchString(folder) {
			return own.instead
		}
	}
	return ""
}

// ownFolders are the folders that must not be used as mount points.
var ownFolders = []struct {
	path    *regexp.Regexp
	instead string
}{
	{regexp.MustCompile(`^/(bin|boot|dev|etc|lib|proc|run|sbin|sys|usr|var|var/lib)?$`), SystemFolderReason},
	{regexp.MustCompile(`^/var/lib/hl(/|$)`), "homelab manages this folder: choose another one"},
	{regexp.MustCompile(`^/var/lib/rancher(/k3s(/(server|agent)(/.*)?)?)?$`),
		"a recreated guest must start without old k3s data; mount " + k3s.StorageDir + " to keep the volumes of pods"},
}

func exactPathPattern(paths ...string) *regexp.Regexp {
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

		switch own, isSwitch := ownSwitches[name]; {
		case isSwitch && yamlnode.Value(v) == own:
		case refusedKeys[name] != "":
			f.Add(key, name, "%s", refusedKeys[name])
		case isSwitch:
			f.Warn(key, name, "is ignored, because homelab generates the SSH host key to identify the guest")
		}
		f.checkPlaceholders(name, v)

		switch name {
		case "users":
			if v.Kind != yaml.SequenceNode {
				f.Add(v, name, "must be a list, not %s (e.g. users: [default, {name: me}])", yamlnode.KindOf(v))
			}
		case "write_files":
			for i, file := range yamlnode.Items(v) {
				f.checkOwnFile(file, yamlnode.Index(name, i))
			}
		case "mounts":
			for i, mount := range yamlnode.Items(v) {
				f.checkMount(mount, yamlnode.Index(name, i))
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

// checkOwnFile refuses an entry of write_files whose path homelab manages.
func (f *Faults) checkOwnFile(file *yaml.Node, at string) {
	name := yamlnode.Text(file, "path")
	if name == "" {
		return
	}

	name = path.Clean(name)
	for _, own := range ownFiles {
		if own.path.MatchString(name) {
			f.Add(file, at, "%s: %s", name, own.instead)
		}
	}
}

// checkMount refuses an entry of mounts whose mount point is not allowed.
func (f *Faults) checkMount(mount *yaml.Node, at string) {
	fields := yamlnode.Items(mount)
	if len(fields) < 2 {
		return
	}

	point := path.Clean(fields[1].Value)
	if why := WhyNotMountable(point); why != "" {
		f.Add(fields[1], yamlnode.Index(at, 1), "%s: %s", point, why)
	}
}

// plainKeys hold neither scripts nor templates of cloud-init's own, so ${x} means nothing in them.
var plainKeys = strings.Fields("fqdn timezone locale keyboard packages users groups ssh_authorized_keys ssh_import_id mounts resolv_conf")

func (f *Faults) checkPlaceholders(key string, v *yaml.Node) {
	if !slices.Contains(plainKeys, key) {
		return
	}
	if n := yamlnode.FindPlaceholder(v); n != nil {
		f.Warn(n, key, yamlnode.PlaceholderWarning)
	}
}

// Files returns the paths in write_files.
func (c *Config) Files() (paths []string) {
	for _, file := range yamlnode.Items(yamlnode.Get(c.root, "write_files")) {
		paths = append(paths, path.Clean(yamlnode.Text(file, "path")))
	}
	return paths
}

// Mounts yields the device and the folder of each entry in mounts.
func (c *Config) Mounts() iter.Seq2[string, string] {
	return func(yield func(device, folder string) bool) {
		for _, mount := range yamlnode.Items(yamlnode.Get(c.root, "mounts")) {
			if m := yamlnode.Items(mount); len(m) > 1 && !yield(m[0].Value, path.Clean(m[1].Value)) {
				return
			}
		}
	}
}

// MayFormatDisks reports whether the configuration may create a file system of its own choice on a disk.
func (c *Config) MayFormatDisks() bool {
	return c.Has("fs_setup") || c.Has("disk_setup") || strings.Contains(c.text, "mkfs")
}

// flattenUsers gives each name in users an entry of its own. cloud-init also takes names with commas
// between them, and inner lists.
func flattenUsers(root *yaml.Node) {
	users := yamlnode.Get(root, "users")
	if users == nil || users.Kind == yaml.MappingNode || yamlnode.IsNull(users) {
		return
	}

	var each func(n *yaml.Node) []*yaml.Node
	each = func(n *yaml.Node) (all []*yaml.Node) {
		for _, item := range yamlnode.Items(n) {
			all = append(all, each(item)...)
		}
		switch {
		case n.Kind == yaml.SequenceNode:
		case strings.Contains(n.Value, ","):
			for name := range strings.FieldsSeq(strings.ReplaceAll(n.Value, ",", " ")) {
				all = append(all, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: name, Line: n.Line, Column: n.Column})
			}
		default:
			all = append(all, n)
		}
		return all
	}

	list := yamlnode.NewList(users, each(users)...)
	list.Style = users.Style & yaml.FlowStyle
	yamlnode.Set(root, "users", list)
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
			f.Add(key, where, reformatWarning+"remove this key")
		case "layout":
			if v.Value == "remove" {
				f.Add(key, where, reformatWarning+"remove this key")
			}
		case "partition":
			if v.Value != "auto" && v.Value != "any" {
				f.Add(key, where, reformatWarning+"write partition: auto, which uses the whole disk or its first partition without a file system")
			}
		case "device":
			if numberedPartition.MatchString(v.Value) {
				f.Add(key, where, reformatWarning+"name the disk without a partition, and write partition: auto")
			}
		}
	}
}

// numberedPartition matches a device name that ends in a dot and a partition number, which cloud-init splits
// off.
var numberedPartition = regexp.MustCompile(`\.\d+$`)
