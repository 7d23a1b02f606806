package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/cluster"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/k3s"
)

// A cluster is given up on purpose: for a new one, for the data of an etcd snapshot, or with all guests.

// startOver is what to type when a cluster cannot come back.
const startOver = "bring it back: hlctl k3s restore; or start a new one: hlctl apply --new-cluster"

// serversLeft are the servers that may still have the cluster's data, and the number of servers that it had.
// What is on a host that the Spec does not use is not left.
func (m *model) serversLeft() (left []*guestView, had int) {
	for _, s := range m.voters() {
		if s.vm != nil || s.situation != Absent && s.host != nil && s.host.Want.Enabled {
			left = append(left, s)
		}
	}
	return left, max(len(m.voters()), m.cluster.Had)
}

// unseenHosts are the hosts of the Spec on which guests may run that nobody sees.
func (m *model) unseenHosts() []string {
	var names []string
	for _, h := range m.fleet.Order {
		if h.Want.Enabled && !fact.IsYes(h.Obs.GetVmsKnown()) {
			names = append(names, h.Name)
		}
	}
	return names
}

// answers says whether any server of the cluster answers.
func (m *model) answers() bool { return fact.IsYes(m.cluster.API) || fact.IsYes(m.cluster.Etcd) }

// clusterLost says that a remembered cluster has too few servers left to answer ever again, and what to
// type; empty when it may answer.
func (m *model) clusterLost() string {
	if m.spec.K3s == nil || m.spec.K3s.Existing != nil || m.want.Cluster.GetCaHash() == "" || m.answers() || len(m.unseenHosts()) > 0 {
		return ""
	}
	left, had := m.serversLeft()
	switch {
	case len(left) == 0:
		return "the cluster is lost: none of its servers exists; " + startOver
	case len(left) < k3s.Quorum(had):
		return fmt.Sprintf("the cluster is lost: it needs %d of its %d servers, and only %d exists; %s", k3s.Quorum(had), had, len(left), startOver)
	}
	return ""
}

// givenUp says whether a person names a guest that is to go. The Spec's name stands for what is left of it.
func (m *model) givenUp(g *guestView) bool { return m.want.Destroy[g.name] && g.name != m.spec.Name }

// mayGiveUp is why the cluster must not be given up: a server of it may come back. command is what a person
// has typed.
func (m *model) mayGiveUp(command string) block.Reason {
	if m.spec.K3s.Existing != nil {
		return block.Refused("the Spec names a server of a cluster that was created elsewhere: take k3s.existing out first (" + m.at("k3s.existing") + ")")
	}
	if unseen := m.unseenHosts(); len(unseen) > 0 {
		return block.Skipped("a server may run on a host that cannot be checked: " + block.Few(unseen, 3) +
			"\nsee them with hlctl hosts; for a host that is gone for good, set hosts.NAME.enabled: false in the Spec")
	}
	left, had := m.serversLeft()
	left = slices.DeleteFunc(left, m.givenUp)
	var off, mute []string
	for _, s := range left {
		switch {
		case s.situation == Stopped || s.situation == Paused:
			off = append(off, s.name)
		case s.situation != Booted || !fact.IsYes(s.look.GetK3S().GetLooked()) || !m.answers() && m.mayReturn(s):
			mute = append(mute, s.name)
		}
	}
	named := command + " --destroy "
	switch {
	case len(mute) > 0 && m.answers():
		return block.Skipped(fmt.Sprintf("%s cannot be checked, and would keep its present data\nsee: hlctl why %s; or give up what is on its disk: %s", strings.Join(mute, ", "), mute[0], named+strings.Join(mute, " --destroy ")))
	case len(mute) > 0:
		return block.Skipped(fmt.Sprintf("the cluster may still answer: %s has just started, or cannot be checked\nwait some minutes and run it again, or see: hlctl why %s\nif that does not help, give them up with their disks: %s",
			strings.Join(mute, ", "), mute[0], named+strings.Join(mute, " --destroy ")))
	case !m.answers() && len(off) > 0 && len(left) >= k3s.Quorum(had):
		return block.Refused(fmt.Sprintf("the cluster can come back: %d of its %d servers exist, %d are needed, and these are off: %s\nstart them: hlctl guests start %s\nif they do not start, give them up with their disks: %s",
			len(left), had, k3s.Quorum(had), strings.Join(off, ", "), strings.Join(off, " "), named+strings.Join(off, " --destroy ")))
	}
	return m.mayStartOver()
}

// oldCluster says whether there is a cluster, or data of one, that keeps a new one from starting.
func (m *model) oldCluster() bool {
	begun := m.want.Cluster
	first := m.byName[begun.GetFirstGuest()]
	return m.existing() || begun != nil && (first == nil || !first.want.IsServer()) ||
		slices.ContainsFunc(m.guests, func(g *guestView) bool { return g != first && fact.IsYes(g.look.GetK3S().GetServerData()) })
}

// planForgetCluster gives up a cluster of which no server answers.
func (m *model) planForgetCluster() {
	if m.spec.K3s == nil || !m.oldCluster() {
		m.note(homelabv1.NoteKind_NOTE_KIND_INFO, "", "", "there is no old cluster to give up")
		return
	}
	v := m.mayGiveUp("hlctl apply --new-cluster")
	if m.answers() {
		v = block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_INFO, Text: "the cluster answers and is kept: " + m.cluster.Arithmetic()}
	}
	if v.Blocks() {
		m.note(v.Kind, "", "", v.Text)
		return
	}
	m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, "", "", "the old cluster is given up: the new one starts without its Deployments, Secrets and volume claims")
	left, had := m.serversLeft()
	if left = slices.DeleteFunc(left, m.givenUp); len(left) >= k3s.Quorum(had) {
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, "", "", fmt.Sprintf("%d of its %d servers still run, so it may only need a fix: %s", len(left), had, cmp.Or(m.apart(), "hlctl k3s status")))
	}
	m.giveUpCluster(m.checkMembers())
}

// planRestore gives up the cluster as it is. The next one starts with the data of an etcd snapshot.
func (m *model) planRestore(snap *homelabv1.Snapshot) {
	outside := func(g *guestView) bool { return g.want.IsMember() && !g.record.Joined }
	if m.want.Cluster.GetRestoring() == snap.GetName() && slices.ContainsFunc(m.guests, outside) {
		m.note(homelabv1.NoteKind_NOTE_KIND_INFO, "", "", "the restore of "+snap.GetName()+" was interrupted, and continues")
		return
	}
	if v := m.mayRestore(snap); v.Blocks() {
		m.note(v.Kind, "", "", v.Text)
		return
	}
	if m.answers() {
		if m.planSnapshotAlone(); len(m.steps) == 0 {
			return // why is noted
		}
	}
	after := m.checkMembers()
	if m.answers() {
		m.wait(m.steps[0], after)
		m.steps[0].Reason, after = "of the cluster as it is now, so that you can undo the restore", []string{m.steps[0].GetId()}
	}
	at := snap.GetAt().AsTime()
	m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, "", "", fmt.Sprintf("the cluster goes back to etcd snapshot %s of %s, %s ago: changes in Kubernetes since then are lost; the VMs and the volumes of pods stay as they are",
		snap.GetName(), at.In(m.now.Location()).Format("2006-01-02 15:04"), human.Span(m.now.Sub(at))))
	if had := snap.GetK3SVersion(); had != "" && had != m.spec.K3s.Version {
		m.note(homelabv1.NoteKind_NOTE_KIND_INFO, "", "", fmt.Sprintf("the snapshot is of k3s %s, and the cluster will run %s, as the Spec says, which can read its data; to run %[1]s instead, first write that into k3s.version (%[3]s)",
			had, m.spec.K3s.Version, m.at("k3s.version")))
	}
	m.giveUpCluster(after)
}

// mayRestore is why the cluster must not go back to a snapshot.
func (m *model) mayRestore(snap *homelabv1.Snapshot) block.Reason {
	if m.spec.K3s == nil {
		return block.Refused("the Spec has no cluster (no key k3s)")
	}
	had, err := k3s.ParseVersion(snap.GetK3SVersion())
	want, err2 := k3s.ParseVersion(m.spec.K3s.Version)
	if err == nil && err2 == nil && (had.Major != want.Major || want.Minor < had.Minor || want.Minor > had.Minor+1 || had.HasEtcd36() && !want.HasEtcd36()) {
		return block.Refused(fmt.Sprintf("the snapshot is of k3s %s, and %s cannot read its data: first write k3s.version: %[1]s (%[3]s)", had, want, m.at("k3s.version")))
	}
	if v := m.sameAsSnapshot(snap); v.Blocks() {
		return v
	}
	return m.mayGiveUp("hlctl k3s restore " + snap.GetName())
}

// sameAsSnapshot refuses settings that the data of a snapshot do not fit: those that no cluster can change.
// The servers tell what they were, unless the snapshot is older than their cluster.
func (m *model) sameAsSnapshot(snap *homelabv1.Snapshot) (v block.Reason) {
	if created, err := time.Parse(time.RFC3339, m.want.Cluster.GetCreated()); err == nil && snap.GetAt().AsTime().Before(created) {
		return v
	}
	for _, s := range m.servers {
		differ, known := m.criticalDiffer(s, m.spec.K3s.ConfigOf(s.want.K3s))
		switch i := slices.IndexFunc(differ, func(d k3s.Setting) bool { return k3s.WhyFixed(d.Key) != "" }); {
		case !known:
		case i < 0:
			return block.Reason{}
		default:
			v = m.otherSetting(s, differ[i])
		}
	}
	return v
}

// checkMembers plans to check that k3s can be installed again in the members that run.
func (m *model) checkMembers() []string {
	return m.planChecks(func(g *guestView) bool {
		return g.want.IsMember() && g.situation == Booted && !m.givenUp(g) && !m.allowed(g).Blocks()
	}, true)
}

// giveUpCluster removes k3s from all members: what they have of the cluster would keep another one from
// starting.
func (m *model) giveUpCluster(after []string) {
	m.forgets, m.byNameOnly = true, append(m.byNameOnly, m.spec.Name)
	for _, g := range m.guests {
		if g.vm == nil || g.want.K3s == nil {
			continue
		}
		g.last = ""
		first := len(m.steps)
		if v := m.planForgetIn(g); v.Blocks() {
			m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.host.Name, "it keeps the k3s of the old cluster: "+v.Text+"\nafterwards: hlctl guests recreate "+g.name)
		}
		if len(m.steps) > first {
			m.wait(m.steps[first], after)
		}
	}
}

func (m *model) planForgetIn(g *guestView) block.Reason {
	k := g.look.GetK3S()
	switch v := m.allowed(g); {
	case v.Blocks():
		return v
	case m.givenUp(g):
		if _, v := m.mayDestroy(g, withCluster, true); v.Blocks() {
			return v
		}
		m.planGone(g, cluster.Leaving{}, nil, "you gave it up; the next apply creates it again")
		return block.Reason{}
	case g.situation == Stopped && g.want.Standby(), fact.IsNo(k.GetServerData()) && fact.IsNo(k.GetAgentData()):
		return block.Reason{}
	case g.situation == Stopped:
		if v := m.cannotRun(g); v.Blocks() {
			return v
		}
		if !m.planHeld(g) {
			return block.Reason{}
		}
		m.start(g, "it has data of the old cluster")
	case g.situation != Booted:
		return block.Skipped("it cannot be checked")
	}
	m.halt(g, cluster.Leaving{}, "its k3s belongs to the old cluster")
	reason := "it belongs to the old cluster; volumes of pods stay"
	if g.want.IsServer() {
		reason += ", and the cluster's data are moved to " + k3s.OldServerDir
	}
	m.clean(g, reason)
	m.steps[len(m.steps)-1].KeepsData = true
	return block.Reason{}
}

// planDestroy destroys all guests of the Spec. Their cluster goes with them, so none of them leaves it
// first, and no step waits for a quorum.
func (m *model) planDestroy(op Operation) {
	if why := m.sharesCluster(); why != "" {
		m.note(homelabv1.NoteKind_NOTE_KIND_REFUSED, "", "", why)
		return
	}
	if v := m.destroysUnknownDisks(op); v.Blocks() {
		m.note(v.Kind, "", "", v.Text)
		return
	}
	var after []string
	if _, v := m.healthyServer(nil); m.spec.K3s != nil && !v.Blocks() {
		m.planSnapshotAlone()
		after = []string{m.steps[0].GetId()}
	}
	m.forgets = m.want.Cluster != nil
	for _, g := range m.guests {
		v := m.planDestroyOne(g, after, op.DataDisks)
		if v.Blocks() {
			m.explain(g, v)
		}
		m.forgets = m.forgets && (g.want.K3s == nil || g.last != "" || g.situation == Absent)
	}
	if !slices.ContainsFunc(m.guests, func(g *guestView) bool { return g.last != "" }) {
		m.steps = nil // the snapshot alone is not what was asked for
	}
	if len(m.steps) > 0 || m.forgets {
		m.byNameOnly = append(m.byNameOnly, m.spec.Name)
	}
	m.noteDropped()
}

// sharesCluster is why the cluster must not go with the guests that are destroyed: others are in it.
func (m *model) sharesCluster() string {
	if m.spec.K3s != nil && m.spec.K3s.Existing != nil {
		return "the cluster was created elsewhere (k3s.existing) and would lose its quorum: delete its members one by one: hlctl guests delete NAME"
	}
	for _, name := range slices.Sorted(maps.Keys(m.fleet.Ours)) {
		if !NoGuest(name) && m.droppedMayHold(name) != "" {
			return fmt.Sprintf("%s is no longer in the Spec, but may still be in its cluster; first delete it: hlctl guests delete %[1]s", name)
		}
	}
	for _, g := range m.guests {
		if g.vm != nil && m.staysAdopted(g) && m.inCluster(g) {
			return fmt.Sprintf("%s was adopted, so it stays, and would lose its cluster\nto keep it: hlctl k3s remove %[1]s; to destroy it too: hlctl destroy --destroy %[1]s", g.name)
		}
	}
	for _, e := range m.cluster.Members {
		if !m.guestsMember(e) {
			return fmt.Sprintf("etcd member %s is not a guest of the Spec, and would lose its cluster: remove it first; see: hlctl k3s members", cluster.MemberName(e))
		}
	}
	return ""
}

// staysAdopted says whether a guest was made elsewhere, and nobody names it to be destroyed.
func (m *model) staysAdopted(g *guestView) bool { return g.adopted() && !m.givenUp(g) }

func (m *model) planDestroyOne(g *guestView, after []string, data bool) block.Reason {
	if g.situation == HalfBuilt {
		m.planUndo(g)
	}
	switch {
	case g.why.Blocks():
		return g.why
	case m.staysAdopted(g):
		return block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_INFO, Text: "it was adopted, so it is kept; to destroy it too: hlctl destroy --destroy " + g.name}
	}
	if g.dropsUnused = data; g.vm != nil {
		if _, v := m.mayDestroy(g, withCluster, true); v.Blocks() {
			return v
		}
		m.planGone(g, cluster.Leaving{}, after, "you asked for it")
	}
	if data {
		m.planFreeData(g)
	}
	if g.last == "" {
		return block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_UNCHANGED, Text: "it has no VM"}
	}
	return block.Reason{}
}
