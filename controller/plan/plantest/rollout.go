package plantest

import (
	"maps"

	"go.yaml.in/yaml/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// configOf returns the settings that the Spec wants in the config.yaml of a node.
func (w *World) configOf(g *spec.Guest) map[string]string {
	return k3s.Comparable(k3s.SettingsForRole(g.K3s.Role, w.Spec.K3s.ConfigOf(g.K3s)))
}

// applyK3sSettings gives a new node the settings of the Spec.
func (w *World) applyK3sSettings(m *K3sNode) {
	g := w.guest(m.VM.Guest)
	if g.K3s == nil || w.Spec.K3s == nil {
		return
	}
	m.Config = w.configOf(g)
	m.Labels = append([]string{"kubernetes.io/hostname=" + m.Node}, g.K3s.LabelList()...)
	m.Taints = g.K3s.Taints
}

// updateK3s changes the k3s of a node to what the step says. interrupted is true if an earlier update has not ended.
func (w *World) updateK3s(s *homelabv1.Step, vm *VM, interrupted bool, how Outcome) error {
	m := w.Nodes[w.nodeName(vm.Guest)]
	if m == nil || m.VM != vm || (!w.isK3sUp(vm) && !interrupted) {
		w.recordViolation("step %s changes k3s of %s, which is no healthy member", s.GetId(), vm.Guest)
		return errStep
	}
	for node, other := range w.Nodes {
		if restartsBeside := s.GetRestarts() && other != m; restartsBeside && !w.isK3sUp(other.VM) && !w.guest(other.VM.Guest).IsStandby() {
			w.recordViolation("step %s restarts k3s while %s is down", s.GetId(), node)
		}
	}
	if how == Killed {
		return errStep
	}

	config := map[string]string{}
	maps.Copy(config, m.Config)
	for _, c := range s.GetChanges() {
		if parsed := setting.Parse(c); parsed.Is(setting.K3sConfig) {
			key := parsed.Option
			delete(config, key)
			if parsed.HasNewValue() {
				config[key] = c.GetTo()
			}
		}
	}

	m.Config = config
	m.Version = w.Spec.K3s.Version
	return nil
}

// labelNode sets labels and taints of a Node.
func (w *World) labelNode(s *homelabv1.Step, m *K3sNode) {
	for _, c := range s.GetChanges() {
		list := &m.Labels
		if setting.Parse(c).Is(setting.K3sTaints) {
			list = &m.Taints
		}
		*list = xslices.Without(*list, func(l string) bool { return l == c.GetFrom() })
		if setting.Parse(c).HasNewValue() {
			*list = append(*list, c.GetTo())
		}
	}
}

// yamlOf returns a node's config.yaml.
func yamlOf(m *K3sNode) string {
	config := map[string]string{"node-name": m.Node, "node-ip": m.Address}
	maps.Copy(config, m.Config)
	text, err := yaml.Marshal(config)
	if err != nil {
		panic(err) // a map of strings always encodes
	}
	return string(text)
}
