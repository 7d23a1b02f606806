package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/cli/firstspec"
	"github.com/homeiac/homelab/cli/fromapi"
	"github.com/homeiac/homelab/cli/remote"
	"github.com/homeiac/homelab/cli/terminal"
	"github.com/homeiac/homelab/internal/xslices"
)

// rootShell is a shell on a host that init inspects.
type rootShell interface {
	discover.Shell
	io.Closer
	// IP returns the host's address.
	IP() netip.Addr
}

func dialRemote(ctx context.Context, t remote.Target, o remote.Options) (rootShell, error) {
	h, err := remote.Dial(ctx, t, o)
	if err != nil {
		return nil, err // a nil *remote.Host would not be a nil interface
	}
	return h, nil
}

// fromHosts holds the options and the result of reading the hosts.
type fromHosts struct {
	targets  []string
	api      fromapi.Flags
	hostKeys []string // none, or one for each target
	options  remote.Options
	dial     func(ctx context.Context, t remote.Target, o remote.Options) (rootShell, error)
	// probeAPIPort returns the addresses that answer on the port of the Kubernetes API.
	probeAPIPort func(ctx context.Context, all []netip.Addr) []discover.Answer
	// withPeers also reads the other hosts of the targets' Proxmox clusters.
	withPeers bool

	skipped []discover.Skipped // the peers that could not be read
	found   *firstspec.Found
	cluster *fromapi.Result // nil without --from-api
	unasked bool            // no host was inspected, because the Spec exists already
}

const (
	// inspectTimeout bounds the inspection of one host. That takes six starts of Perl, and Proxmox may
	// wait for a storage.
	inspectTimeout = 3 * time.Minute
	parallelHosts  = 8
)

func (f *fromHosts) checkFlags() error {
	switch {
	case f.api.URL == "":
	case len(f.targets) > 0:
		return errors.New("use --from-api or --from-hosts, not both")
	case len(f.hostKeys) > 1:
		return errors.New("--from-api accepts only one --host-key, for the host in the URL")
	default:
		return nil
	}

	for i, t := range f.targets {
		if _, err := remote.ParseTarget(t); err != nil {
			return err
		}
		if slices.Contains(f.targets[:i], t) {
			return fmt.Errorf("%s is listed twice", t)
		}
	}
	if n := len(f.hostKeys); n > 0 && n != len(f.targets) {
		return fmt.Errorf("got %d --host-key for %s; give one for each host, in the same order", n, terminal.Plural(len(f.targets), "host", "hosts"))
	}
	return nil
}

// inspectHosts inspects all hosts. It fails if any host fails, because a Spec without that host would look complete.
func (f *fromHosts) inspectHosts(ctx context.Context, d *firstspec.Dotenv, progress func(string)) (*firstspec.Found, error) {
	if len(f.targets) == 0 {
		return nil, nil
	}

	shells := make([]rootShell, len(f.targets))
	defer func() {
		for _, s := range shells {
			if s != nil {
				_ = s.Close()
			}
		}
	}()

	all := &firstspec.Found{Hosts: make([]*firstspec.Host, len(f.targets))}
	var wrong []error
	// Connect to one host at a time, because each may ask the user about its host key.
	for i, t := range f.targets {
		all.Hosts[i] = &firstspec.Host{Target: discover.Sanitize(t)}
		o := f.options
		if len(f.hostKeys) > 0 {
			o.HostKey = f.hostKeys[i]
		}

		target, err := remote.ParseTarget(t)
		if err != nil {
			return nil, err
		}
		if shells[i], err = f.dial(ctx, target, o); err != nil {
			shells[i] = nil
			wrong = append(wrong, fmt.Errorf("%s: %w", t, err))
			continue
		}
		all.Hosts[i].Address = shells[i].IP()
	}

	if len(wrong) == 0 {
		progress("reading " + strings.Join(f.targets, ", ") + " (nothing is changed there)")
		wrong = f.inspectAll(ctx, shells, all)
	}
	if len(wrong) == 0 && f.withPeers {
		wrong = f.addPeers(ctx, shells, all)
	}
	if len(wrong) == 0 {
		wrong = all.Duplicates()
	}
	if len(wrong) > 0 {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, fmt.Errorf("%w\nnothing was created; try again, or leave that host out", errors.Join(wrong...))
	}

	for _, h := range all.Hosts {
		h.ChooseAddress()
	}
	return all, f.probeKubeAPI(ctx, d, all)
}

// addPeers adds the other hosts of each target's Proxmox cluster. The target reads them, so they need no login yet.
func (f *fromHosts) addPeers(ctx context.Context, shells []rootShell, all *firstspec.Found) (wrong []error) {
	isKnown := func(node string) bool {
		wasRead := slices.ContainsFunc(all.Hosts, func(h *firstspec.Host) bool { return h.GetNodeName() == node })
		return wasRead || slices.ContainsFunc(f.skipped, func(s discover.Skipped) bool { return s.Node == node })
	}

	for i, shell := range shells {
		if !slices.ContainsFunc(all.Hosts[i].Others, func(n discover.Node) bool { return !isKnown(n.Name) }) {
			continue
		}
		cluster, err := discover.ClusterByShell(ctx, shell)
		if err != nil {
			return []error{fmt.Errorf("%s: %w", f.targets[i], err)}
		}

		for _, peer := range foundIn(&fromapi.Result{Cluster: cluster, IP: shell.IP()}).Hosts {
			if !isKnown(peer.GetNodeName()) {
				all.Hosts = append(all.Hosts, peer)
			}
		}
		f.skipped = append(f.skipped, xslices.Without(cluster.Skipped, func(s discover.Skipped) bool { return isKnown(s.Node) })...)
	}
	return nil
}

// probeKubeAPI finds out which known addresses answer on the port of the Kubernetes API.
func (f *fromHosts) probeKubeAPI(ctx context.Context, d *firstspec.Dotenv, all *firstspec.Found) error {
	asked := all.GuestAddresses()
	if server, err := netip.ParseAddr(d.Values["K3S_EXISTING_NODE_IP"]); err == nil && server.Zone() == "" {
		asked = append([]netip.Addr{server}, asked...)
	}
	all.Answers = f.probeAPIPort(ctx, asked)
	return ctx.Err()
}

// inspectAll inspects the hosts in parallel, and returns their errors.
func (f *fromHosts) inspectAll(ctx context.Context, shells []rootShell, all *firstspec.Found) (wrong []error) {
	errs := make([]error, len(shells))
	var g errgroup.Group
	g.SetLimit(parallelHosts)
	for i, s := range shells {
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
			defer cancel()
			h, err := discover.Inspect(ctx, s)
			if err != nil {
				errs[i] = fmt.Errorf("%s: %w", f.targets[i], err)
			}
			all.Hosts[i].Host = h
			return nil
		})
	}

	_ = g.Wait() // the errors are in errs
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// hostsAddArgs returns the arguments for hosts add, with the first controller's host first. It returns "" if that host was
// not inspected.
func (f *fromHosts) hostsAddArgs(controller netip.Addr) string {
	first := -1
	var targets []string
	for i, h := range f.found.List() {
		targets = append(targets, h.Target)
		if slices.Contains(h.Addresses, controller) {
			first = i
		}
	}
	if first < 0 {
		return ""
	}
	return strings.Join(slices.Concat(targets[first:first+1], targets[:first], targets[first+1:]), " ")
}
