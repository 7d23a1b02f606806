package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/status"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/sshexec"
)

// etcdTimeout is the timeout of one etcd call.
const etcdTimeout = 3 * time.Second

// peerTimeout is the timeout of a status call to another member, which may be powered off. A busy member
// can take longer, so a step that needs that member's vote asks again (see readViewForDecision).
const peerTimeout = time.Second

// slowMemberTime is added to those timeouts when a decision depends on a member that was late.
const slowMemberTime = 4 * time.Second

// localEtcd is etcd's client address as seen from inside a k3s server.
var localEtcd = etcdClientAddress("127.0.0.1")

// etcdClientAddress returns etcd's client address on the k3s server at host.
func etcdClientAddress(host string) string {
	return net.JoinHostPort(host, strconv.Itoa(k3s.EtcdClientPort))
}

// etcdMember is a client for the etcd member of one k3s server. It connects through SSH, with the
// certificates from that server. The agent keeps the private key only in memory.
type etcdMember struct {
	client    *clientv3.Client
	name      string        // name of this server's member; empty if unknown
	extraTime time.Duration // 0 or slowMemberTime
}

// openEtcdMember opens a shell in a server, and a client of its etcd member through that shell.
func (s *Steps) openEtcdMember(ctx context.Context, want *homelabv1.GuestWant) (sh *guest.Shell, m *etcdMember, closeBoth func(), err error) {
	if sh, err = s.Guests.Open(ctx, want); err != nil {
		return nil, nil, nil, err
	}
	if m, err = openEtcd(ctx, sh); err != nil {
		sh.Close()
		return nil, nil, nil, err
	}
	return sh, m, func() {
		m.close()
		sh.Close()
	}, nil
}

// openEtcd creates a client, which connects on its first call. It needs SSH, because the guest
// agent cannot tunnel connections.
func openEtcd(ctx context.Context, sh *guest.Shell) (*etcdMember, error) {
	conn := sh.Conn()
	if conn == nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "etcd can only be reached over SSH: %w", sh.SSHError())
	}

	res, err := sh.Run(ctx, k3s.EtcdFilesScript, nil)
	if err != nil {
		return nil, err
	}
	files, err := k3s.ParseEtcdFiles(res.Stdout)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
	}

	pair, err := tls.X509KeyPair(files.Cert, []byte(files.Key.Reveal()))
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "etcd's client certificate: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(files.CA) {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "etcd's CA file holds no certificate")
	}

	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"https://" + localEtcd},
		TLS:       &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pool, Certificates: []tls.Certificate{pair}},
		Logger:    zap.NewNop(),
		// By default, the client retries a member that is down 100 times, until the deadline.
		MaxUnaryRetries: 1,
		DialOptions:     append(conn.TunnelOptions(), grpc.WithConnectParams(redial), grpc.WithChainUnaryInterceptor(failFast)),
	})
	if err != nil {
		return nil, fmt.Errorf("etcd: %w", err)
	}
	return &etcdMember{client: client, name: files.Member}, nil
}

// redial sets how quickly a long-lived client reconnects to a member that was down.
var redial = grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: step.FirstPoll, Multiplier: 1, MaxDelay: step.FirstPoll}, MinConnectTimeout: etcdTimeout + slowMemberTime}

// failFast makes status, member list and promote calls fail as soon as the connection fails. By
// default the client redials until the deadline and then reports only a timeout, although a refused
// connection already shows that the member is down. All other calls keep the default.
func failFast(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	switch method {
	case etcdserverpb.Maintenance_Status_FullMethodName, etcdserverpb.Cluster_MemberList_FullMethodName, etcdserverpb.Cluster_MemberPromote_FullMethodName:
		opts = append(opts, grpc.WaitForReady(false))
	}
	return invoke(ctx, method, req, reply, cc, opts...)
}

// dialCause returns the cause of a failed connection without gRPC's wrapping text.
func dialCause(err error) error {
	_, cause, ok := strings.Cut(status.Convert(err).Message(), `"transport: `)
	if !ok {
		return sshexec.Cause(err)
	}
	cause = strings.TrimPrefix(cause, "Error while dialing: ")
	cause = strings.ReplaceAll(strings.TrimSuffix(cause, `"`), `\"`, `"`)
	return sshexec.Cause(errors.New(cause[:min(len(cause), 200)])) // the text comes from a guest, so limit its length
}

func (m *etcdMember) close() { _ = m.client.Close() }

// isVoter reports whether this server's member is a voter. It returns an error if the member has no
// leader. It also works on a learner, which refuses most other calls.
func (m *etcdMember) isVoter(ctx context.Context) (voter bool, err error) {
	st, err := m.status(ctx)
	return err == nil && !st.IsLearner, err
}

func (m *etcdMember) status(ctx context.Context) (*clientv3.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, etcdTimeout)
	defer cancel()
	st, err := m.client.Status(ctx, "https://"+localEtcd)
	if err != nil && !isConnectionRefused(err) {
		return nil, errdefs.Unknownf("etcd does not respond: %w", dialCause(err))
	}
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "etcd does not respond: %w", dialCause(err))
	}
	if st.Leader == 0 {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "etcd has no leader")
	}
	return st, nil
}

// promote promotes the learner id to a voter. It sends the call to the server at through, because a
// learner refuses it. etcd also refuses it until the learner has caught up. k3s makes the same call
// every 15 s, and may succeed first.
func (m *etcdMember) promote(ctx context.Context, id uint64, through string, e step.Emit) error {
	return e.Call(step.CallEtcd, []string{"promote", fmt.Sprintf("%x", id)}, func() (int, error) {
		ctx, cancel := context.WithTimeout(ctx, etcdTimeout)
		defer cancel()
		conn, err := m.client.Dial("https://" + etcdClientAddress(through))
		if err != nil {
			return 0, err
		}
		defer conn.Close()
		_, err = etcdserverpb.NewClusterClient(conn).MemberPromote(ctx, &etcdserverpb.MemberPromoteRequest{ID: id})
		return 0, err
	})
}

// listMembers lists the etcd members. It needs a quorum.
func (m *etcdMember) listMembers(ctx context.Context) (*clientv3.MemberListResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, etcdTimeout+m.extraTime)
	defer cancel()
	list, err := m.client.MemberList(ctx)
	if err != nil {
		return nil, errdefs.Unknownf("etcd does not list its members: %w", dialCause(err))
	}
	return list, nil
}

// localMembers lists the members that this server's member knows. It works without a quorum, so the
// list may be stale. Use it only to explain a lost quorum.
func (m *etcdMember) localMembers(ctx context.Context) []*etcdserverpb.Member {
	ctx, cancel := context.WithTimeout(ctx, etcdTimeout)
	defer cancel()
	list, err := m.client.MemberList(ctx, clientv3.WithSerializable())
	if err != nil {
		return nil
	}
	return list.Members
}

// memberStatus is the status that one member reported.
type memberStatus struct {
	healthy    *homelabv1.Fact
	answers    bool // true even if the member knows no leader
	leaderless bool
	alarms     []string
	space      *homelabv1.EtcdSpace // nil if the member has no leader; the quota is 0 if etcd does not tell it
}

// statusOf reads the status of a member that has a leader.
func statusOf(st *clientv3.StatusResponse) memberStatus {
	s := memberStatus{
		healthy: fact.Yes(""), answers: true,
		space: &homelabv1.EtcdSpace{Bytes: st.DbSize, UsedBytes: st.DbSizeInUse, QuotaBytes: st.DbSizeQuota},
	}
	if len(st.Errors) == 0 {
		return s
	}

	// A full member is reported as unhealthy, so that no member leaves.
	s.healthy = fact.No(strings.Join(st.Errors, "; "))
	s.healthy.Cause = homelabv1.Cause_CAUSE_ETCD_FULL
	for _, text := range st.Errors {
		alarm := k3s.AlarmIn(text)
		if alarm != "" {
			s.alarms = append(s.alarms, alarm)
		}
		if alarm != k3s.AlarmNoSpace {
			s.healthy.Cause = homelabv1.Cause_CAUSE_OTHER
		}
	}
	return s
}

// readMemberStatus reads the status of one member at its client addresses. Another member's answer does not count: a restored server
// keeps its address and its certificates. If member has no name, any answer counts.
func (m *etcdMember) readMemberStatus(ctx context.Context, member *etcdserverpb.Member) memberStatus {
	if len(member.ClientURLs) == 0 {
		return memberStatus{healthy: fact.No("the etcd member has not started")}
	}

	timeout := peerTimeout
	if m.name != "" && member.Name == m.name {
		timeout = etcdTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout+m.extraTime)
	defer cancel()

	var last error
	for _, endpoint := range member.ClientURLs {
		st, err := m.client.Status(ctx, endpoint)
		switch {
		case err != nil:
			last = err
		case member.Name != "" && st.Header.GetMemberId() != member.ID:
			return memberStatus{healthy: fact.Nof("a different etcd member (%x) responds at this address", st.Header.GetMemberId())}
		case st.Leader == 0:
			electing := fact.No("the etcd member has no leader")
			electing.Cause = homelabv1.Cause_CAUSE_NO_ANSWER
			return memberStatus{healthy: electing, answers: true, leaderless: true}
		default:
			return statusOf(st)
		}
	}

	healthy := fact.No("the etcd member does not respond: " + dialCause(last).Error())
	if !isConnectionRefused(last) {
		healthy.Cause = homelabv1.Cause_CAUSE_NO_ANSWER
	}
	return memberStatus{healthy: healthy}
}

// isConnectionRefused reports whether a call has failed because nothing listens at etcd's address. OpenSSH reports that only as the
// text of strerror.
func isConnectionRefused(err error) bool {
	return strings.Contains(strings.ToLower(err.Error()), "connection refused")
}

// readMemberStatuses reads the members' statuses in parallel, and returns them by member id.
func (m *etcdMember) readMemberStatuses(ctx context.Context, members []*etcdserverpb.Member) map[uint64]memberStatus {
	statuses := make([]memberStatus, len(members))
	var asked sync.WaitGroup
	for i, member := range members {
		asked.Go(func() { statuses[i] = m.readMemberStatus(ctx, member) })
	}
	asked.Wait()
	all := make(map[uint64]memberStatus, len(members))
	for i, member := range members {
		all[member.ID] = statuses[i]
	}
	return all
}

// whyQuorumLost explains a lost quorum with the number of voters that exist, answer and are needed.
// why is empty if enough voters answer, or if no voter is known.
func whyQuorumLost(members []*etcdserverpb.Member, statuses map[uint64]memberStatus) (why string, voters int) {
	answer := 0
	for _, member := range members {
		if member.IsLearner {
			continue
		}
		voters++
		if statuses[member.ID].answers {
			answer++
		}
	}
	if needed := k3s.Quorum(voters); answer < needed {
		return fmt.Sprintf("no quorum: %d etcd members, %d responding, %d needed", voters, answer, needed), voters
	}
	return "", voters
}

// readEtcdView returns etcd's membership as one server reports it. Errors are reported in the view.
func readEtcdView(ctx context.Context, sh *guest.Shell) *homelabv1.EtcdView {
	m, err := openEtcd(ctx, sh)
	if err != nil {
		return &homelabv1.EtcdView{Known: fact.Unknown(err.Error())}
	}
	defer m.close()
	v := m.readView(ctx)
	v.SelfName = m.name
	if fact.IsYes(v.GetKnown()) {
		v.TokenId = m.tokenID(ctx)
		v.BootstrapTokenIds, v.BootstrapTokensKnown = m.bootstrapTokenIDs(ctx)
	}
	return v
}

// readView lists the members and reads the status of each. Errors are reported in the view. Without a
// quorum etcd returns no list, and the view reports the lost quorum.
func (m *etcdMember) readView(ctx context.Context) *homelabv1.EtcdView {
	var list *clientv3.MemberListResponse
	var err error
	var listed sync.WaitGroup
	listed.Go(func() { list, err = m.listMembers(ctx) })
	known := m.localMembers(ctx)
	statuses := m.readMemberStatuses(ctx, known)
	listed.Wait()
	if err != nil {
		if why, voters := whyQuorumLost(known, statuses); why != "" {
			return &homelabv1.EtcdView{Known: fact.No(why), VotersWithoutQuorum: int32(voters)}
		}
		return &homelabv1.EtcdView{Known: fact.Unknown(err.Error())}
	}

	// The list proves a quorum. If too few members have answered for one, some are only slow.
	tooFew, _ := whyQuorumLost(list.Members, statuses)
	if tooFew != "" {
		m.extraTime = slowMemberTime
	}

	var again []*etcdserverpb.Member
	for _, member := range list.Members {
		// Ask again if the member was missing from the local list, or was asked during an election.
		// The election is over by now, because the list needs a leader.
		if p, asked := statuses[member.ID]; !asked || p.leaderless || (tooFew != "" && !p.answers) {
			again = append(again, member)
		}
	}
	maps.Copy(statuses, m.readMemberStatuses(ctx, again))

	v := &homelabv1.EtcdView{
		Known: fact.Yes(""), Space: statuses[list.Header.GetMemberId()].space,
		SelfId: fmt.Sprintf("%x", list.Header.GetMemberId()), ClusterId: fmt.Sprintf("%x", list.Header.GetClusterId()),
	}
	for _, member := range list.Members {
		v.Members = append(v.Members, &homelabv1.EtcdMember{
			Id: fmt.Sprintf("%x", member.ID), Name: member.Name, PeerUrls: member.PeerURLs, Learner: member.IsLearner,
			Healthy: statuses[member.ID].healthy,
		})
		v.Alarms = append(v.Alarms, statuses[member.ID].alarms...)
	}
	slices.Sort(v.GetAlarms())
	v.Alarms = slices.Compact(v.GetAlarms())
	return v
}

// readViewForDecision returns a view for a decision. It asks again with longer timeouts only if the first view leaves that decision open,
// so that nothing waits for a member whose vote is not needed.
func (m *etcdMember) readViewForDecision(ctx context.Context, isOpen func(*homelabv1.EtcdView) bool) *homelabv1.EtcdView {
	if v := m.readView(ctx); !isOpen(v) {
		return v
	}
	m.extraTime = slowMemberTime
	return m.readView(ctx)
}

// fillQuota takes a member's quota from the config.yaml of its k3s, if etcd did not tell it, as before etcd 3.6. It
// returns nil if neither is known.
func fillQuota(space *homelabv1.EtcdSpace, config k3s.Reading[string]) *homelabv1.EtcdSpace {
	if space == nil || space.GetQuotaBytes() != 0 {
		return space
	}
	if !config.Known {
		return nil
	}
	space.QuotaBytes = k3s.QuotaIn(config.Value)
	return space
}

// learnersAt returns the learners with the given peer address, which a failed join of that guest
// left behind. It compares only the address, because a member that never started has no name. It
// never returns a voter.
func learnersAt(members []*etcdserverpb.Member, address string) []*etcdserverpb.Member {
	var out []*etcdserverpb.Member
	for _, m := range members {
		if hasPeerAddress(m.PeerURLs, address) && m.IsLearner {
			out = append(out, m)
		}
	}
	return out
}

// removeLearners removes the learners of an unfinished join through a healthy server, and returns
// their names.
func removeLearners(ctx context.Context, sh *guest.Shell, address string, e step.Emit) ([]string, error) {
	m, err := openEtcd(ctx, sh)
	if err != nil {
		return nil, err
	}
	defer m.close()

	list, err := m.listMembers(ctx)
	if err != nil {
		return nil, err
	}

	var removed []string
	for _, one := range learnersAt(list.Members, address) {
		what := cmp.Or(one.Name, "unstarted member at "+address)
		err := e.Call(step.CallEtcd, []string{"remove-learner", what, fmt.Sprintf("%x", one.ID)}, func() (int, error) {
			rctx, cancel := context.WithTimeout(ctx, 2*etcdTimeout)
			defer cancel()
			_, err := m.client.MemberRemove(rctx, one.ID)
			return 0, err
		})
		if err != nil {
			return removed, errdefs.Unknownf("etcd did not remove %s: %w", what, err)
		}
		removed = append(removed, what)
	}
	return removed, nil
}
