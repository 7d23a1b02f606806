package system

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"path"
	"strings"

	"github.com/homeiac/homelab/lab/guest/shell"
)

// iptables rules and virtual interfaces are only remembered, and no packet passes them. They are in /run, so a boot
// forgets them.
const (
	rulesDir = "/run/hl-lab/rules"
	linksDir = "/run/hl-lab/links"
)

func (o *OS) netfilterTools() map[string]shell.Tool {
	return map[string]shell.Tool{
		"iptables-save": o.saveRules, "ip6tables-save": o.saveRules, "iptables-restore": o.restoreRules, "ip6tables-restore": o.restoreRules,
	}
}

// rulesFile returns the file of the command's address family.
func rulesFile(c *shell.Call) string {
	family, _, _ := strings.Cut(c.Name(), "-")
	return path.Join(rulesDir, family)
}

func (o *OS) saveRules(_ context.Context, c *shell.Call) int {
	rules, err := o.FS().ReadFile(rulesFile(c))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return c.Fail("%v", err)
	}
	c.Printf("%s", rules)
	return 0
}

func (o *OS) restoreRules(ctx context.Context, c *shell.Call) int {
	rules, err := io.ReadAll(c.In(ctx))
	if err == nil {
		err = c.FS().Put(rulesFile(c), rules, 0o600)
	}
	if err != nil {
		return c.Fail("%v", err)
	}
	return 0
}

// ipLink implements "ip link add|show|delete NAME", for a virtual interface.
func (o *OS) ipLink(c *shell.Call, verb, name string) int {
	file := path.Join(linksDir, name)
	_, err := o.FS().Stat(file)
	switch {
	case verb == "add":
		err = c.FS().Put(file, nil, 0o644)
	case err != nil:
		return c.Fail("Cannot find device %q", name)
	case verb == "show":
		c.Printf("9: %s: <UP,LOWER_UP> mtu 1500 state UP\n", name)
	case verb == "delete":
		err = c.FS().Remove(file)
	default:
		return c.Refuse("link " + verb)
	}
	if err != nil {
		return c.Fail("%v", err)
	}
	return 0
}
