package cluster

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// electingEtcd is an etcd in the middle of an election, which ends after the first status call.
type electingEtcd struct {
	etcdserverpb.UnimplementedMaintenanceServer
	etcdserverpb.UnimplementedClusterServer
	members []*etcdserverpb.Member
	once    sync.Once
	asked   chan struct{} // closed at the first call

	mu     sync.Mutex
	leader uint64
}

func (e *electingEtcd) Status(context.Context, *etcdserverpb.StatusRequest) (*etcdserverpb.StatusResponse, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	defer e.once.Do(func() { close(e.asked) })
	return &etcdserverpb.StatusResponse{Header: &etcdserverpb.ResponseHeader{MemberId: 1}, Leader: e.leader}, nil
}

func (e *electingEtcd) MemberList(ctx context.Context, req *etcdserverpb.MemberListRequest) (*etcdserverpb.MemberListResponse, error) {
	if req.GetLinearizable() {
		select {
		case <-e.asked:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		e.leader = 1
	}
	return &etcdserverpb.MemberListResponse{Header: new(etcdserverpb.ResponseHeader), Members: e.members}, nil
}

// fakeEtcd is the part of etcd that a view calls.
type fakeEtcd interface {
	etcdserverpb.MaintenanceServer
	etcdserverpb.ClusterServer
}

// healthOf returns the health of the only member, k3s-1, through its own server.
func healthOf(t *testing.T, newEtcd func(members []*etcdserverpb.Member) fakeEtcd) *homelabv1.Fact {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	at := "http://" + listener.Addr().String()
	e := newEtcd([]*etcdserverpb.Member{{ID: 1, Name: "k3s-1", ClientURLs: []string{at}}})
	s := grpc.NewServer()
	etcdserverpb.RegisterMaintenanceServer(s, e)
	etcdserverpb.RegisterClusterServer(s, e)
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(listener) })
	defer serving.Wait()
	defer s.Stop()

	client, err := clientv3.New(clientv3.Config{Endpoints: []string{at}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	m := &etcdMember{client: client, name: "k3s-1"}
	defer m.close()

	v := m.readView(t.Context())
	if got := v.GetKnown(); !fact.IsYes(got) {
		t.Fatalf("known = %v, want yes", got)
	}
	if got := v.GetMembers(); len(got) != 1 {
		t.Fatalf("members = %v, want 1", got)
	}
	return v.GetMembers()[0].GetHealthy()
}

func mustBeHealthy(t *testing.T, newEtcd func(members []*etcdserverpb.Member) fakeEtcd) {
	t.Helper()
	if health := healthOf(t, newEtcd); !fact.IsYes(health) {
		t.Errorf("health = %v, want yes", health)
	}
}

func TestOtherEtcdMemberAtSameAddressDoesNotCount(t *testing.T) {
	health := healthOf(t, func(members []*etcdserverpb.Member) fakeEtcd {
		members[0].ID = 2
		return &electingEtcd{asked: make(chan struct{}), members: members, leader: 1}
	})
	if !fact.IsNo(health) {
		t.Errorf("health = %v, want no", health)
	}
}

func TestEtcdMemberAskedDuringElectionIsHealthy(t *testing.T) {
	mustBeHealthy(t, func(members []*etcdserverpb.Member) fakeEtcd {
		return &electingEtcd{asked: make(chan struct{}), members: members}
	})
}

// slowEtcd is an etcd whose status call takes longer than delay. A call with a shorter timeout fails at once.
type slowEtcd struct {
	*electingEtcd
	delay time.Duration
}

func (s slowEtcd) Status(ctx context.Context, req *etcdserverpb.StatusRequest) (*etcdserverpb.StatusResponse, error) {
	resp, err := s.electingEtcd.Status(ctx, req)
	if deadline, _ := ctx.Deadline(); time.Until(deadline) <= s.delay {
		return nil, context.DeadlineExceeded
	}
	return resp, err
}

func TestViewWaitsForASlowMemberThatTheQuorumNeeds(t *testing.T) {
	for _, limit := range []time.Duration{peerTimeout, etcdTimeout} {
		mustBeHealthy(t, func(members []*etcdserverpb.Member) fakeEtcd {
			return slowEtcd{&electingEtcd{asked: make(chan struct{}), members: members, leader: 1}, limit}
		})
	}
}
