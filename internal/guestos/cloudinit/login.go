package cloudinit

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit/yamlnode"
)

// ForLoginUser returns the configuration for a guest with that login user: without the settings that repeat
// homelab's own, and without the hostname (see CheckHostname). It returns no Config if a setting
// would break the agent's login.
func (c *Config) ForLoginUser(login string) (*Config, Faults) {
	var f Faults
	root := yamlnode.Without(c.root, func(key, _ *yaml.Node) bool {
		_, isSwitch := ownSwitches[key.Value]
		// cloud-init generates no host keys when it is given one.
		return isSwitch || slices.Contains([]string{"hostname", "ssh_genkeytypes", "user", "password"}, key.Value)
	})

	var users []*yaml.Node
	for i, user := range yamlnode.Items(yamlnode.Get(root, "users")) {
		users = append(users, f.userEntry(user, yamlnode.Index("users", i), login))
	}
	users = append(users, f.convertDefaultUser(c.root, login)...)
	if len(users) > 0 {
		list := *cmp.Or(yamlnode.Get(root, "users"), yamlnode.NewList(root))
		list.Content = users
		yamlnode.Set(root, "users", &list)
	}

	f.checkExpiry(c.root, login)
	for i, file := range yamlnode.Items(yamlnode.Get(root, "write_files")) {
		f.checkSSHFile(file, yamlnode.Index("write_files", i), login)
	}

	config, err := newConfig(root)
	if err != nil {
		f.Add(c.root, "", "%v", err)
	}
	if len(f.WithSeverity(Error)) > 0 {
		return nil, f
	}
	return config, f
}

// CheckHostname refuses a hostname other than the guest's, by which the agent recognises it.
func (c *Config) CheckHostname(name string) Faults {
	var f Faults
	if n := yamlnode.Get(c.root, "hostname"); n != nil && !strings.EqualFold(n.Value, name) {
		f.Add(n, "hostname", hostnameReason)
	}
	return f
}

// convertDefaultUser converts the keys user and password to entries of users. cloud-init applies them to
// the distribution's default user, which our guests lack.
func (f *Faults) convertDefaultUser(root *yaml.Node, login string) []*yaml.Node {
	var users []*yaml.Node
	switch user := yamlnode.Get(root, "user"); {
	case user == nil || yamlnode.IsNull(user):
	case !isLogin(user, login):
		f.Add(user, "user", loginUserReason)
	case user.Kind == yaml.MappingNode:
		users = append(users, f.userEntry(user, "user", login))
	}

	password := passwordOfLogin(root)
	if password == nil {
		return users
	}
	key := "plain_text_passwd"
	switch {
	case password.Value == "R" || password.Value == "RANDOM":
		f.Add(password, "password", "write chpasswd: {expire: false, users: [{name: %s, type: RANDOM}]}", login)
	case passwordHash.MatchString(password.Value):
		key = "hashed_passwd"
	}

	user := &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map"}
	yamlnode.Set(user, "name", yamlnode.NewText("default"))
	yamlnode.Set(user, key, password)
	yamlnode.Set(user, "lock_passwd", &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!bool", Value: "false"})
	return append(users, user)
}

// passwordHash matches what cloud-init takes for the hash of a password (cc_set_passwords.py).
var passwordHash = regexp.MustCompile(`^\$(1|2a|2y|5|6)(\$[^:]+){2}$`)

// passwordOfLogin returns the key password, or nil if it has no effect, as when chpasswd names users.
func passwordOfLogin(root *yaml.Node) *yaml.Node {
	if n := yamlnode.Get(root, "password"); n != nil && n.Value != "" && !yamlnode.IsNull(n) && len(chpasswdNames(root)) == 0 {
		return n
	}
	return nil
}

// chpasswdNames returns the users whose passwords chpasswd sets.
func chpasswdNames(root *yaml.Node) []string {
	chpasswd := yamlnode.Get(root, "chpasswd")
	lines := strings.Split(yamlnode.Text(chpasswd, "list"), "\n")
	for _, line := range yamlnode.Items(yamlnode.Get(chpasswd, "list")) {
		lines = append(lines, line.Value)
	}
	for _, user := range yamlnode.Items(yamlnode.Get(chpasswd, "users")) {
		lines = append(lines, yamlnode.Text(user, "name"))
	}

	var names []string
	for _, line := range lines {
		if name, _, _ := strings.Cut(strings.TrimSpace(line), ":"); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// checkExpiry refuses a password of the login user that expires, which is cloud-init's default.
func (f *Faults) checkExpiry(root *yaml.Node, login string) {
	const expired = "an expired password would lock the host agent out; write chpasswd: {expire: false}"
	chpasswd := yamlnode.Get(root, "chpasswd")
	switch expire := yamlnode.Get(chpasswd, "expire"); {
	case expire != nil && yamlnode.Value(expire) == false:
	case passwordOfLogin(root) != nil:
		f.Add(passwordOfLogin(root), "password", expired)
	case slices.Contains(chpasswdNames(root), login):
		f.Add(chpasswd, "chpasswd", expired)
	}
}

// userEntry returns an entry of users. That of the login user loses the settings that repeat homelab's own.
func (f *Faults) userEntry(user *yaml.Node, at, login string) *yaml.Node {
	if user.Kind != yaml.MappingNode || !isLogin(user, login) {
		return user
	}

	return yamlnode.Without(user, func(key, v *yaml.Node) bool {
		switch effectOnLogin(withUnderscores(key.Value), v, login) {
		case redundant:
			return true
		case locksOut:
			f.Add(key, yamlnode.Join(at, key.Value), "could lock out the host agent, which logs in as %s; remove this key", login)
		case harmless:
		}
		return false
	})
}

// loginEffect is what a setting of the login user means for the agent.
type loginEffect int

const (
	harmless  loginEffect = iota // the agent still logs in
	redundant                    // it is what homelab sets
	locksOut
)

// fullSudo matches a sudo rule that lets the agent run everything without a password.
var fullSudo = regexp.MustCompile(`^ALL=(\((ALL|root)(:(ALL|root))?\))?NOPASSWD:ALL$`)

func effectOnLogin(key string, v *yaml.Node, login string) loginEffect {
	unless := func(same, works bool) loginEffect {
		switch {
		case same:
			return redundant
		case works:
			return harmless
		}
		return locksOut
	}

	switch {
	case key == "sudo" && v.Value != LoginSudo:
		rules := yamlnode.Items(v)
		last := v
		if len(rules) > 0 {
			last = rules[len(rules)-1] // sudo follows the last rule that matches
		}
		bare := func(rule string) string { return strings.Join(strings.Fields(rule), "") }
		rule := bare(last.Value)
		same := len(rules) < 2 && rule == bare(LoginSudo)
		return unless(same, fullSudo.MatchString(rule))
	case key == "shell" && v.Value != LoginShell:
		return unless(v.Value == "/usr"+LoginShell, strings.TrimPrefix(v.Value, "/usr") == "/bin/sh")
	case key == "homedir":
		return unless(path.Clean(v.Value) == "/home/"+login, false)
	case slices.Contains([]string{"expiredate", "inactive", "no_create_home", "snapuser", "ssh_redirect_user", "system"}, key):
		return unless(yamlnode.IsNull(v) || yamlnode.Value(v) == false, false)
	}
	return harmless
}

var (
	sshFile    = regexp.MustCompile(`^/etc/ssh/|/\.ssh(/|$)`)
	sshdConfig = regexp.MustCompile(`^/etc/ssh/sshd_config(\.d/.*\.conf)?$`)
	// sshdAccess matches the settings of sshd that decide whether the agent can log in.
	sshdAccess = regexp.MustCompile(`(?im)^[ \t]*(Port|ListenAddress|(?:Allow|Deny)(?:Users|Groups)|PubkeyAuthentication|AuthenticationMethods|` +
		`AuthorizedKeysFile|HostKey|HostKeyAlgorithms|PubkeyAccepted\w+|ForceCommand|ChrootDirectory|Match)[ \t=]+(.*)$`)
)

// checkSSHFile checks an entry of write_files that belongs to SSH.
func (f *Faults) checkSSHFile(file *yaml.Node, at, login string) {
	name := path.Join("/", yamlnode.Text(file, "path"))
	if !sshFile.MatchString(path.Clean(yamlnode.Text(file, "path"))) {
		return
	}

	appends := yamlnode.Get(file, "append")
	switch home := "/home/" + login + "/.ssh"; {
	case name == home, name == home+"/authorized_keys" && (appends == nil || yamlnode.Value(appends) != true):
		f.Add(file, at, "%s contains the host agent's key; add your keys with ssh_authorized_keys", name)
	case sshdConfig.MatchString(name):
		f.checkSSHD(file, at, name, login)
	}
}

// checkSSHD refuses a configuration of sshd that certainly locks the agent out, and warns of one that may.
func (f *Faults) checkSSHD(file *yaml.Node, at, name, login string) {
	values := map[string][]string{}
	encoded := !slices.Contains([]string{"", "text/plain"}, yamlnode.Text(file, "encoding"))
	doubtful := encoded || yamlnode.Get(file, "source") != nil
	for _, m := range sshdAccess.FindAllStringSubmatch(yamlnode.Text(file, "content"), -1) {
		key := strings.ToLower(m[1])
		plainUsers := key == "allowusers" && !strings.ContainsAny(m[2], "*?@")
		understood := key == "port" || key == "pubkeyauthentication" || plainUsers
		doubtful = doubtful || !understood
		if key == "match" {
			break // what follows applies only to some logins
		}
		values[key] = append(values[key], strings.Fields(m[2])...)
	}

	lacks := func(key, value string) bool {
		mayMatch := func(v string) bool { return strings.EqualFold(v, value) || strings.ContainsAny(v, "*?@") }
		return len(values[key]) > 0 && !slices.ContainsFunc(values[key], mayMatch)
	}

	const needs = "it logs in as %s with an SSH key on port 22"
	switch {
	case lacks("port", "22") || lacks("pubkeyauthentication", "yes") || lacks("allowusers", login):
		f.Add(file, at, "%s locks the host agent out: "+needs, name, login)
	case doubtful:
		f.Warn(file, at, "%s could lock the host agent out: "+needs, name, login)
	}
}

// isLogin reports whether an entry of users refers to the login user.
func isLogin(user *yaml.Node, login string) bool {
	name := user.Value
	if user.Kind == yaml.MappingNode {
		name = yamlnode.Text(user, "name")
		if name == "" && yamlnode.Text(user, "snapuser") == "" {
			name = "default"
		}
	}
	return name == "default" || name == login
}

// withUnderscores returns a user key in cloud-init's current spelling. cloud-init accepts both dashes
// and underscores.
func withUnderscores(key string) string { return strings.ReplaceAll(key, "-", "_") }
