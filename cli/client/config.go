package client

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/config"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// Config is hlctl's own configuration file.
type Config struct {
	Current  string             `yaml:"current"`
	Contexts map[string]Context `yaml:"contexts"`
}

// Context holds the controllers and the credentials of one fleet.
type Context struct {
	Controllers []string `yaml:"controllers"` // IP:PORT
	CA          string   `yaml:"ca"`
	Cert        string   `yaml:"cert"`
	Key         string   `yaml:"key"`

	// Where is the path of the configuration file. The key is only accepted because init once wrote it.
	Where string `yaml:"where,omitempty"`
	name  string // the name of the context
}

// configExample is printed when the configuration is missing or empty.
const configExample = `
  current: home
  contexts:
    home: {controllers: ["192.0.2.11:8401"], ca: ca.pem, cert: me.pem, key: me.key}`

// DefaultConfig returns the default path of the configuration.
func DefaultConfig() (string, error) {
	dir, err := os.UserConfigDir()
	return filepath.Join(dir, "homelab", "hlctl.yaml"), err
}

// DefaultConfigText returns the default path of the configuration, for the help text.
func DefaultConfigText() string {
	path, err := DefaultConfig()
	if err != nil {
		return "hlctl.yaml in the user's configuration folder"
	}
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(path, home+"/") {
		return "~" + path[len(home):]
	}
	return path
}

// LoadContext reads the configuration file and picks the context.
func (cl *Client) LoadContext() (Context, error) {
	path := cl.Config
	if path == "" {
		var err error
		if path, err = DefaultConfig(); err != nil {
			return Context{}, fmt.Errorf("%w; name the client configuration with --config FILE", err)
		}
	}

	var c Config
	f, err := config.Read(path, &c)
	if errors.Is(err, fs.ErrNotExist) && hasRootKey(filepath.Dir(path)) {
		return Context{}, fmt.Errorf("there is no client configuration %s, but its folder has a root key\n"+
			"  to connect this computer to your existing fleet: hlctl recover root@HOST\n"+
			"  if you have a configuration elsewhere, name it with --config FILE", path)
	}
	if errors.Is(err, fs.ErrNotExist) && cl.Config == "" {
		return Context{}, fmt.Errorf("nothing is installed yet from this computer\n"+
			"  to begin: hlctl init root@HOST\n"+
			"  there is no client configuration %s\n"+
			"  if you have one elsewhere, name it with --config FILE", path)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return Context{}, fmt.Errorf("there is no client configuration %s\n"+
			"  for new hosts, hlctl init creates it (see hlctl init --help)\n"+
			"  for existing hosts, name it with --config FILE, or write it:%s", path, configExample)
	}
	if err == nil {
		err = f.Err()
	}
	if err != nil {
		return Context{}, err
	}

	ctx, err := c.selectContext(cl.Context)
	if err != nil {
		return Context{}, fmt.Errorf("%s: %w", path, err)
	}
	ctx.Where = path
	for _, file := range []*string{&ctx.CA, &ctx.Cert, &ctx.Key} {
		*file = ResolvePath(path, *file)
	}
	return ctx, nil
}

// RootKeyFile is the name of the fleet's root key, next to the configuration.
const RootKeyFile = "root-ca.key"

func hasRootKey(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, RootKeyFile))
	return err == nil
}

// Name returns the name of the context.
func (c Context) Name() string { return c.name }

// SiblingPath returns the path of a file in the folder of the configuration.
func (c Context) SiblingPath(name string) string { return filepath.Join(filepath.Dir(c.Where), name) }

// ResolvePath resolves a path that appears in a file. ~ and $HOME are the user's home, and a relative path starts
// at the file's folder.
func ResolvePath(file, path string) string {
	if _, err := os.Stat(filepath.Join(filepath.Dir(file), path)); err != nil {
		path = strings.ReplaceAll(path, `\`, "/") // written on Windows
	}
	if first, rest, ok := strings.Cut(path, "/"); ok && slices.Contains([]string{"~", "$HOME", "${HOME}"}, first) {
		if home, err := os.UserHomeDir(); err == nil {
			return filepath.Join(home, rest)
		}
	}
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(filepath.Dir(file), path)
}

// selectContext returns the context with that name, or the current context for an empty name.
func (c Config) selectContext(name string) (Context, error) {
	names := strings.Join(slices.Sorted(maps.Keys(c.Contexts)), ", ")
	if names == "" {
		return Context{}, fmt.Errorf("no contexts are defined; for example:%s", configExample)
	}

	if name == "" {
		name = c.Current
	}
	if name == "" {
		return Context{}, fmt.Errorf("no current context is set; choose one with --context NAME (available: %s)", names)
	}
	ctx, ok := c.Contexts[name]
	if !ok {
		return Context{}, fmt.Errorf("there is no context %q; choose one with --context NAME (available: %s)", name, names)
	}

	switch {
	case len(ctx.Controllers) == 0:
		return Context{}, fmt.Errorf("context %s names no controllers (contexts.%s.controllers: [IP:PORT])", name, name)
	case ctx.CA == "" || ctx.Cert == "" || ctx.Key == "":
		return Context{}, fmt.Errorf("context %s needs ca, cert and key", name)
	}
	for _, address := range ctx.Controllers {
		if _, err := netip.ParseAddrPort(address); err != nil {
			return Context{}, fmt.Errorf("context %s: controller %q is not IP:PORT (192.0.2.11:8401)", name, address)
		}
	}

	ctx.name = name
	return ctx, nil
}

// AddController adds an address to a context's controllers in the configuration file, unless it is there. It
// preserves the rest of the file.
func AddController(c Context, address string) (added bool, err error) {
	return changeControllers(c, func(list *yaml.Node) {
		if slices.ContainsFunc(list.Content, func(n *yaml.Node) bool { return n.Value == address }) {
			return
		}
		entry := new(yaml.Node)
		entry.SetString(address)
		list.Content = append(list.Content, entry)
	})
}

// RemoveController removes an address from a context's controllers, but never the last address.
func RemoveController(c Context, address string) (dropped bool, err error) {
	return changeControllers(c, func(list *yaml.Node) {
		if len(list.Content) > 1 {
			list.Content = slices.DeleteFunc(list.Content, func(n *yaml.Node) bool { return n.Value == address })
		}
	})
}

// SetControllers replaces a context's controllers.
func SetControllers(c Context, addresses []string) error {
	var errs []error
	for _, address := range addresses {
		_, err := AddController(c, address)
		errs = append(errs, err)
	}
	_, err := changeControllers(c, func(list *yaml.Node) {
		list.Content = slices.DeleteFunc(list.Content, func(n *yaml.Node) bool { return !slices.Contains(addresses, n.Value) })
	})
	return errors.Join(append(errs, err)...)
}

// changeControllers edits a context's list of controllers, and reports whether its length changed.
func changeControllers(c Context, change func(list *yaml.Node)) (changed bool, err error) {
	data, err := textfile.Read(c.Where)
	if err != nil {
		return false, err
	}
	var doc yaml.Node
	if err := yaml.Unmarshal(data, &doc); err != nil {
		return false, err
	}
	if len(doc.Content) == 0 {
		return false, errors.New("the file is empty")
	}

	contexts := EnsureKey(doc.Content[0], "contexts")
	list := EnsureKey(EnsureKey(contexts, c.name), "controllers")
	if list.Kind != yaml.SequenceNode {
		return false, fmt.Errorf("contexts.%s.controllers is not a list", c.name)
	}

	before := len(list.Content)
	change(list)
	if len(list.Content) == before {
		return false, nil
	}

	if data, err = yaml.Marshal(&doc); err != nil {
		return false, err
	}
	return true, durable.Rewrite(c.Where, data)
}

// EnsureKey returns the value of a key in a YAML mapping. It adds the key if it is missing.
func EnsureKey(m *yaml.Node, key string) *yaml.Node {
	for i := 0; i+1 < len(m.Content); i += 2 {
		if m.Content[i].Value == key {
			return m.Content[i+1]
		}
	}
	name := &yaml.Node{Kind: yaml.ScalarNode}
	value := &yaml.Node{Kind: yaml.ScalarNode}
	name.SetString(key)
	m.Content = append(m.Content, name, value)
	return value
}
