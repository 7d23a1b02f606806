package clitest

import (
	"os"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/onhost/onhosttest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// StartHost starts a host that accepts our SSH key, and that the rig's controller finds. Its host key is not known.
func (r *Rig) StartHost(hostname string) *onhosttest.Host {
	r.T.Helper()
	h := onhosttest.Start(r.T, hostname)
	r.T.Setenv("HOME", r.Dir)
	r.T.Setenv("SSH_AUTH_SOCK", "")

	h.Lock()
	h.Authorized = r.authorizedKeys
	h.Unlock()
	if r.authorizedKeys == nil {
		key, err := os.ReadFile(h.NewIdentityFile(r.T, ""))
		if err == nil {
			err = os.MkdirAll(r.Path(".ssh"), 0o700)
		}
		if err != nil {
			r.T.Fatal(err)
		}
		r.Write(".ssh/id_ed25519", string(key))
		r.authorizedKeys = h.Authorized
	}

	if r.Registry != nil {
		h.Enrol = r.Registry.enrol
	}
	r.Mu.Lock()
	defer r.Mu.Unlock()
	r.Hosts = append(r.Hosts, h)
	return h
}

// StartEnrolledHost starts a host of the fleet that runs the given version of the package.
func (r *Rig) StartEnrolledHost(name, version string) *onhosttest.Host {
	r.T.Helper()
	h := r.StartHost(name)
	h.AddToKnownHosts(r.T, r.Dir)
	h.InstallAgent(version)
	r.Fleet.Hosts = append(r.Fleet.Hosts, &homelabv1.HostStatus{Name: name, Address: "192.0.2.9:8400"})
	return h
}

// SSHFlagValue returns the value of --ssh for a host.
func SSHFlagValue(h *onhosttest.Host) string { return h.Hostname + "=" + h.Target() }

// knownHosts returns the known hosts, as their agents report them now. The caller holds the lock.
func (f *Fake) knownHosts() (list []*homelabv1.HostStatus) {
	for _, known := range f.Fleet.GetHosts() {
		list = append(list, proto.CloneOf(known))
	}

	for _, h := range f.Hosts {
		agent := h.Daemon(onhost.AgentService)
		name := h.Hostname
		counts := true // a host whose data was purged is still remembered
		if f.Registry != nil {
			name = agent.Name
			counts = f.Registry.hasAgentCertificate(agent)
		}

		i := slices.IndexFunc(list, func(s *homelabv1.HostStatus) bool { return s.GetName() == name })
		switch {
		case i < 0 && agent.Serial == "":
			continue // the controller has never seen this host
		case i < 0:
			i = len(list)
			list = append(list, &homelabv1.HostStatus{Name: name, Address: "127.0.0.1:8400"})
		}

		switch s := list[i]; {
		case s.GetState() == homelabv1.HostState_HOST_STATE_DISABLED:
		case agent.Version != "" && counts && agent.Version != f.currentVersion():
			s.State = homelabv1.HostState_HOST_STATE_AGENT_GONE
			s.OtherVersion = true
			s.Version = agent.Version
		case agent.Version != "" && counts:
			s.State = homelabv1.HostState_HOST_STATE_ONLINE
			s.Reason = ""
			s.Version = agent.Version
		case h.Off:
			s.State = homelabv1.HostState_HOST_STATE_SILENT
		case s.GetState() != homelabv1.HostState_HOST_STATE_ONLINE: // otherwise, another host with that name is online
			s.State = homelabv1.HostState_HOST_STATE_AGENT_GONE
			s.Reason = s.GetAddress() + " refuses the connection"
		}
	}
	return list
}

// controllerVersion returns the version of the named controller if it runs on one of the hosts, or "".
func (f *Fake) controllerVersion(name string) string {
	for _, h := range f.Hosts {
		if c := h.Daemon(onhost.ControllerService); c.Name == name && c.Version != "" {
			return c.Version
		}
	}
	return ""
}

// AddGuests puts guests on a host, as Status shows them.
func (r *Rig) AddGuests(host string, names ...string) {
	for i, name := range names {
		r.Fleet.Guests = append(r.Fleet.Guests, &controllerv1.GuestStatus{
			Name: name, Host: host, Vmid: int32(201 + i), Uuid: "u", Power: homelabv1.Power_POWER_RUNNING,
		})
	}
}

// ChangesOn returns the package changes on each of the hosts, and clears them.
func ChangesOn(hosts []*onhosttest.Host) (all []string) {
	for _, h := range hosts {
		all = append(all, h.TakePackageChanges())
	}
	return all
}

// MaskAddress replaces the host's address in a text.
func MaskAddress(h *onhosttest.Host, text string) string {
	return strings.NewReplacer(h.Address(), "HOST", strings.Replace(h.Address(), "127.0.0.1:", "[127.0.0.1]:", 1), "[HOST]").Replace(text)
}
