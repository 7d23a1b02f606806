package status

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// clusterStatus returns the status of the cluster, or nil if the Spec has none.
func clusterStatus(st *assess.State, newerPatch string) *controllerv1.ClusterStatus {
	sp := st.Spec
	cluster := st.Cluster
	if sp.K3s == nil {
		return nil
	}
	if cluster.Split != "" { // no count, Node or etcd member is true of all the clusters
		return &controllerv1.ClusterStatus{
			Api: cluster.API, Etcd: cluster.Etcd, Version: sp.K3s.Version, Split: cluster.Split, SplitServers: cluster.SplitServers, Findings: clusterFindings(st),
		}
	}

	s := &controllerv1.ClusterStatus{
		Api: cluster.API, Etcd: cluster.Etcd, Datastore: cluster.Datastore, Nodes: cluster.Reported, Version: sp.K3s.Version,
		Voters: int32(cluster.Voters), HealthyVoters: int32(cluster.Healthy), Quorum: int32(cluster.Tally().Needed()),
	}
	s.MayFail = int32(cluster.Tally().Spare())
	if cluster.Lost != "" {
		s.Lost = st.AddSpecToFixes(cluster.ExplainLost().TextWithFixes()).Words
	}
	if cluster.FailedConversion.Blocks() {
		s.FailedConversion = cluster.FailedConversion.Note("", "")
	}
	s.EtcdSpace = cluster.Space
	s.EtcdAlarms = cluster.Alarms
	if sp.K3s.VIP.IsValid() {
		s.Vip = sp.K3s.VIP.String()
		s.VipAnswers = cluster.VIPAnswers
	}

	s.UnmanagedServers = unmanagedServers(st)
	all := st.Quorum.Running(nil)
	all.Voters += len(s.GetUnmanagedServers())
	if sp.K3s.Existing == nil {
		s.VoterGuests = int32(len(st.Quorum.Voters))
		s.VoterGuestsNeeded = int32(all.Needed())
	}
	off, failed, unseen := st.Quorum.Count()
	s.VoterCount = &controllerv1.VoterCount{All: int32(all.Voters), Off: int32(off), Failed: int32(failed), Unseen: int32(unseen)}

	s.Findings = clusterFindings(st)
	s.NewerPatch = newerPatch
	s.MissingVolumes = missingVolumes(st)
	s.Existing = st.JoinsExisting()
	if st.ClusterExists {
		s.AddOnFaults = st.Desired.Check.LastingFaults()
		s.Applications = st.Desired.Check.ApplicationStatuses()
		s.AddOnsUnknown = st.Desired.Check.Unknown
	}

	for _, m := range cluster.Members {
		s.Members = append(s.Members, etcdMemberStatus(st, m))
	}
	slices.SortStableFunc(s.Members, func(a, b *controllerv1.MemberStatus) int {
		return cmp.Or(cmp.Compare(a.GetMember().GetName(), b.GetMember().GetName()), cmp.Compare(a.GetMember().GetId(), b.GetMember().GetId()))
	})
	return s
}

func clusterFindings(st *assess.State) (all []*controllerv1.ClusterFinding) {
	for _, f := range st.Findings() {
		all = append(all, &controllerv1.ClusterFinding{Kind: f.Kind, Guest: f.Guest, Name: f.Name, Text: f.Text, Bad: f.Bad, WaysOut: remediation.ToProtos(f.Fixes)})
	}
	return all
}

// etcdMemberStatus finds the guest and the Node of an etcd member. A member without a guest is a ghost.
func etcdMemberStatus(st *assess.State, m *homelabv1.EtcdMember) *controllerv1.MemberStatus {
	sp := st.Spec
	cluster := st.Cluster
	s := &controllerv1.MemberStatus{Member: m}
	for _, n := range cluster.Nodes {
		if name := cmp.Or(n.GetEtcdName(), n.GetName()+"-"+k3s.SQLiteMember); name == m.GetName() {
			s.Node = n.GetName()
		}
	}

	for _, name := range sp.GuestNames() {
		rec := st.Desired.Guests[name]
		g := rec.AsCreated(sp.Guests[name])
		if !g.IsServer() {
			continue
		}

		addresses := slices.Clone(rec.Addresses)
		if fixed := g.NICs[0].Address; fixed.IsValid() {
			addresses = append(addresses, fixed.Addr().String())
		}
		if found := cluster.EtcdMember(g.NodeName(), addresses); found.GetId() == m.GetId() {
			s.Guest = name
			if s.GetNode() == "" && strings.HasPrefix(m.GetName(), g.NodeName()+"-") && cluster.Node(g.NodeName()) != nil {
				s.Node = g.NodeName()
			}
		}
	}
	return s
}

// addSnapshots adds the last etcd snapshot to the cluster's status, and a finding if a snapshot is overdue or has
// failed.
func addSnapshots(s *controllerv1.ClusterStatus, st *assess.State, last Snapshots, paused string, now time.Time) {
	if s == nil {
		return
	}
	s.LastSnapshot = Timestamp(last.At)
	s.LastSnapshotOn = xslices.Without(last.Hosts, func(host string) bool { return st.Desired.Removed[host] })
	if (!last.Overdue && last.Failed == "") || st.Cluster.UsesSQLite() || slices.ContainsFunc(st.Servers, st.IsInOpenMove) {
		return
	}

	text := "there is no etcd snapshot yet"
	if !last.At.IsZero() {
		text = "the last etcd snapshot was taken " + human.Span(now.Sub(last.At)) + " ago"
	}
	reason := human.FirstLine(cmp.Or(last.Failed, paused))
	if reason != "" {
		text += ": " + reason
	}

	text, fixes := st.AddSpecToFixes(remediation.Textf("%s; %v", text, remediation.Snapshot.To("to take one now"))).Fields()
	s.Findings = append(s.Findings, &controllerv1.ClusterFinding{Kind: "snapshot", Text: text, WaysOut: fixes, Bad: true})
}
