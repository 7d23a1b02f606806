package controller

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// probeGuest is called with the fleet's mutex held.
func (f *fakeFleet) probeGuest(vm *fakeVM, cluster bool) *homelabv1.GuestLook {
	server := vm.k3s != "" && f.Members[vm.k3s] != nil
	l := &homelabv1.GuestLook{
		Identity: vm.id, At: timestamppb.New(f.clock.now()), Ssh: boolFact(vm.booted), GuestAgent: boolFact(vm.booted), Hostname: vm.name,
		CloudInit: boolFact(vm.booted), Booted: boolFact(vm.booted),
		K3S: &homelabv1.K3SLook{
			System: &homelabv1.GuestSystem{},
			Looked: boolFact(vm.booted), ServerActive: boolFact(server), ServerData: boolFact(server),
			AgentActive: boolFact(vm.k3s != "" && !server), AgentData: boolFact(vm.k3s != ""),
		},
	}

	if vm.hung {
		mute := &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_UNKNOWN, Reason: "it does not answer"}
		l.Ssh, l.SshWhy, l.GuestAgent = &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_NO, Reason: "timeout"}, "timeout", noFact()
		l.Booted = mute
		l.CloudInit = mute
		l.K3S = &homelabv1.K3SLook{Looked: mute}
		return l
	}

	if vm.deniesSSH {
		unseen := &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_UNKNOWN, Reason: "SSH refuses the key"}
		l.Ssh = noFact()
		l.SshWhy = "auth"
		l.CloudInit = unseen
		l.Booted = unseen
		l.K3S = &homelabv1.K3SLook{Looked: unseen}
		return l
	}

	if vm.booted {
		l.MachineId = "machine-" + vm.id.GetUuid()
		l.Addresses = []string{vm.address + "/24"}
	}
	if vm.booted && f.supportsMaintenance {
		l.Packages = vm.system.observedPackages(f.clock.now())
	}

	if server && cluster && f.unansweredProbes > 0 {
		f.unansweredProbes--
		unreachable := &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_UNKNOWN, Reason: "no answer in time"}
		l.K3S.Nodes = &homelabv1.NodesView{Known: unreachable}
		l.K3S.Etcd = &homelabv1.EtcdView{Known: unreachable}
	} else if server && cluster {
		l.K3S.Nodes, l.K3S.Etcd = f.Views()
		if f.reportsCluster {
			l.K3S.Nodes.Cluster = &homelabv1.ClusterIdentity{CaHash: f.joinToken()[3:][:len(caOfToken)], Uid: f.kubeSystem, Created: timestamppb.New(f.kubeSystemAt)}
		}
		l.K3S.Manifests = &homelabv1.ManifestsView{Known: yesFact(), Files: f.manifests}
	}
	return l
}
