package cluster

import (
	"context"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/agent/guest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

// joinAddress returns the address that the guest joins through: the virtual IP if it answers, otherwise
// a server's address.
func joinAddress(ctx context.Context, sh *guest.Shell, want *homelabv1.K3SWant) (netip.Addr, error) {
	u, err := url.Parse(want.GetServerUrl())
	if err != nil {
		return netip.Addr{}, errdefs.Errorf(errdefs.ErrInvalid, "server %q: %w", want.GetServerUrl(), err)
	}
	server, err := netip.ParseAddr(u.Hostname())
	if err != nil {
		return netip.Addr{}, errdefs.Errorf(errdefs.ErrInvalid, "server %q: %w", want.GetServerUrl(), err)
	}
	if vip, err := netip.ParseAddr(want.GetVip()); err == nil && checkAPIReachable(ctx, sh, vip, want.GetCaHash(), vipTimeout) == nil {
		return vip, nil
	}
	return server, nil
}

// ownAddresses returns the guest's own addresses, without the virtual IP, in the order of its wanted
// interfaces.
func ownAddresses(want *homelabv1.GuestWant, vip string, p k3s.Probe) []netip.Addr {
	var has []netip.Addr
	for _, text := range guest.Addresses(want, p.Addresses.Value) {
		if a, err := netip.ParseAddr(text); err == nil && text != vip {
			has = append(has, a)
		}
	}
	return has
}

// nodeSettings returns the Spec's k3s settings, and the Node addresses that follow from them and the guest's own. A
// server that is already a node keeps the critical settings of its config.yaml, which is "" for any other guest. Only
// an update changes those, where k3s allows it.
func nodeSettings(want *homelabv1.K3SWant, own []netip.Addr, serverConfig string) (user map[string]any, nodeIPs []netip.Addr, err error) {
	user = map[string]any{}
	if err := yaml.Unmarshal([]byte(want.GetConfigYaml()), &user); err != nil {
		return nil, nil, errdefs.Errorf(errdefs.ErrInvalid, "k3s.config: %w", err)
	}
	var present map[string]any
	if yaml.Unmarshal([]byte(serverConfig), &present) == nil && present != nil {
		k3s.KeepCritical(user, present)
	}
	if nodeIPs, err = k3s.NodeIPs(user, own); err != nil {
		return nil, nil, errdefs.Errorf(errdefs.ErrRefused, "%w", err)
	}
	return user, nodeIPs, nil
}

// renderConfig returns the node's config.yaml.
func (j *joiner) renderConfig(ctx context.Context, p k3s.Probe) ([]byte, error) {
	if p.Datastore == homelabv1.Datastore_DATASTORE_SQLITE { // cluster-init would convert the database
		return nil, errdefs.Errorf(errdefs.ErrRefused, "cannot reinstall k3s: %w", k3s.ErrSQLite)
	}

	c := k3s.Config{Role: j.role, Init: j.init, NodeName: j.want.GetNodeName(), Labels: map[string]string{}, Taints: j.k3s.GetTaints()}
	for _, l := range j.k3s.GetLabels() {
		key, value, _ := strings.Cut(l, "=")
		c.Labels[key] = value
	}
	if !j.init {
		var err error
		if c.Join, err = joinAddress(ctx, j.sh, j.k3s); err != nil {
			return nil, err
		}
	}

	var serverConfig string
	if j.marker.joined && p.ServerData.Value {
		serverConfig = p.Config.Value
	}
	var err error
	if c.User, c.NodeIPs, err = nodeSettings(j.k3s, ownAddresses(j.want, j.k3s.GetVip(), p), serverConfig); err != nil {
		return nil, err
	}
	if j.installer.keptInstallation {
		if err := j.addOwnSettings(ctx, &c, p); err != nil {
			return nil, err
		}
	}

	// tls_sans has all names, including those from k3s.config, so every server gets the same list.
	if names := j.k3s.GetTlsSans(); len(names) > 0 {
		c.User["tls-san"] = names
	}

	text, err := k3s.ConfigYAML(c)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%w", err)
	}
	return text, nil
}

// addOwnSettings adds the settings that the node had before its state was removed.
func (j *joiner) addOwnSettings(ctx context.Context, c *k3s.Config, p k3s.Probe) error {
	text, err := readOutput(ctx, j.sh, k3s.ReadIfExistsScript(k3s.ConfigPath), k3s.ConfigPath)
	if err != nil {
		return err
	}
	c.Own = k3s.OwnSettings(string(text), j.k3s)
	if wasServer := p.ServerUninstall.Value && !p.AgentUninstall.Value; wasServer {
		known := k3s.SettingsForRole(j.role, c.Own.Config())
		maps.DeleteFunc(c.Own, func(key string, _ []string) bool { return known[key] == nil })
	}

	// The node may use another interface than its first. A cluster-cidr of the Spec decides how many addresses it has.
	used, _ := currentAddresses(c.Own["node-ip"], ownAddresses(j.want, j.k3s.GetVip(), p), p)
	specHasRange := c.User["cluster-cidr"] != nil || slices.Contains(j.k3s.GetAppliedKeys(), "cluster-cidr")
	switch {
	case len(used) == 0 && k3s.ParseValues(string(text))["flannel-iface"] != nil:
		c.NodeIPs = nil // k3s takes the address of that interface
	case len(used) == len(c.NodeIPs), len(used) > 0 && !specHasRange:
		c.NodeIPs = used
	}
	return nil
}

// findOwnRegistries returns the path of registries.yaml if the node's file stays, although the Spec has a text for it.
func (j *joiner) findOwnRegistries(ctx context.Context) ([]string, error) {
	for _, f := range j.k3s.GetFiles() {
		if !j.installer.keptInstallation || f.GetPath() != k3s.RegistriesPath || f.GetText() == "" {
			continue
		}
		own, err := readOutput(ctx, j.sh, k3s.ReadIfExistsScript(f.GetPath()), f.GetPath())
		if err != nil || k3s.KeepsRegistries(string(own), f.GetText()) {
			return []string{f.GetPath()}, err
		}
	}
	return nil, nil
}
