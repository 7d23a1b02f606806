package action

import (
	"fmt"
	"slices"
	"strings"
	"time"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/setting"
)

// packagesTimeout returns the time that a step gets for installing packages.
func packagesTimeout(req *agentv1.RunRequest) time.Duration {
	if setting.Contains(req.GetStep().GetChanges(), setting.Packages) {
		return installTimeout
	}
	return 0
}

// ChangeText describes a changed setting for the user, under its name in the Spec: "memory 4 GiB ->
// 8 GiB".
func ChangeText(c *homelabv1.Change) string {
	change := setting.Parse(c)
	if change.IsMount() {
		return mountText(change.Device, c.GetFrom(), c.GetTo())
	}

	name := c.GetSetting()
	switch {
	case change.Is(setting.Options, setting.Pool):
		name = change.Option
	case change.Is(setting.SystemDisk):
		name = strings.TrimSuffix("disk."+change.Option, ".")
	case change.IsOption(setting.K3sConfig, k3s.NodeLabel):
		name = "label in k3s's config.yaml"
	}

	switch {
	case change.Is(setting.SSHKeys) && change.Op == setting.Add:
		return "add SSH key " + shortKey(c.GetTo())
	case change.Is(setting.SSHKeys):
		return "remove SSH key " + shortKey(c.GetFrom())
	case change.IsIP() && change.Op == setting.Modify:
		which := " on " + change.Device
		return fmt.Sprintf("address%s %s -> %s", strings.TrimSuffix(which, " on net0"), c.GetFrom(), c.GetTo())
	case change.IsIP() && change.Op == setting.Add:
		return fmt.Sprintf("bring up %s with %s", change.Device, c.GetTo())
	case change.IsFileSystem():
		return fmt.Sprintf("grow the file system of %s from %s to %s", change.Device, c.GetFrom(), c.GetTo())
	case change.Is(setting.K3sToken) && c.GetTo() == workerToken:
		return "new worker token"
	case change.Is(setting.K3sToken):
		return "new cluster token"
	case change.Is(setting.Packages):
		return "install " + strings.ReplaceAll(c.GetTo(), " ", ", ")
	case change.Is(setting.CloudInit):
		return "cloudInit changed"
	case change.IsK3sFile() && !change.HasOldValue(): // a file's values are placeholders, so they are not shown
		return "add " + name
	case change.IsK3sFile() && !change.HasNewValue():
		return "remove " + name
	case change.IsK3sFile():
		return "update " + name
	case change.Repeats: // the result of the last attempt is unknown
		return "set " + strings.TrimSpace(name+" "+c.GetTo()) + " again (the last attempt did not finish)"
	case !change.HasOldValue():
		return fmt.Sprintf("add %s %s", name, c.GetTo())
	case change.RemovesDataDisk():
		return fmt.Sprintf("detach and retain %s %s", name, c.GetFrom())
	case !change.HasNewValue():
		return fmt.Sprintf("remove %s %s", name, c.GetFrom())
	}
	return fmt.Sprintf("%s %s -> %s", name, c.GetFrom(), c.GetTo())
}

func mountText(slot, from, to string) string {
	switch {
	case to == "":
		return fmt.Sprintf("unmount %s from %s (the data is preserved)", slot, from)
	case from == "" || from == to:
		return fmt.Sprintf("mount %s at %s (existing data is preserved)", slot, to)
	}
	return fmt.Sprintf("mount %s at %s instead of %s (existing data is preserved)", slot, to, from)
}

// LiveOnly reports whether there is at least one change, and all changes apply without
// interruption.
func LiveOnly(changes []*homelabv1.Change) bool {
	return len(changes) > 0 && !slices.ContainsFunc(changes, func(c *homelabv1.Change) bool { return c.GetCost() != homelabv1.ChangeCost_CHANGE_COST_LIVE })
}

// Upgrades reports whether the changes include the k3s version.
func Upgrades(changes []*homelabv1.Change) bool {
	return setting.Contains(changes, setting.K3sVersion)
}

// shortKey abbreviates an SSH key to its comment, or else to its type and last characters.
func shortKey(line string) string {
	words := strings.Fields(line)
	for i, word := range words {
		if !strings.HasPrefix(word, "AAAA") {
			continue
		}
		if i+1 < len(words) {
			return strings.Join(words[i+1:], " ")
		}
		return words[max(0, i-1)] + " …" + word[max(0, len(word)-8):]
	}
	return line
}

// workerToken is the new value in the change of a worker's token. The change after a rotation has no value.
const workerToken = "bootstrap"

// NewWorkerToken returns the change that gives a worker the agent token of its cluster, or else the bootstrap token.
func NewWorkerToken(cost homelabv1.ChangeCost) *homelabv1.Change {
	return &homelabv1.Change{Setting: string(setting.K3sToken), To: workerToken, Cost: cost}
}

// RenewsWorkerToken reports whether the changes include that of NewWorkerToken.
func RenewsWorkerToken(changes []*homelabv1.Change) bool {
	return slices.ContainsFunc(changes, func(c *homelabv1.Change) bool {
		return setting.Parse(c).Is(setting.K3sToken) && c.GetTo() == workerToken
	})
}
