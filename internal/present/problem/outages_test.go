package problem_test

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
)

// outageStates are the states in which a host, a guest or a controller is missing.
var outageStates = []state{
	{
		name: "a dead host has its guest and the quorum below it", cause: func(f *fleet) { f.PowerOffHosts(2) },
		headline: "pve2 is unreachable",
		want: []string{
			"host-silent:pve2 critical: hlctl hosts", "  guest-unknown:k3s-2 warning", "    quorum-at-risk warning",
		},
	},
	{
		name:     "a removed host is on again",
		cause:    func(f *fleet) { f.Guest(4).OldVms = []*controllerv1.OldVm{{Host: "pve9", Vmid: 204}} },
		headline: "pve9 still has the old VM of k3s-4",
		want: []string{
			"old-vm:k3s-4 warning: hlctl plan",
		},
	},
	{
		name:  "a firewall hides an agent",
		cause: func(f *fleet) { f.PowerOffHosts(5); f.Host(5).WebAnswers = true }, headline: "",
		want: []string{
			"host-silent:pve5 critical: hl-agent ports", "  guest-unknown:k3s-5 warning",
		},
	},
	{
		name: "an agent missed a new root",
		cause: func(f *fleet) {
			f.PowerOffHosts(5)
			h := f.Host(5)
			h.State = homelabv1.HostState_HOST_STATE_AGENT_GONE
			h.Address = "192.0.2.15:8400"
			h.OtherRoot = true
		},
		headline: "",
		want: []string{
			"agent-other-root:pve5 critical: hlctl hosts add root@192.0.2.15 --replace", "  guest-unknown:k3s-5 warning",
		},
	},
	{
		name: "the certificate of an agent has expired",
		cause: func(f *fleet) {
			f.PowerOffHosts(5)
			h := f.Host(5)
			h.State = homelabv1.HostState_HOST_STATE_AGENT_GONE
			h.Address = "192.0.2.15:8400"
			h.CertificateExpired = h.GetSince()
		},
		headline: "",
		want: []string{
			"agent-expired:pve5 critical: hlctl hosts add root@192.0.2.15 --replace", "  guest-unknown:k3s-5 warning",
		},
	},
	{
		name: "two servers crashed", cause: func(f *fleet) { f.Crash(1, 2) },
		headline: "Kubernetes is down",
		want: []string{
			"cluster-down critical: hlctl guests start k3s-1 k3s-2", "  guest-stopped:k3s-1 critical", "  guest-stopped:k3s-2 critical",
			"  guest-unknown:k3s-3 warning", "  guest-unknown:k3s-4 warning", "  guest-unknown:k3s-5 warning",
		},
	},
	{
		name: "two servers crashed since etcd was asked", cause: func(f *fleet) { f.PowerOff(1, 2) },
		headline: "Kubernetes is down",
		want: []string{
			"cluster-down critical: hlctl guests start k3s-1 k3s-2", "  guest-stopped:k3s-1 critical", "  guest-stopped:k3s-2 critical",
		},
	},
	{
		name:     "a repair does not excuse the outage",
		cause:    func(f *fleet) { f.Crash(1, 2); f.MarkProblemsSeen(); f.Run(1, 2, 3, 4, 5) },
		headline: "Kubernetes is down",
		want: []string{
			"cluster-down critical: hlctl runs follow", "  guest-busy:k3s-1 critical", "  guest-busy:k3s-2 critical",
			"guest-busy:k3s-3 info intended: hlctl runs follow", "guest-busy:k3s-4 info intended: hlctl runs follow", "guest-busy:k3s-5 info intended: hlctl runs follow",
		},
	},
	{
		name: "a person stopped two servers", cause: func(f *fleet) { f.Stop(1, 2) },
		headline: "Kubernetes is down on purpose",
		want: []string{
			"cluster-down info intended: hlctl guests start k3s-1 k3s-2",
			"  guest-unknown:k3s-3 info intended", "  guest-unknown:k3s-4 info intended", "  guest-unknown:k3s-5 info intended",
			"guest-stopped:k3s-1 info intended: hlctl guests start k3s-1", "guest-stopped:k3s-2 info intended: hlctl guests start k3s-2",
		},
	},
	{
		name: "a person stopped one, and another crashed", cause: func(f *fleet) { f.Stop(1); f.Crash(2) },
		headline: "Kubernetes is down",
		want: []string{
			"cluster-down critical: hlctl guests start k3s-1 k3s-2", "  guest-stopped:k3s-2 critical",
			"  guest-unknown:k3s-3 warning", "  guest-unknown:k3s-4 warning", "  guest-unknown:k3s-5 warning",
			"guest-stopped:k3s-1 info intended: hlctl guests start k3s-1",
		},
	},
	{
		name:     "two hosts of servers are off, and etcd says so",
		cause:    func(f *fleet) { f.PowerOffHosts(1, 2); f.Status.Cluster.Etcd = fact.Nof("no leader") },
		headline: "Kubernetes is down",
		want: []string{
			"cluster-down critical: hlctl hosts", "  host-silent:pve1 critical", "    guest-unknown:k3s-1 warning", "  host-silent:pve2 critical", "    guest-unknown:k3s-2 warning",
			"  guest-unknown:k3s-3 warning", "  guest-unknown:k3s-4 warning", "  guest-unknown:k3s-5 warning",
		},
	},
	{
		name: "no server can be seen, which proves nothing", cause: func(f *fleet) { f.PowerOffHosts(1, 2, 3) },
		headline: "3 problems",
		want: []string{
			"host-silent:pve1 critical: hlctl hosts", "  cluster-unknown warning", "    guest-unknown:k3s-4 warning", "    guest-unknown:k3s-5 warning", "  guest-unknown:k3s-1 warning",
			"host-silent:pve2 critical: hlctl hosts", "  guest-unknown:k3s-2 warning", "host-silent:pve3 critical: hlctl hosts", "  guest-unknown:k3s-3 warning",
		},
	},
	{
		name: "a drained host", cause: func(f *fleet) { f.Drain(2) }, headline: "Nothing is broken",
		want: []string{
			"host-drained:pve2 info intended: hlctl hosts undrain pve2", "  quorum-at-risk info intended",
		},
	},
	{
		name:     "a drained host that is switched off",
		cause:    func(f *fleet) { f.Drain(2); f.Host(2).State = homelabv1.HostState_HOST_STATE_SILENT },
		headline: "Nothing is broken",
		want: []string{
			"host-drained:pve2 info intended: hlctl hosts undrain pve2", "  quorum-at-risk info intended",
		},
	},
	{
		name: "the first apply ended before it created the cluster",
		cause: func(f *fleet) {
			f.MakeClusterUnreachable()
			f.Status.Cluster.Findings = nil
			f.Status.Guests = f.Status.GetGuests()[:1]
		},
		headline: "", want: []string{"not-member:k3s-1 critical: hlctl plan"},
	},
	{
		name: "a recreation failed after its server had left etcd",
		cause: func(f *fleet) {
			f.Crash(2)
			c := f.Status.GetCluster()
			f.Guest(2).Recreating = true
			f.Guest(2).Voter = false
			c.Voters = 2
			c.VoterGuests = 2
			f.Advise("guest-stopped:k3s-2", remediation.Apply.To("to continue"))
		},
		headline: "",
		want:     []string{"guest-stopped:k3s-2 critical: hlctl apply", "  quorum-at-risk warning"},
	},
	{
		name: "a crashed server was removed from the cluster",
		cause: func(f *fleet) {
			f.Crash(2)
			c := f.Status.GetCluster()
			f.Guest(2).LeftWithData = true
			f.Guest(2).Voter = false
			c.Voters = 2
			c.VoterGuests = 2
			f.Advise("guest-stopped:k3s-2", remediation.Recreate.To("to recreate it", "k3s-2"))
		},
		headline: "",
		want:     []string{"guest-stopped:k3s-2 critical: hlctl guests recreate k3s-2", "  quorum-at-risk warning"},
	},
	{
		name: "the Spec has two servers",
		cause: func(f *fleet) {
			c := f.Status.GetCluster()
			f.Guest(3).Role = homelabv1.Role_ROLE_AGENT
			f.Guest(3).Voter = false
			c.Voters = 2
			c.HealthyVoters = 2
			c.MayFail = 0
			c.VoterGuests = 2
		},
		headline: "Nothing is broken", want: []string{"quorum-at-risk info: hlctl apply"},
	},
	{
		name: "a person took a member out of the cluster",
		cause: func(f *fleet) {
			f.MakeUnhealthy(4, "membership", "not a member of the cluster")
			f.Guest(4).Removed = true
		},
		headline: "",
		want: []string{
			"not-member:k3s-4 info intended: hlctl plan",
		},
	},
	{
		name: "another controller is dead",
		cause: func(f *fleet) {
			f.Status.SilentControllers = map[string]*timestamppb.Timestamp{"second": timestamppb.New(f.Began)}
		},
		headline: "Controller second is unreachable",
		want:     []string{"controller-silent:second warning: systemctl restart hl-controller"},
	},
	{
		name:     "a disabled host",
		cause:    func(f *fleet) { f.PowerOffHosts(5); f.Host(5).State = homelabv1.HostState_HOST_STATE_DISABLED },
		headline: "Everything is healthy", want: nil,
	},
	{
		name: "a VM was deleted in Proxmox",
		cause: func(f *fleet) {
			f.Guest(4).Power = homelabv1.Power_POWER_ABSENT
			f.Guest(4).Health = controllerv1.Health_HEALTH_UNKNOWN
		},
		headline: "k3s-4 has no VM", want: []string{"guest-absent:k3s-4 critical: hlctl plan"},
	},
}
