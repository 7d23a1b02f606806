package discover

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/internal/spec"
)

// Cluster describes all nodes of a Proxmox cluster, or one standalone host.
type Cluster struct {
	// Hosts are the nodes that were read, sorted by name. There is at least one.
	Hosts   []*Host
	Skipped []Skipped
	// Local is the node that was asked.
	Local  string
	Hidden Hidden
}

// Skipped is a node that could not be read.
type Skipped struct {
	Node  string // plain ASCII
	Cause error
}

// parallelNodes bounds the nodes that are read at once. sshd allows ten sessions on a connection, and pveproxy has
// three workers.
const parallelNodes = 2

// clusterStatusEntry is an entry of /cluster/status: the cluster itself, or a node.
type clusterStatusEntry struct {
	Type    string `json:"type"`
	Name    string `json:"name"`
	IP      string `json:"ip"`
	Local   number `json:"local"`
	Online  number `json:"online"`
	Quorate number `json:"quorate"`
}

// membership returns the cluster's entry, which is nil for a standalone host, and the nodes sorted by name.
func (o outputs) membership() (cluster *clusterStatusEntry, nodes []clusterStatusEntry, err error) {
	var all []clusterStatusEntry
	if err := o.decode(clusterStatus, &all); err != nil {
		return nil, nil, err
	}
	for _, m := range all {
		switch m.Type {
		case "cluster":
			cluster = &m
		case "node":
			nodes = append(nodes, m)
		}
	}
	slices.SortStableFunc(nodes, func(a, b clusterStatusEntry) int { return strings.Compare(a.Name, b.Name) })
	return cluster, slices.CompactFunc(nodes, func(a, b clusterStatusEntry) bool { return a.Name == b.Name }), nil
}

// askCluster returns the answers that all nodes share, and the name of the node that gave them.
func askCluster(ctx context.Context, from source) (out outputs, local string, err error) {
	out = outputs{}
	if err := out.fetchTopics(ctx, from, "", clusterStatus); err != nil {
		return nil, "", err
	}
	_, nodes, err := out.membership()
	if err != nil {
		return nil, "", err
	}
	i := slices.IndexFunc(nodes, func(n clusterStatusEntry) bool { return n.Local == 1 })
	if i < 0 {
		return nil, "", fmt.Errorf("not a Proxmox VE host: %s does not list this machine", clusterStatus)
	}
	return out, nodes[i].Name, out.fetchTopics(ctx, from, "", resources)
}

// inspectCluster reads all nodes, and skips those that fail.
func inspectCluster(ctx context.Context, from source, hidden Hidden) (*Cluster, error) {
	out, local, err := askCluster(ctx, from)
	if err != nil {
		return nil, err
	}
	_, nodes, _ := out.membership() // askCluster has checked the answer

	hosts := make([]*Host, len(nodes))
	errs := make([]error, len(nodes))
	var g errgroup.Group
	g.SetLimit(parallelNodes)
	for i, n := range nodes {
		g.Go(func() error {
			if n.Online == 1 || n.Local == 1 {
				hosts[i], errs[i] = inspectNode(ctx, from, n.Name, out)
			} else {
				errs[i] = errors.New("the host is offline")
			}
			return nil
		})
	}
	_ = g.Wait() // the errors are in errs

	c := &Cluster{Local: local, Hidden: hidden}
	for i, h := range hosts {
		if errs[i] != nil {
			c.Skipped = append(c.Skipped, Skipped{Sanitize(nodes[i].Name), errs[i]})
			errs[i] = fmt.Errorf("%s: %w", Sanitize(nodes[i].Name), errs[i])
			continue
		}
		h.noteHidden(hidden)
		c.Hosts = append(c.Hosts, h)
	}

	if len(c.Hosts) == 0 && ctx.Err() == nil {
		return nil, errors.Join(errs...)
	}
	return c, ctx.Err()
}

// parseMembership reads the name of the node in a Spec, and its Proxmox cluster.
func (o outputs) parseMembership(h *Host) error {
	h.Name = strings.ToLower(h.NodeName)
	if !nameForm.MatchString(h.NodeName) || !spec.IsName(h.Name) {
		return fmt.Errorf("the host name %q is not allowed in a Spec", Sanitize(h.NodeName))
	}

	cluster, nodes, err := o.membership()
	if err != nil || cluster == nil {
		return err
	}
	h.PveClusterName = Sanitize(cluster.Name)
	h.NoQuorum = cluster.Quorate != 1

	for _, n := range nodes {
		address, _ := netip.ParseAddr(n.IP)
		if address.Zone() != "" || !isReachableAddress(address) {
			address = netip.Addr{}
		}
		switch {
		case n.Name == h.NodeName:
			h.ClusterAddress = address
		case !nameForm.MatchString(n.Name):
			h.Warnings = append(h.Warnings, fmt.Sprintf("the Proxmox cluster has a host named %q, which the Spec does not allow", Sanitize(n.Name)))
		default:
			h.Others = append(h.Others, Node{Name: n.Name, Address: address})
		}
	}
	return nil
}
