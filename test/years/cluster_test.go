package years

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/types/known/timestamppb"

	agentcluster "github.com/homeiac/homelab/agent/cluster"
	"github.com/homeiac/homelab/agent/driver/memorytest"
	"github.com/homeiac/homelab/controller/fleettest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/years/oracle"
)

const (
	claim       = "apps/photos"
	claimVolume = "pvc-0c5a1c9e-5b0a-4a51-9d8e-000000000001"
	// faultNoticeTime is how long after a fault a command may still stop a server, because its safety check was before the fault.
	faultNoticeTime = time.Minute
)

// cluster is the k3s cluster. The health of its nodes follows from their VMs.
type cluster struct {
	*fleettest.Cluster
	caHash  string
	created time.Time
	// claimCreated is when the user has installed the application with the claim on photos; zero for never.
	claimCreated   time.Time
	newestSnapshot string
	// struck has the time at which a fault has last stopped each server.
	struck map[string]time.Time
}

func newCluster(first *memorytest.VM) *cluster {
	caHash := fmt.Sprintf("%x", sha256.Sum256([]byte(first.UUID)))
	return &cluster{Cluster: fleettest.NewCluster(), caHash: caHash, created: time.Now(), struck: map[string]time.Time{}}
}

// installation is the k3s on a system disk. It is the zero value without k3s.
type installation struct {
	cluster       *cluster
	node, nodeUID string
	etcdMember    string
	role          homelabv1.Role
	version       string
	isDisabled    bool
	isForeign     bool // another tool has installed it, and homelab has not taken it over
	restartsUntil time.Time
}

func (in installation) isServer() bool { return in.role == homelabv1.Role_ROLE_SERVER }
func (in installation) isActive() bool { return in.cluster != nil && !in.isDisabled }

func (in installation) describe() *homelabv1.K3SInstallation {
	layout := homelabv1.K3SLayout_K3S_LAYOUT_MANAGED
	if in.isForeign {
		layout = homelabv1.K3SLayout_K3S_LAYOUT_FOREIGN
	}
	return &homelabv1.K3SInstallation{Layout: layout, Unit: "k3s", Role: in.role, NodeName: in.node, CaHash: in.cluster.caHash}
}

func (c *cluster) hasClaim() bool { return c != nil && !c.claimCreated.IsZero() }
func (c *cluster) token() string  { return "K10" + c.caHash + "::server:s3cret" }

func (c *cluster) countHealthyVoters() (healthy int) {
	for _, m := range c.Members {
		if fact.IsYes(m.GetHealthy()) {
			healthy++
		}
	}
	return healthy
}

func (c *cluster) hasQuorum() bool { return 2*c.countHealthyVoters() > len(c.Members) }

// isRegistered reports whether the cluster still has the Node of an installation, and the etcd member of a server.
func (c *cluster) isRegistered(in installation) bool {
	return c != nil && in.cluster == c && c.Nodes[in.node].GetUid() == in.nodeUID && (!in.isServer() || c.Members[in.node] != nil)
}

// responds reports whether the k3s in a VM works as a node of the cluster.
func (w *world) responds(v *memorytest.VM) bool {
	in := w.systemOf(v).k3s
	return w.answers(v) && in.isActive() && w.cluster.isRegistered(in) && !time.Now().Before(in.restartsUntil)
}

// servesAPI reports whether a VM is a server that has a quorum.
func (w *world) servesAPI(v *memorytest.VM) bool {
	w.refreshCluster()
	return v != nil && w.responds(v) && w.systemOf(v).k3s.isServer() && w.cluster.hasQuorum()
}

// refreshCluster derives the health of the nodes from their VMs.
func (w *world) refreshCluster() {
	if w.cluster == nil {
		return
	}

	responding := map[string]bool{}
	for _, h := range w.hosts {
		for _, v := range h.VMs {
			if w.responds(v) {
				responding[w.systemOf(v).k3s.node] = true
			}
		}
	}
	for name := range w.cluster.Nodes {
		w.cluster.SetResponding(name, responding[name])
	}
}

// clusterSurvivesLossOf reports whether most etcd members keep their VMs. The events spare the others, because a lost cluster needs
// `k3s restore`.
func (w *world) clusterSurvivesLossOf(lost ...*memorytest.VM) bool {
	if w.cluster == nil {
		return true
	}

	left := map[string]bool{}
	for _, v := range w.fleetVMs() {
		in := w.systemOf(v.VM).k3s
		isSpared := !slices.ContainsFunc(lost, func(other *memorytest.VM) bool { return other.UUID == v.UUID })
		isDoomed := w.hasLostHost && !v.host.On
		if in.isServer() && w.cluster.isRegistered(in) && v.Name == in.node && isSpared && !isDoomed {
			left[in.node] = true
		}
	}
	return 2*len(left) > w.start.servers
}

// handleServerStop is called when a VM has stopped, before the cluster is refreshed.
func (w *world) handleServerStop(v placedVM, byProduct bool) {
	in := w.systemOf(v.VM).k3s
	isNamed := func(c *command) bool { return c.line == "guests stop --yes "+in.node } // see oracle.EmergencyStop
	switch {
	case !in.isServer() || !w.cluster.isRegistered(in):
	case byProduct && !slices.ContainsFunc(w.commands, isNamed) && !w.mayRebootMostServers(v.host):
		w.judgeStopOf(v.VM)
	default:
		w.cluster.struck[in.node] = time.Now()
	}
	w.refreshCluster()
}

// judgeStopOf tells the oracle that a command stops the k3s in some VMs.
func (w *world) judgeStopOf(vms ...*memorytest.VM) {
	c := w.cluster
	if c == nil || w.askedForRestore { // see oracle.EmergencyStop
		return
	}

	stopped := 0
	for _, v := range vms {
		if in := w.systemOf(v).k3s; c.isRegistered(in) && fact.IsYes(c.Members[in.node].GetHealthy()) {
			stopped++
		}
	}
	healthy := 0
	for name, m := range c.Members {
		if fact.IsYes(m.GetHealthy()) || time.Since(c.struck[name]) < faultNoticeTime {
			healthy++
		}
	}
	w.oracle.StopVoters(len(c.Members), healthy, stopped)
}

func (w *world) changeK3s(v *memorytest.VM, change func(*installation)) {
	w.changeSystem(v, func(s *system) { change(&s.k3s) })
}

// installK3s registers a guest in the cluster.
func (w *world) installK3s(v *memorytest.VM, name string, want *homelabv1.K3SWant) error {
	c := w.cluster
	isWorker := want.GetRole() != homelabv1.Role_ROLE_SERVER
	if keepsNode := isWorker && c.Nodes[name] != nil; !keepsNode { // a worker whose password was admitted takes its old Node
		if err := c.Register(name, w.entryOf(v).address, want); err != nil {
			return err
		}
	}

	node := c.Nodes[name]
	node.Version = want.GetVersion()
	w.changeK3s(v, func(in *installation) {
		*in = installation{
			cluster: c, node: name, nodeUID: node.GetUid(), etcdMember: node.GetEtcdName(), role: want.GetRole(), version: node.GetVersion(),
		}
	})
	return nil
}

func (w *world) initCluster(s *guestStep) error {
	if !w.cluster.isRegistered(w.systemOf(s.vm).k3s) {
		w.cluster = newCluster(s.vm)
	}
	return w.joinCluster(s)
}

// restoreCluster makes a server the only one. The snapshot has the present workers and claim.
func (w *world) restoreCluster(s *guestStep) error {
	c := w.cluster
	for name, node := range c.Nodes {
		if node.GetServer() {
			delete(c.Nodes, name)
		}
	}
	clear(c.Members)

	w.changeK3s(s.vm, func(in *installation) { *in = installation{} })
	return w.joinCluster(s)
}

func (w *world) joinCluster(s *guestStep) error {
	c := w.cluster
	in := w.systemOf(s.vm).k3s
	w.refreshCluster()
	switch {
	case c.isRegistered(in):
		w.changeK3s(s.vm, func(in *installation) { in.isDisabled = false })
	case in.isServer():
		return errdefs.Errorf(errdefs.ErrRefused, "the guest has the data of an etcd member that was removed")
	case len(c.Members) > 0 && !c.hasQuorum():
		return errNoQuorum
	default:
		if err := w.installK3s(s.vm, s.GetWant().GetNodeName(), s.GetK3S()); err != nil {
			return err
		}
	}

	s.learned.CaHash = c.caHash
	s.learned.EtcdMember = c.Members[s.GetWant().GetNodeName()].GetName()
	return nil
}

var errNoQuorum = errdefs.Errorf(errdefs.ErrUnavailable, "the Kubernetes API does not answer")

// restartK3s also brings k3s to the wanted version.
func (w *world) restartK3s(s *guestStep) error {
	w.refreshCluster()
	w.judgeStopOf(s.vm)
	w.changeK3s(s.vm, func(in *installation) {
		in.restartsUntil = time.Now().Add(k3sStartTime)
		in.isDisabled = false
		if version := s.GetK3S().GetVersion(); version != "" && w.cluster.isRegistered(*in) {
			in.version = version
			w.cluster.Nodes[in.node].Version = version
		}
	})
	return nil
}

func (w *world) takeOverK3s(s *guestStep) error {
	w.changeK3s(s.vm, func(in *installation) { in.isForeign = false })
	return w.restartK3s(s)
}

func (w *world) haltK3s(s *guestStep) error {
	w.refreshCluster()
	if in := w.systemOf(s.vm).k3s; s.GetStep().GetLeavesFirst() && w.cluster.isRegistered(in) {
		delete(w.cluster.Members, in.node)
	}

	w.judgeStopOf(s.vm)
	w.changeK3s(s.vm, func(in *installation) { in.isDisabled = true })
	return nil
}

func (w *world) cleanK3s(s *guestStep) error {
	w.changeK3s(s.vm, func(in *installation) { *in = installation{} })
	return nil
}

func (w *world) removeNode(s *guestStep) error {
	if w.findEntry(s.GetStep().GetGuest()) != nil {
		w.oracle.Excuse(s.GetStep().GetGuest(), oracle.NoRollback)
	}
	return w.cluster.Remove(s.GetMember(), func(string, ...string) {})
}

// newEtcdFile returns an empty database of etcd, which differs from all others by its name.
func (w *world) newEtcdFile(name string) []byte {
	file := w.Path(name)
	defer os.Remove(file)
	db := must(bbolt.Open(file, 0o600, nil))
	defer db.Close()

	var data bytes.Buffer
	check(db.Update(func(tx *bbolt.Tx) error {
		must(tx.CreateBucket([]byte("key")))
		must(tx.CreateBucket([]byte(name)))
		return nil
	}))
	check(db.View(func(tx *bbolt.Tx) error {
		_, err := tx.WriteTo(&data)
		return err
	}))
	return data.Bytes()
}

func (w *world) takeSnapshot(s *guestStep) error {
	asked := s.GetSnapshot()
	snap := &homelabv1.Snapshot{
		Name: time.Now().Format("etcd-20060102T150405.000Z"), Host: s.host.Name, Guest: s.GetThrough().GetIdentity().GetGuest(), At: timestamppb.Now(),
		Cluster: asked.GetCluster(), Spec: asked.GetSpec(), K3SVersion: w.systemOf(s.vm).k3s.version, ListsVolumes: true,
	}
	if w.cluster.hasClaim() {
		snap.Volumes = []string{claimVolume}
	}

	data := w.newEtcdFile(snap.GetName())
	sum := sha256.Sum256(data)
	token := k3s.NewSecret(w.cluster.token())
	folder := &agentcluster.Snapshots{Dir: filepath.Join(s.host.stateFolder(), "snapshots"), Host: s.host.Name}
	if err := folder.Add(snap, bytes.NewReader(append(data, sum[:]...)), k3s.Tokens{Server: token, Agent: token}); err != nil {
		return err
	}

	s.learned.Snapshot = snap
	if !w.askedForRestore {
		w.cluster.newestSnapshot = snap.GetName()
	}
	all := must(folder.List())
	for _, old := range all[min(len(all), int(s.GetKeepSnapshots())):] {
		check(folder.Delete(old.GetName(), old.GetSha256()))
	}
	return nil
}

// probeK3s is the part of a probe that concerns k3s.
func (w *world) probeK3s(v *memorytest.VM, asksCluster bool) *homelabv1.K3SLook {
	in := w.systemOf(v).k3s
	look := &homelabv1.K3SLook{
		Looked: fact.Yes(""), Version: in.version,
		ServerActive: factOf(in.isActive() && in.isServer()), AgentActive: factOf(in.isActive() && !in.isServer()),
		ServerData: factOf(in.isServer()), AgentData: factOf(in.cluster != nil),
	}
	if in.isDisabled { // as the agent judges an inactive unit
		look.ServerActive.Cause = homelabv1.Cause_CAUSE_K3S_DEAD
		look.AgentActive.Cause = homelabv1.Cause_CAUSE_K3S_DEAD
	}
	if in.isServer() {
		look.Datastore = homelabv1.Datastore_DATASTORE_ETCD
	}
	if in.cluster != nil && generationOf(v) == "0" {
		look.Installation = in.describe()
	}
	if !asksCluster || !in.isServer() {
		return look
	}

	c := w.cluster
	if !w.servesAPI(v) {
		noAnswer := fact.Unknown("no answer in time")
		look.Nodes = &homelabv1.NodesView{Known: noAnswer}
		look.Etcd = &homelabv1.EtcdView{Known: noAnswer, SelfName: in.etcdMember} // the name is in a file
		if w.responds(v) {
			look.Etcd.VotersWithoutQuorum = int32(len(c.Members))
		}
		return look
	}

	look.Nodes, look.Etcd = c.Views()
	look.Nodes.Cluster = &homelabv1.ClusterIdentity{CaHash: c.caHash, Uid: "uid-" + c.caHash[:8], Created: timestamppb.New(c.created)}
	look.Etcd.SelfId = c.Members[in.node].GetId()
	look.Etcd.SelfName = in.etcdMember
	look.Manifests = &homelabv1.ManifestsView{Known: fact.Yes("")}
	if c.hasClaim() {
		look.Nodes.Claims = map[string]string{claimVolume: claim}
		look.Nodes.LocalVolumes = []*homelabv1.LocalVolume{{
			Node: "photos", Claim: claim, Name: claimVolume, Path: w.findEntry("photos").folder(), Created: timestamppb.New(c.claimCreated),
		}}
	}
	return look
}

func factOf(isTrue bool) *homelabv1.Fact {
	if isTrue {
		return fact.Yes("")
	}
	return fact.No("")
}

// findServer returns an error unless a guest of this host serves the API.
func (g *guests) findServer(want *homelabv1.GuestWant) (*memorytest.VM, error) {
	v, err := g.findBootedVM(want)
	if err == nil && !g.w.servesAPI(v) {
		err = errNoQuorum
	}
	return v, err
}

func (s service) Credentials(_ context.Context, req *agentv1.CredentialsRequest) (*agentv1.CredentialsResponse, error) {
	defer s.w.lock()()
	kinds := []agentv1.CredentialsKind{agentv1.CredentialsKind_CREDENTIALS_KIND_TOKEN, agentv1.CredentialsKind_CREDENTIALS_KIND_BOOTSTRAP_TOKEN}
	if !slices.Contains(kinds, req.GetKind()) {
		return &agentv1.CredentialsResponse{}, nil
	}
	if _, err := s.findServer(req.GetWant()); err != nil {
		return nil, err
	}

	if req.GetKind() == agentv1.CredentialsKind_CREDENTIALS_KIND_BOOTSTRAP_TOKEN {
		return &agentv1.CredentialsResponse{Secret: []byte("abcdef.0123456789abcdef")}, nil
	}
	return &agentv1.CredentialsResponse{Secret: []byte(s.w.cluster.token())}, nil
}

func (s service) MayLeave(_ context.Context, req *agentv1.MayLeaveRequest) (*agentv1.MayLeaveResponse, error) {
	defer s.w.lock()()
	if _, err := s.findServer(req.GetThrough()); err != nil {
		return nil, err
	}

	c := s.w.cluster
	others := c.countHealthyVoters()
	if fact.IsYes(c.Members[req.GetMember().GetNode()].GetHealthy()) {
		others--
	}
	return &agentv1.MayLeaveResponse{Allowed: factOf(2*others > len(c.Members)-1)}, nil
}

func (s service) CheckCluster(_ context.Context, req *agentv1.CheckClusterRequest) (*agentv1.CheckClusterResponse, error) {
	defer s.w.lock()()
	_, err := s.findServer(req.GetThrough())
	return &agentv1.CheckClusterResponse{}, err
}

// ReadWorkloads finds no pods.
func (s service) ReadWorkloads(_ context.Context, req *agentv1.ReadWorkloadsRequest) (*agentv1.ReadWorkloadsResponse, error) {
	defer s.w.lock()()
	resp := &agentv1.ReadWorkloadsResponse{}
	for _, outage := range req.GetOutages() {
		resp.Impacts = append(resp.Impacts, &homelabv1.Impact{Outage: outage})
	}

	_, err := s.findServer(req.GetThrough())
	return resp, err
}
