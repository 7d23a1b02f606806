package importer

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/catalogue"
	"github.com/homeiac/homelab/internal/xslices"
)

// writeSystem writes the keys with which a recreation builds a system like the one that runs.
func (g *Guest) writeSystem() {
	system := g.VM.K3s.GetSystem()
	if _, builtIn := catalogue.Find(system.GetOs()); builtIn {
		g.put("image", stringNode(system.GetOs()))
	} else if system != nil {
		g.note("the VM runs %s, which is not a built-in image; set image before you recreate the guest", system.GetOs())
	}

	user := g.VM.GetUser()
	if users := slices.Collect(maps.Keys(system.GetSshKeys())); len(users) == 1 {
		user = cmp.Or(user, users[0])
	}
	if user != "" {
		g.put("user", stringNode(user))
	}
	if keys := strings.TrimSpace(system.GetSshKeys()[user]); keys != "" {
		g.put("sshKeys", stringListNode(slices.Compact(slices.Sorted(strings.SplitSeq(keys, "\n")))))
	} else if system != nil {
		g.note("the SSH keys are not imported; set user and sshKeys before you recreate the guest")
	}

	if packages := system.GetPackages(); len(packages) > 0 {
		setKey(ensureMapping(g.entry, "cloudInit"), "packages", stringListNode(packages))
	}
}

// writeMount adds the key mount to the entry of a data disk.
func (g *Guest) writeMount(disk *yaml.Node, slot string) {
	for _, m := range g.VM.K3s.GetSystem().GetMounts() {
		switch {
		case m.GetSlot() != slot:
		case m.GetSupported() && m.GetInFstab():
			setKey(disk, "mount", stringNode(m.GetPath()))
		default:
			g.note("%s is mounted at %s, but not as a whole disk in /etc/fstab; add it to cloudInit.mounts before you recreate the guest", slot, m.GetPath())
		}
	}
}

// writeDNS gives each new network the DNS servers on which its guests agree. A static address needs some, so there the first guest decides.
func (im *Import) writeDNS(s *site) {
	written := map[string][]string{}
	for _, g := range im.Guests {
		dns := g.VM.K3s.GetSystem().GetDns()
		if len(dns) == 0 || g.network == "" || slices.Equal(written[g.network], dns) {
			continue
		}

		neighbours := xslices.Filter(im.Guests, func(other *Guest) bool { return other.network == g.network })
		differs := func(other *Guest) bool {
			theirs := other.VM.K3s.GetSystem().GetDns()
			return len(theirs) > 0 && !slices.Equal(theirs, dns)
		}
		isStatic := func(other *Guest) bool { return other.VM.GetHardware().GetNics()[0].GetAddress() != "" }
		decides := written[g.network] == nil && (!slices.ContainsFunc(neighbours, differs) || slices.ContainsFunc(neighbours, isStatic))

		switch existing := s.spec.Networks[g.network]; {
		case existing != nil && fmt.Sprint(existing.DNS) == fmt.Sprint(dns):
		case existing == nil && decides && valueOfKey(s.network(g.network).entry, "subnet") != nil:
			written[g.network] = dns
			setKey(s.network(g.network).entry, "dns", stringListNode(dns))
		default:
			g.note("the VM uses the DNS servers %s; a recreated VM gets those of network %s", strings.Join(dns, ", "), g.network)
		}
	}
}
