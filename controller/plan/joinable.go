package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/block"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// joinable is why the cluster would not take a guest with the k3s of the Spec. Every plan that has a guest
// join or rejoin asks this before its first step.
func (m *model) joinable(g *guestView) block.Reason {
	var f block.Reasons
	f.Add(m.version(g))
	f.Add(m.sameSettings(g))
	f.Add(m.tokenSpread(g))
	return f.Reason()
}

// version is why a guest may not join with the Spec's version of k3s: another server runs another one, and
// this plan does not change that.
func (m *model) version(g *guestView) block.Reason {
	for _, n := range m.cluster.Servers() {
		if n.GetVersion() == "" || n.GetVersion() == m.spec.K3s.Version {
			continue
		}
		if other := m.byNode[n.GetName()]; other != nil && (other == g || other.updates != "") {
			continue
		}
		return block.Refused(fmt.Sprintf("server %s runs k3s %s, the Spec says %s: a join with another version than the cluster's is refused\nhlctl apply upgrades the cluster first; if the version is wrong, correct k3s.version in %s",
			n.GetName(), n.GetVersion(), m.spec.K3s.Version, m.at("k3s.version")))
	}
	return block.Reason{}
}

// sameSettings is why k3s would refuse the guest's critical settings: no other server has them, also after
// this plan. For an agent only cluster-cidr counts, which decides the addresses of its Node.
func (m *model) sameSettings(g *guestView) block.Reason {
	next := m.spec.Guests[g.name]
	if next == nil || !next.IsMember() {
		return block.Reason{}
	}
	var v block.Reason
	for _, s := range m.servers {
		differ, known := m.criticalDiffer(s, m.spec.K3s.ConfigOf(next.K3s))
		if s == g || !known {
			continue
		}
		differ = slices.DeleteFunc(differ, func(d k3s.Setting) bool {
			return !next.IsServer() && d.Key != "cluster-cidr" || s.updates != "" && k3s.WhyFixed(d.Key) == ""
		})
		if len(differ) == 0 {
			return block.Reason{}
		}
		if !v.Blocks() {
			v = m.otherSetting(s, differ[0])
		}
	}
	return v
}

// criticalDiffer compares the critical settings of a server with others. An adopted server may have more
// than its config.yaml says.
func (m *model) criticalDiffer(s *guestView, config map[string]any) (differ []k3s.Setting, known bool) {
	text := s.look.GetK3S().GetConfigYaml()
	have := m.k3sSettings.Of(text)
	differ = slices.DeleteFunc(k3s.CriticalDiffer(have, k3s.Comparable(config)), func(d k3s.Setting) bool { return s.adopted() && d.From == "" })
	return differ, text != "" && have != nil && s.holdsCluster() && (s.record.Joined || !s.fullyRecorded())
}

// otherSetting refuses a critical setting that a server does not have.
func (m *model) otherSetting(s *guestView, d k3s.Setting) block.Reason {
	text := action.ChangeText(&homelabv1.Change{Setting: settingOf + d.Key, From: d.From, To: d.To})
	correct := fmt.Sprintf("set k3s.config.%s to %s, as %s has it", d.Key, d.From, s.name)
	if d.From == "" {
		correct = "take k3s.config." + d.Key + " out of the Spec"
	}
	correct += " (" + m.at("k3s.config."+d.Key) + ")"
	if op := m.want.Operation; op == nil || op.Kind != OpRestore {
		correct += ", then: hlctl apply"
	}
	if why := k3s.WhyFixed(d.Key); why != "" {
		return block.Refused(fmt.Sprintf("%s is not possible in this cluster: %s\n%s", text, why, correct))
	}
	return block.Refused(fmt.Sprintf("k3s refuses a server whose settings differ from the others', and %s still lacks: %s\nfirst change the servers: hlctl apply; or %s", s.name, text, correct))
}

// oldToken says whether a member's k3s starts with a token from before k3s token rotate.
func (m *model) oldToken(g *guestView) bool {
	return k3s.TokenOutdated(g.look.GetK3S().GetTokenId(), m.cluster.TokenID)
}

// tokenSpread is why a guest must not leave or join after k3s token rotate: no other server has started with
// the new token. So none accepts it, and the guest may have the only copy.
func (m *model) tokenSpread(g *guestView) block.Reason {
	var old []string
	for _, s := range m.servers {
		switch {
		case s == g || !s.record.Joined || s.look.GetK3S().GetTokenId() == "":
		case !m.oldToken(s) || s.updates != "":
			return block.Reason{}
		default:
			old = append(old, s.name)
		}
	}
	if len(old) == 0 {
		return block.Reason{}
	}
	return block.Refused(fmt.Sprintf("the cluster's token was rotated, and the old one is still in %s\nfirst give them the new one: hlctl apply; while a member is unhealthy, write it into %s there and restart k3s",
		strings.Join(old, ", "), k3s.TokenPath))
}

// mayStartOver is why no cluster could be started once the present one is given up.
func (m *model) mayStartOver() block.Reason {
	var f, first block.Reasons
	if m.checkVIP(); m.vipTaken != "" {
		f.Refuse("k3s.endpoint.vip is the address of %s: choose a free one (%s)", m.vipTaken, m.at("k3s.endpoint.vip"))
	}
	can := false
	for _, g := range m.guests {
		if !g.want.IsMember() || g.host == nil || !g.host.Want.Enabled || g.host.Obs == nil {
			continue
		}
		if m.k3sFiles(g, &f); !g.want.IsServer() {
			continue
		}
		if g.vm != nil && !fact.IsNo(g.look.GetK3S().GetServerData()) {
			f.Add(m.allowed(g).After("server " + g.name + " would keep its data: "))
		}
		var v block.Reasons
		v.Add(g.why)
		v.Add(g.host.Blocked)
		v.Add(g.host.ClockOff())
		v.Add(g.lacks)
		can = can || !v.Reason().Blocks()
		first.Add(v.Reason().After("server " + g.name + ": "))
	}
	if !can {
		f.Add(cmp.Or(first.Reason(), block.Refused("the Spec has no server on an enabled host")))
	}
	for _, name := range slices.Sorted(maps.Keys(m.fleet.Ours)) {
		if why := m.droppedMayHold(name); why != "" && !NoGuest(name) && !m.want.Guests[name].Made {
			f.Refuse("%s", why)
		}
	}
	v := f.Reason()
	if v.Kind == homelabv1.NoteKind_NOTE_KIND_BUSY { // nobody waits for that here
		v.Kind = homelabv1.NoteKind_NOTE_KIND_SKIPPED
	}
	return v.After("no cluster could be started afterwards: ")
}
