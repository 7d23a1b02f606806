package selftest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/cli/client"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// Layout is what a test will create. It comes from the controller's plans, before anything is changed.
type Layout struct {
	// Image is the name of the image. Addresses is empty for DHCP.
	Image     string
	Addresses spec.AddressRange
	// First is the version of k3s that the cluster begins with, and Last that which it is upgraded to.
	First, Last string
	Hosts       []*Host
	// PermanentChanges describes the changes to hosts that remain after the test.
	PermanentChanges []string
	// Skips has the reason for each check that cannot run. The reason for Create applies to all checks of the cluster.
	Skips map[Check]string

	base    document
	workers []string // the host of each worker; the last worker is the new node
	servers []string // the host of each server; all but the first are only for Replace
	before  inventory
}

// Host is the part of a test on one host.
type Host struct {
	Name string
	// Skip says why the host gets no guest, or is empty.
	Skip     string
	Storages []string
	// Guests, Memory and Disk are the test's peak use of the host.
	Guests       int
	Memory, Disk int64
}

func (h *Host) raiseNeeds(guests int, memory, disk int64) {
	h.Guests = max(h.Guests, guests)
	h.Memory = max(h.Memory, memory)
	h.Disk = max(h.Disk, disk)
}

func (l *Layout) usableHosts() (names []string) {
	for _, h := range l.Hosts {
		if h.Skip == "" {
			names = append(names, h.Name)
		}
	}
	return names
}

func (l *Layout) host(name string) *Host {
	return l.Hosts[slices.IndexFunc(l.Hosts, func(h *Host) bool { return h.Name == name })]
}

// Prepare finds out what the test can do on some hosts, or on those of the Model. to is the version of k3s whose upgrade is
// rehearsed, or empty. It changes nothing.
func (t *Test) Prepare(ctx context.Context, hosts []string, to string) (*Layout, error) {
	fleet, err := client.Ask(ctx, t.Controller.Status, &controllerv1.StatusRequest{Fresh: true})
	if err != nil {
		return nil, err
	}
	if fleet.GetPaused() != "" {
		return nil, fmt.Errorf("nothing was done: all changes are paused: %s", fleet.GetPaused())
	}

	t.layout = &Layout{Addresses: t.Model.addresses(), Skips: map[Check]string{}}
	if t.layout.Hosts, err = chooseHosts(fleet, t.Model.Spec, hosts); err != nil {
		return nil, err
	}
	if err := t.placeDisks(ctx, fleet); err != nil {
		return nil, err
	}

	if err := t.chooseVersions(ctx, to); err != nil {
		return nil, err
	}
	if t.layout.Skips[Create] == "" {
		t.placeCluster(ctx)
	}
	t.layout.before, err = t.inventory(ctx)
	return t.layout, err
}

// chooseHosts returns the named hosts, or else those that the user's Spec may use.
func chooseHosts(fleet *controllerv1.StatusResponse, sp *spec.Spec, named []string) (hosts []*Host, err error) {
	var all []string
	for _, h := range fleet.GetHosts() {
		name := h.GetName()
		specHost := sp.Hosts[h.GetName()]
		all = append(all, name)
		disabled := specHost != nil && !specHost.Enabled
		usual := (specHost != nil || len(sp.Hosts) == 0) && !disabled
		if chosen := slices.Contains(named, name) || (len(named) == 0 && usual); !chosen {
			continue
		}

		host := &Host{Name: name}
		hosts = append(hosts, host)
		switch {
		case disabled:
			host.Skip = "the host is disabled in your Spec"
		case !problem.IsReachable(h):
			host.Skip = "the host agent does not respond"
		case h.GetDrained() != nil:
			host.Skip = "the host is drained"
		}
	}

	for _, name := range named {
		if !slices.Contains(all, name) {
			return nil, fmt.Errorf("there is no host %s (there are %s); see: hlctl hosts", name, strings.Join(all, ", "))
		}
	}
	if len(hosts) == 0 {
		return nil, errors.New("nothing was done: there is no host to test; to add one: hlctl hosts add root@ADDRESS")
	}
	return hosts, nil
}

func (l *Layout) diskGuestOf(host string) string {
	return guestName("disk", 1+slices.Index(l.Hosts, l.host(host)))
}

// diskSpec returns the Spec with a guest on each host, without k3s.
func (t *Test) diskSpec() document {
	d := t.layout.base
	d.Guests = map[string]guestDoc{}
	for _, host := range t.layout.usableHosts() {
		d.Guests[t.layout.diskGuestOf(host)] = t.Model.diskGuest(host)
	}
	return d
}

// placeDisks plans the guests for the disks, and skips the hosts that refuse theirs.
func (t *Test) placeDisks(ctx context.Context, fleet *controllerv1.StatusResponse) error {
	for l := t.layout; len(l.usableHosts()) > 0; {
		l.base = t.Model.baseSpec(l.usableHosts())
		pinImages(&l.base, fleet)
		d := t.diskSpec()
		resp, err := t.plan(ctx, request{spec: &d})
		if err != nil {
			return fmt.Errorf("%w\n  the test takes these settings from %s", err, t.Model.From)
		}

		left := blockingNotes(resp.GetPlan())
		if len(left) == 0 {
			t.describeDisks(resp.GetPlan(), d)
			return nil
		}
		host := cmp.Or(d.Guests[left[0].GetGuest()].Host, left[0].GetHost())
		if !slices.Contains(l.usableHosts(), host) {
			return errors.New("nothing was done: " + left[0].GetText())
		}
		l.host(host).Skip = human.FirstLine(left[0].GetText())
	}

	text := "nothing was done: no host can run a test guest"
	for _, h := range t.layout.Hosts {
		text += "\n  " + h.Name + ": " + h.Skip
	}
	return errors.New(text)
}

// pinImages makes the Spec use the files that the user's guests get, if one of its hosts has them.
func pinImages(d *document, fleet *controllerv1.StatusResponse) {
	for _, file := range fleet.GetImages() {
		image, used := d.Images[file.GetName()]
		complete := file.GetCurrent() && file.GetDoneBytes() == file.GetBytes()
		if used && complete && d.Hosts[file.GetHost()] != nil {
			d.Images[file.GetName()] = imageDoc{URL: image.URL, Mirrors: image.Mirrors, SHA256: file.GetSha256(), Template: image.Template, Host: image.Host}
		}
	}
}

func (t *Test) describeDisks(p *homelabv1.Plan, d document) {
	l := t.layout
	for _, s := range p.GetSteps() {
		switch g, isGuest := d.Guests[s.GetGuest()]; {
		case s.GetAction() == homelabv1.Action_ACTION_ALLOW:
			l.PermanentChanges = append(l.PermanentChanges, fmt.Sprintf("enables snippets on storage %q of %s", s.GetStorage(), s.GetHost()))
		case isGuest && s.GetAction() == homelabv1.Action_ACTION_CREATE:
			l.Image = cmp.Or(s.GetImage(), d.Defaults.Image)
			l.host(g.Host).raiseNeeds(1, otherMemory, 2*t.Model.systemDiskSize()+int64(len(g.DataDisks))*dataDisk)
		}
	}

	for _, name := range l.usableHosts() {
		storages := map[string]bool{}
		for _, kind := range t.Model.storageKinds(name) {
			storage := assignedValue(p, "hosts", name, "storage."+kind)
			if h := t.Model.Spec.Hosts[name]; h != nil {
				storage = cmp.Or(h.Storages[kind], storage)
			}
			storages[cmp.Or(storage, kind)] = true
		}
		l.host(name).Storages = slices.Sorted(maps.Keys(storages))
	}
}

// assignedValue returns the value that a plan has assigned to a key, or "".
func assignedValue(p *homelabv1.Plan, section, name, key string) string {
	for _, c := range p.GetChoices() {
		if c.GetSection() == section && c.GetName() == name && c.GetKey() == key {
			return c.GetValue()
		}
	}
	return ""
}

// clusterSpec returns the Spec with servers and workers on the hosts in the lists.
func (t *Test) clusterSpec(version string, servers, workers []string) document {
	d := t.layout.base
	d.Guests = map[string]guestDoc{}
	d.K3s = t.Model.k3sSection(version)
	for i, host := range servers {
		d.Guests[guestName("server", i+1)] = t.Model.nodeGuest(spec.RoleServer, host)
	}
	for i, host := range workers {
		d.Guests[guestName("agent", i+1)] = t.Model.nodeGuest(spec.RoleAgent, host)
	}
	return d
}

// placeCluster gives each host a worker, and has the controller place the servers.
func (t *Test) placeCluster(ctx context.Context) {
	l := t.layout
	l.workers = l.usableHosts()
	if len(l.workers) == 1 {
		l.workers = append(l.workers, l.workers[0])
	}

	var err error
	if l.servers, err = t.placeServers(ctx, []string{""}, l.workers); err != nil {
		l.Skips[Create] = "a server and its workers do not fit: " + headline(remediation.TextOf(err))
		return
	}
	if three, err := t.placeServers(ctx, []string{l.servers[0], "", ""}, nil); err != nil {
		l.Skips[Replace] = "three servers do not fit: " + headline(remediation.TextOf(err))
	} else {
		l.servers = three
	}
}

// placeServers fills in the open hosts of servers, and notes the room that they need beside the workers.
func (t *Test) placeServers(ctx context.Context, servers, workers []string) ([]string, error) {
	d := t.clusterSpec(t.layout.First, servers, workers)
	resp, err := t.plan(ctx, request{spec: &d})
	if err != nil {
		return nil, err
	}
	if left := blockingNotes(resp.GetPlan()); len(left) > 0 {
		return nil, errors.New(left[0].GetText())
	}

	for i := range servers {
		servers[i] = guestIn(resp.GetGuests(), guestName("server", i+1)).GetHost()
	}
	disks := t.Model.systemDiskSize() + int64(len(d.Guests[firstServer].DataDisks))*dataDisk
	for _, h := range t.layout.Hosts {
		s := countOccurrences(servers, h.Name)
		a := countOccurrences(workers, h.Name)
		h.raiseNeeds(s+a, int64(s)*serverMemory+int64(a)*otherMemory, int64(s+a)*disks)
	}
	return servers, nil
}

func countOccurrences(names []string, name string) int {
	return len(xslices.Filter(names, func(other string) bool { return other == name }))
}

func guestIn(all []*controllerv1.GuestStatus, name string) *controllerv1.GuestStatus {
	if i := slices.IndexFunc(all, func(g *controllerv1.GuestStatus) bool { return g.GetName() == name }); i >= 0 {
		return all[i]
	}
	return nil
}

// StoragesText names the storages of a host, for people.
func (h *Host) StoragesText() string { return human.Enumerate(h.Storages) }
