package remote

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
)

// NoConfig as Options.Config disables the SSH configuration, like ssh -F none.
const NoConfig = "none"

// configTimeout bounds ssh -G, which runs programs for Match exec.
const configTimeout = 30 * time.Second

// endpoint describes how a target is reached, from the options and the SSH configuration.
type endpoint struct {
	alias      string // as the user named it
	user, name string // name is what is dialled
	port       int
	proxy      []string // the proxy command; nil for a direct connection
	known      string   // the host's name in known_hosts
	identities []string // key files, in order
	chosen     bool     // the user named the key file
	only       bool     // use no other keys than identities
	agent      string   // the SSH agent's socket, empty for none
	knownFiles []string // files of known hosts
	writeTo    string   // the file that gets new keys, or ""
	hash       bool     // hash the names of new entries
}

// settings are the values that ssh would use for one host, by keyword in lower case.
type settings map[string][]string

// get returns the first value of a keyword. The value none counts as no value.
func (s settings) get(key string) string {
	if len(s[key]) == 0 || strings.EqualFold(s[key][0], "none") {
		return ""
	}
	return s[key][0]
}

// readSettings runs ssh -G, because only ssh implements its whole configuration language, with Include, Match final
// and Match exec.
func readSettings(ctx context.Context, t Target, file, home string) (settings, error) {
	program, err := exec.LookPath("ssh")
	if err != nil {
		return nil, checkNoConfigIsIgnored(file, home)
	}

	// Ignore options that only the ssh of another system knows.
	args := []string{"-G", "-o", "IgnoreUnknown=*"}
	if file != "" {
		args = append(args, "-F", file)
	}
	if t.User != "" {
		args = append(args, "-l", t.User)
	}
	if t.Port != 0 {
		args = append(args, "-p", strconv.Itoa(t.Port))
	}

	ctx, cancel := context.WithTimeout(ctx, configTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, append(args, "--", t.Address)...)
	var said bytes.Buffer
	cmd.Stderr = &said
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return nil, fmt.Errorf("read the SSH configuration with ssh -G %s: %w", t.Address, ctx.Err())
	}
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "ssh cannot read its configuration: %s\n  correct it, name another file with --ssh-config FILE, or ignore it with --ssh-config %s", cmp.Or(joinLastLines(said.String()), err.Error()), NoConfig)
	}

	s := make(settings)
	for line := range strings.Lines(string(out)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		s[strings.ToLower(key)] = append(s[strings.ToLower(key)], value)
	}
	return s, nil
}

// checkNoConfigIsIgnored is for a machine without ssh. It refuses to ignore the user's configuration, which may give a host
// another address.
func checkNoConfigIsIgnored(file, home string) error {
	if file == "" {
		file = filepath.Join(home, ".ssh", "config")
		if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
	}
	return errdefs.Errorf(errdefs.ErrUnsupported,
		"ssh is not installed here, so %s cannot be read\n  install ssh (openssh-client), or ignore the file with --ssh-config %s", file, NoConfig)
}

// configFile returns the configuration file to pass to ssh, or "" for ssh's default. read is false if no
// configuration is to be read. ssh takes the home folder from the user database, but people who set $HOME expect
// hlctl to follow it.
func configFile(file, home, databaseHome string) (name string, read bool) {
	if file != "" {
		return file, file != NoConfig
	}
	own := filepath.Join(home, ".ssh", "config")
	if _, err := os.Stat(own); err == nil && home != databaseHome {
		return own, true
	}
	return "", true
}

// resolveEndpoint returns the endpoint of a target. The user's options override the SSH configuration.
func resolveEndpoint(ctx context.Context, t Target, o Options) (endpoint, error) {
	home, err := os.UserHomeDir()
	if err != nil {
		return endpoint{}, err
	}
	me, err := user.Current()
	if err != nil {
		me = &user.User{HomeDir: home}
	}

	var s settings
	file, read := configFile(o.Config, home, me.HomeDir)
	if read {
		if s, err = readSettings(ctx, t, file, home); err != nil {
			return endpoint{}, err
		}
		// ssh defaults to the local user's name, but only root can install. Read the settings again, because the
		// configuration may have a section for root.
		if t.User == "" && s.get("user") == me.Username && me.Username != "root" {
			t.User = "root"
			if s, err = readSettings(ctx, t, file, home); err != nil {
				return endpoint{}, err
			}
		}
	}

	p := endpoint{
		alias: t.Address,
		user:  cmp.Or(t.User, s.get("user"), "root"),
		name:  cmp.Or(s.get("hostname"), t.Address),
		port:  cmp.Or(t.Port, 22),
	}
	if n, err := strconv.ParseUint(s.get("port"), 10, 16); err == nil {
		p.port = int(n)
	}
	p.known = strings.ToLower(cmp.Or(s.get("hostkeyalias"), p.name))
	p.hash = strings.EqualFold(s.get("hashknownhosts"), "yes")

	tokens := p.tokenReplacer(home, me)
	path := func(text string) string {
		text = os.Expand(tokens.Replace(strings.Trim(text, `"`)), os.Getenv)
		if rest, ok := strings.CutPrefix(text, "~/"); ok {
			text = filepath.Join(home, rest)
		}
		return text
	}
	if p.proxy, err = proxyOf(s, file, tokens); err != nil {
		return endpoint{}, err
	}

	p.agent = os.Getenv("SSH_AUTH_SOCK")
	switch say := s["identityagent"]; {
	case len(say) == 0 || say[0] == "SSH_AUTH_SOCK":
	case strings.EqualFold(say[0], "none"):
		p.agent = ""
	default:
		p.agent = path(say[0])
	}

	p.only = strings.EqualFold(s.get("identitiesonly"), "yes")
	files := s["identityfile"]
	switch {
	case o.Identity != "":
		files = []string{o.Identity}
		p.chosen = true
		p.only = true
	case len(files) == 0:
		files = []string{"~/.ssh/id_ed25519", "~/.ssh/id_ecdsa", "~/.ssh/id_rsa"}
	}
	for _, file := range files {
		if !strings.EqualFold(file, "none") {
			p.identities = append(p.identities, path(file))
		}
	}

	p.knownFiles = o.KnownHosts
	if len(p.knownFiles) == 0 {
		own := "~/.ssh/known_hosts"
		if say := s["userknownhostsfile"]; len(say) > 0 {
			own = strings.ReplaceAll(say[0], filepath.Join(me.HomeDir, ".ssh", "known_hosts"), own)
		}
		for f := range strings.FieldsSeq(own) {
			if !strings.EqualFold(f, "none") {
				p.knownFiles = append(p.knownFiles, path(f))
			}
		}
	}
	if len(p.knownFiles) > 0 {
		p.writeTo = p.knownFiles[0]
	}
	if len(o.KnownHosts) == 0 {
		global := cmp.Or(s.get("globalknownhostsfile"), "/etc/ssh/ssh_known_hosts")
		p.knownFiles = append(p.knownFiles, strings.Fields(global)...)
	}
	return p, nil
}

// tokenReplacer returns a replacer for the % tokens of ssh_config(5) that ssh -G does not expand.
func (p endpoint) tokenReplacer(home string, me *user.User) *strings.Replacer {
	here, _ := os.Hostname() // without the name, a file with this token is not found, which is reported
	short, _, _ := strings.Cut(here, ".")
	return strings.NewReplacer("%%", "%", "%d", home, "%h", p.name, "%i", me.Uid, "%k", p.known, "%L", short, "%l", here,
		"%n", p.alias, "%p", strconv.Itoa(p.port), "%r", p.user, "%u", me.Username)
}
