package storetest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

var errDisconnected = errors.New("the client of etcd has ended")

// session is one client. The mutex of its Etcd guards it.
type session struct {
	etcdserverpb.KVClient
	clientv3.Lease
	clientv3.Watcher

	etcd   *Etcd
	leases []int64
	ended  bool
}

// Connect returns a client. After kill, none of its calls has an effect, as if its process had died.
func (e *Etcd) Connect() (client *clientv3.Client, kill func()) {
	s := &session{etcd: e}
	client = clientv3.NewCtxClient(context.Background())
	client.KV = clientv3.NewKVFromKVClient(s, nil)
	client.Lease = s
	client.Watcher = s
	return client, func() { _ = s.Close() }
}

func (s *session) Close() error {
	s.etcd.mu.Lock()
	defer s.etcd.mu.Unlock()
	s.ended = true
	s.etcd.dropLeased(s.leases...)
	return nil
}

// call runs do with the mutex held, unless the client or ctx has ended.
func call[T any](ctx context.Context, s *session, do func() *T) (*T, error) {
	s.etcd.mu.Lock()
	defer s.etcd.mu.Unlock()
	if s.ended || ctx.Err() != nil {
		return nil, cmp.Or(ctx.Err(), errDisconnected)
	}
	return do(), nil
}

func (s *session) Txn(ctx context.Context, t *etcdserverpb.TxnRequest, _ ...grpc.CallOption) (*etcdserverpb.TxnResponse, error) {
	return call(ctx, s, func() *etcdserverpb.TxnResponse { return s.etcd.commit(t, s.etcd.revision+1) })
}

func (s *session) Range(ctx context.Context, r *etcdserverpb.RangeRequest, _ ...grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	return call(ctx, s, func() *etcdserverpb.RangeResponse { return s.etcd.read(r) })
}

func (s *session) Compact(ctx context.Context, _ *etcdserverpb.CompactionRequest, _ ...grpc.CallOption) (*etcdserverpb.CompactionResponse, error) {
	return call(ctx, s, func() *etcdserverpb.CompactionResponse {
		return &etcdserverpb.CompactionResponse{Header: s.etcd.header()}
	})
}

func (s *session) Grant(ctx context.Context, _ int64) (*clientv3.LeaseGrantResponse, error) {
	return call(ctx, s, func() *clientv3.LeaseGrantResponse {
		s.etcd.lastLease++
		s.leases = append(s.leases, s.etcd.lastLease)
		return &clientv3.LeaseGrantResponse{ID: clientv3.LeaseID(s.etcd.lastLease)}
	})
}

func (s *session) Revoke(ctx context.Context, id clientv3.LeaseID) (*clientv3.LeaseRevokeResponse, error) {
	return call(ctx, s, func() *clientv3.LeaseRevokeResponse {
		s.etcd.dropLeased(int64(id))
		s.leases = slices.DeleteFunc(s.leases, func(lease int64) bool { return lease == int64(id) })
		return &clientv3.LeaseRevokeResponse{}
	})
}

func (*session) KeepAlive(ctx context.Context, _ clientv3.LeaseID) (<-chan *clientv3.LeaseKeepAliveResponse, error) {
	alive := make(chan *clientv3.LeaseKeepAliveResponse)
	context.AfterFunc(ctx, func() { close(alive) })
	return alive, nil
}

// watch reports the keys that are written below a prefix.
type watch struct {
	prefix  []byte
	pending []*clientv3.Event
	wake    chan struct{}
}

func (w *watch) offer(kv *mvccpb.KeyValue) {
	if !bytes.HasPrefix(kv.Key, w.prefix) {
		return
	}

	w.pending = append(w.pending, &clientv3.Event{Kv: kv})
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// Watch treats its key as a prefix. From an earlier revision, it reports only the last write of each key.
func (s *session) Watch(ctx context.Context, prefix string, options ...clientv3.OpOption) clientv3.WatchChan {
	e := s.etcd
	w := &watch{prefix: []byte(prefix), wake: make(chan struct{}, 1)}
	since := clientv3.OpGet(prefix, options...).Rev()

	e.mu.Lock()
	defer e.mu.Unlock()
	e.watches = append(e.watches, w)
	if since > 0 {
		missed := slices.DeleteFunc(slices.Clone(e.keys), func(kv *mvccpb.KeyValue) bool { return kv.ModRevision < since })
		slices.SortStableFunc(missed, func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.ModRevision, b.ModRevision) })
		for _, kv := range missed {
			w.offer(kv)
		}
	}

	out := make(chan clientv3.WatchResponse)
	go e.deliver(ctx, w, out)
	return out
}

// deliver sends the responses of a watch until ctx ends.
func (e *Etcd) deliver(ctx context.Context, w *watch, out chan<- clientv3.WatchResponse) {
	defer close(out)
	defer func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.watches = slices.DeleteFunc(e.watches, func(other *watch) bool { return other == w })
	}()

	for next := (clientv3.WatchResponse{Created: true}); ; {
		select {
		case out <- next:
		case <-ctx.Done():
			return
		}
		select {
		case <-w.wake:
		case <-ctx.Done():
			return
		}

		e.mu.Lock()
		next = clientv3.WatchResponse{Events: w.pending}
		w.pending = nil
		e.mu.Unlock()
	}
}
