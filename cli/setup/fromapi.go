package setup

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/cli/firstspec"
	"github.com/homeiac/homelab/cli/fromapi"
)

// readHosts inspects the hosts that the flags name, if any.
func (f *fromHosts) readHosts(ctx context.Context, env *command.Env, d *firstspec.Dotenv) (err error) {
	if f.api.URL == "" {
		f.found, err = f.inspectHosts(ctx, d, func(text string) { fmt.Fprintln(env.ErrOut, text) })
		return err
	}

	login := f.options
	if len(f.hostKeys) > 0 {
		login.HostKey = f.hostKeys[0]
	}
	if f.cluster, err = f.api.Read(ctx, env, login); err != nil {
		return err
	}

	f.skipped = f.cluster.Skipped
	f.found = foundIn(f.cluster)
	if wrong := f.found.Duplicates(); len(wrong) > 0 {
		return errors.Join(wrong...)
	}
	return f.probeKubeAPI(ctx, d, f.found)
}

// foundIn gives each node an address and an SSH login. It prefers addresses in the network in which hlctl reached
// the cluster, because Proxmox may use another one between its nodes.
func foundIn(c *fromapi.Result) *firstspec.Found {
	all := &firstspec.Found{}
	for _, h := range c.Hosts {
		one := &firstspec.Host{Host: h, Address: addressNear(h, c.IP)}
		one.ChooseAddress()
		switch {
		case one.Address.IsValid():
			one.Target = "root@" + one.Address.String()
		case h.GetNodeName() == c.Local:
			one.Target = "root@" + c.Host
		case h.ClusterAddress.IsValid():
			one.Target = "root@" + h.ClusterAddress.String()
		default:
			one.Target = "root@" + h.GetNodeName()
		}
		all.Hosts = append(all.Hosts, one)
	}
	return all
}

// addressNear returns the host's address in the network of another address, or zero.
func addressNear(h *discover.Host, other netip.Addr) netip.Addr {
	preferred := slices.Concat([]netip.Addr{other, h.ClusterAddress}, h.Addresses)
	for _, n := range h.Nets() {
		i := slices.IndexFunc(preferred, func(a netip.Addr) bool { return n.Subnet.Contains(a) && slices.Contains(h.Addresses, a) })
		if i >= 0 && n.Subnet.Contains(other) {
			return preferred[i]
		}
	}
	return netip.Addr{}
}

// placeController puts the first controller on the node whose API was asked.
func (f *fleetSetup) placeController(from *fromHosts) error {
	for _, h := range from.found.Hosts {
		if h.GetNodeName() == from.cluster.Local && h.Address.IsValid() {
			f.controller = h.Name
			f.address = h.Address
			return nil
		}
	}
	return fmt.Errorf("the address of %s is unknown, so nothing was created\n  name the host of the controller: --controller NAME@IP", discover.Sanitize(from.cluster.Local))
}
