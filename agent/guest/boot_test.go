package guest_test

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/homeiac/homelab/agent/guest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

func reading[T any](v T) k3s.Reading[T] { return k3s.Reading[T]{Known: true, Value: v} }

const mac = "BC:24:11:00:00:01"

func bootedProbe() k3s.Probe {
	return k3s.Probe{
		Hostname:  reading("k3s-1"),
		CloudInit: reading(k3s.CloudInit{Status: "done"}),
		Addresses: reading([]k3s.Address{{Interface: "eth0", MAC: mac, Prefix: netip.MustParsePrefix("192.168.4.212/24")}}),
	}
}

func wantWithNIC(n *homelabv1.Nic) *homelabv1.GuestWant {
	n.Mac = mac
	n.Network = "lan"
	return &homelabv1.GuestWant{NodeName: "k3s-1", Hardware: &homelabv1.Hardware{Nics: []*homelabv1.Nic{n}}}
}

func TestCheckBoot(t *testing.T) {
	static := func() *homelabv1.Nic {
		return &homelabv1.Nic{Address: "192.168.4.212/24", Subnet: "192.168.4.0/24"}
	}
	dhcp := func() *homelabv1.Nic { return &homelabv1.Nic{Subnet: "192.168.4.0/24"} }
	at := func(p *k3s.Probe, prefix string) {
		p.Addresses = reading([]k3s.Address{{Interface: "eth0", MAC: mac, Prefix: netip.MustParsePrefix(prefix)}})
	}

	for _, tc := range []struct {
		name   string
		nic    *homelabv1.Nic
		mutate func(*k3s.Probe)
		want   guest.BootStatus
	}{
		{name: "static", nic: static(), mutate: func(*k3s.Probe) {}, want: guest.BootStatus{Booted: true}},
		{name: "DHCP", nic: dhcp(), mutate: func(*k3s.Probe) {}, want: guest.BootStatus{Booted: true}},
		{
			name: "degraded is done", nic: static(),
			mutate: func(p *k3s.Probe) {
				p.CloudInit = reading(k3s.CloudInit{Status: "done", Errors: []string{"x"}})
			},
			want: guest.BootStatus{Booted: true},
		},
		{
			name: "cloud-init runs", nic: static(),
			mutate: func(p *k3s.Probe) { p.CloudInit = reading(k3s.CloudInit{Status: "running"}) },
			want:   guest.BootStatus{Waiting: "cloud-init is running"},
		},
		{
			name: "cloud-init waits for the network", nic: dhcp(),
			mutate: func(p *k3s.Probe) {
				p.CloudInit, p.Addresses = reading(k3s.CloudInit{Status: "running"}), reading([]k3s.Address{})
			},
			want: guest.BootStatus{Waiting: "cloud-init is running; the guest has no address yet on network lan (DHCP)"},
		},
		{
			name: "cloud-init not to be asked", nic: static(),
			mutate: func(p *k3s.Probe) { p.CloudInit = k3s.Reading[k3s.CloudInit]{Reason: "no such command"} },
			want:   guest.BootStatus{Waiting: "the state of cloud-init is unknown: no such command"},
		},
		{
			name: "cloud-init ended at an earlier boot", nic: static(),
			mutate: func(p *k3s.Probe) {
				p.CloudInit = reading(k3s.CloudInit{Status: "running", DoneInEarlierBoot: true})
			},
			want: guest.BootStatus{Booted: true},
		},
		{
			name: "no cloud-init in the image", nic: static(),
			mutate: func(p *k3s.Probe) { p.CloudInit = reading(k3s.CloudInit{Status: "absent"}) },
			want:   guest.BootStatus{Wrong: "the image has no cloud-init, so the guest has no hostname or SSH keys; use a cloud image"},
		},
		{
			name: "cloud-init failed", nic: static(),
			mutate: func(p *k3s.Probe) {
				p.CloudInit = reading(k3s.CloudInit{Status: "error", Errors: []string{"no package"}})
			},
			want: guest.BootStatus{Wrong: "cloud-init failed: no package", Cause: homelabv1.Cause_CAUSE_CLOUD_INIT_FAILED},
		},
		{
			name: "another hostname", nic: static(),
			mutate: func(p *k3s.Probe) { p.Hostname = reading("ubuntu") },
			want:   guest.BootStatus{Wrong: "its hostname is ubuntu and should be k3s-1", Cause: homelabv1.Cause_CAUSE_WRONG_ADDRESS},
		},
		{
			name: "another static address", nic: static(),
			mutate: func(p *k3s.Probe) { at(p, "192.168.4.7/24") },
			want:   guest.BootStatus{Wrong: "the guest's address on network lan is 192.168.4.7, but the Spec says 192.168.4.212", Cause: homelabv1.Cause_CAUSE_WRONG_ADDRESS},
		},
		{
			name: "an address of the WAN", nic: dhcp(), mutate: func(p *k3s.Probe) { at(p, "192.168.1.7/24") },
			want: guest.BootStatus{Wrong: "on network lan the guest has 192.168.1.7, which is outside the subnet 192.168.4.0/24", Cause: homelabv1.Cause_CAUSE_WRONG_ADDRESS},
		},
		{
			name: "no lease yet", nic: dhcp(),
			mutate: func(p *k3s.Probe) { p.Addresses = reading([]k3s.Address{}) },
			want:   guest.BootStatus{Waiting: "the guest has no address yet on network lan (DHCP)"},
		},
		{
			name: "an address of another interface does not count", nic: dhcp(),
			mutate: func(p *k3s.Probe) {
				p.Addresses = reading([]k3s.Address{{Interface: "eth1", MAC: "BC:24:11:00:00:02", Prefix: netip.MustParsePrefix("192.168.4.9/24")}})
			},
			want: guest.BootStatus{Waiting: "the guest has no address yet on network lan (DHCP)"},
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := bootedProbe()
			tc.mutate(&p)
			if got := guest.CheckBoot(wantWithNIC(tc.nic), p); got != tc.want {
				t.Errorf("got %+v, want %+v", got, tc.want)
			}
		})
	}
}

func TestAdoptedVMKeepsItsHostname(t *testing.T) {
	p := bootedProbe()
	p.Hostname = reading("Media")
	for _, c := range []struct {
		generation int32
		disk       string // the uuid of the adopted VM whose disk an undo brought back
		booted     bool
	}{{0, "", true}, {1, "", false}, {1, "u-0", true}} {
		want := wantWithNIC(&homelabv1.Nic{Subnet: "192.168.4.0/24"})
		want.Identity = &homelabv1.Identity{Generation: c.generation}
		want.DiskUuid = c.disk
		if v := guest.CheckBoot(want, p); v.Booted != c.booted {
			t.Errorf("%+v: booted = %v, want %v", c, v.Booted, c.booted)
		}
	}
}

func TestCandidateAddresses(t *testing.T) {
	told := []string{"10.42.0.1", "fe80::1", "192.168.4.9"}
	want := wantWithNIC(&homelabv1.Nic{Address: "192.168.4.212/24", Subnet: "192.168.4.0/24"})
	want.KnownAddresses = []string{"192.168.4.3"}
	got := guest.CandidateAddresses(want, told)
	if want := []string{"192.168.4.212"}; !slices.Equal(got, want) {
		t.Errorf("static: CandidateAddresses = %q, want %q", got, want)
	}
	want = wantWithNIC(&homelabv1.Nic{Subnet: "192.168.4.0/24"})
	want.KnownAddresses = []string{"192.168.4.3"}
	got = guest.CandidateAddresses(want, told)
	if want := []string{"192.168.4.3", "192.168.4.9"}; !slices.Equal(got, want) {
		t.Errorf("DHCP: CandidateAddresses = %q, want %q", got, want)
	}
	want.Hardware.Nics = append(want.Hardware.Nics, &homelabv1.Nic{Address: "198.51.100.5/24"})
	if got := guest.CandidateAddresses(want, told); !slices.Equal(got, []string{"192.168.4.3", "192.168.4.9", "198.51.100.5"}) {
		t.Errorf("DHCP, and a static address on a second interface: %v", got)
	}
}
