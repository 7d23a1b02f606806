package store

import (
	"context"
	"fmt"
	"log/slog"
	"path"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/internal/errdefs"
)

// callTimeout bounds one call to etcd, so that a run ends when the store does not answer.
const callTimeout = 5 * time.Second

// db is the connection to etcd that all tables share. It keeps their keys below the fleet's prefix.
type db struct {
	client     *clientv3.Client
	prefix     string
	controller string // the name of this controller
	instance   string // differs between two starts of the same controller
	log        *slog.Logger
	stop       func() // stops the embedded etcd; nil with an external etcd
}

func (d *db) close() {
	_ = d.client.Close()
	if d.stop != nil {
		d.stop()
	}
}

// value is the content of one key. rev is 0 if the key does not exist.
type value struct {
	key     string
	data    []byte
	rev     int64
	readRev int64 // the store's revision when get read it
}

func (d *db) key(name string) string { return d.prefix + name }

func (d *db) get(ctx context.Context, name string) (value, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	resp, err := d.client.Get(ctx, d.key(name))
	if err != nil {
		return value{}, unavailableError("read "+name, err)
	}
	if len(resp.Kvs) == 0 {
		return value{key: name, readRev: resp.Header.Revision}, nil
	}
	return value{key: name, data: resp.Kvs[0].Value, rev: resp.Kvs[0].ModRevision, readRev: resp.Header.Revision}, nil
}

// list returns all keys that begin with name, in order and without the fleet's prefix, and the store's revision.
func (d *db) list(ctx context.Context, name string, opts ...clientv3.OpOption) ([]value, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	resp, err := d.client.Get(ctx, d.key(name), append([]clientv3.OpOption{clientv3.WithPrefix()}, opts...)...)
	if err != nil {
		return nil, 0, unavailableError("read "+name, err)
	}
	return d.values(resp), resp.Header.Revision, nil
}

func (d *db) getOp(name string, opts ...clientv3.OpOption) clientv3.Op {
	return clientv3.OpGet(d.key(name), opts...)
}

// listTogether returns the values of several reads at one revision, and that revision.
func (d *db) listTogether(ctx context.Context, what string, reads ...clientv3.Op) (all []value, rev int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	resp, err := d.client.Txn(ctx).Then(reads...).Commit()
	if err != nil {
		return nil, 0, unavailableError("read "+what, err)
	}
	for _, r := range resp.Responses {
		all = append(all, d.values((*clientv3.GetResponse)(r.GetResponseRange()))...)
	}
	return all, resp.Header.Revision, nil
}

func (d *db) values(resp *clientv3.GetResponse) []value {
	values := make([]value, 0, len(resp.Kvs))
	for _, kv := range resp.Kvs {
		values = append(values, value{key: string(kv.Key)[len(d.prefix):], data: kv.Value, rev: kv.ModRevision})
	}
	return values
}

// listRange reads the keys from first up to, not including, end.
func (d *db) listRange(ctx context.Context, first, end string) ([]value, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	resp, err := d.client.Get(ctx, d.key(first), clientv3.WithRange(d.key(end)))
	if err != nil {
		return nil, unavailableError("read "+first, err)
	}
	return d.values(resp), nil
}

// commit runs the operations in one transaction if all conditions hold, and reports whether they held.
func (d *db) commit(ctx context.Context, what string, cmps []clientv3.Cmp, then ...clientv3.Op) (ok bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	resp, err := d.client.Txn(ctx).If(cmps...).Then(then...).Commit()
	if err != nil {
		return false, unavailableError(what, err)
	}
	return resp.Succeeded, nil
}

// unchangedCondition returns the condition that v has not changed since it was read.
func (d *db) unchangedCondition(v value) clientv3.Cmp {
	return clientv3.Compare(clientv3.ModRevision(d.key(v.key)), "=", v.rev)
}

func (d *db) put(name string, data []byte) clientv3.Op {
	return clientv3.OpPut(d.key(name), string(data))
}

func (d *db) putMessage(ctx context.Context, lock *Lock, name string, m proto.Message) error {
	data, err := marshal(m)
	if err != nil {
		return err
	}
	return d.putLocked(ctx, lock, name, data)
}

func (d *db) putLocked(ctx context.Context, lock *Lock, name string, data []byte) error {
	return d.commitLocked(ctx, lock, "write "+name, d.put(name, data))
}

// commitLocked runs the operations in one transaction, unless the lock is lost. lock may be nil.
func (d *db) commitLocked(ctx context.Context, lock *Lock, what string, ops ...clientv3.Op) error {
	ok, err := d.commit(ctx, what, lock.withHeldCondition(), ops...)
	if err == nil && !ok {
		err = ErrLockLost
	}
	return err
}

// commitIfUnchanged is commit on the condition that old has not changed since it was read.
func (d *db) commitIfUnchanged(ctx context.Context, what string, old value, ops ...clientv3.Op) (bool, error) {
	return d.commit(ctx, what, []clientv3.Cmp{d.unchangedCondition(old)}, ops...)
}

func (d *db) delete(name string, opts ...clientv3.OpOption) clientv3.Op {
	return clientv3.OpDelete(d.key(name), opts...)
}

// deleteRange returns the operation that deletes the keys from first up to, not including, end.
func (d *db) deleteRange(first, end string) clientv3.Op {
	return d.delete(first, clientv3.WithRange(d.key(end)))
}

// deleteKeys deletes keys in one transaction, unless the lock is lost. lock may be nil.
func (d *db) deleteKeys(ctx context.Context, lock *Lock, what string, names ...string) error {
	var ops []clientv3.Op
	for _, name := range names {
		ops = append(ops, d.delete(name))
	}
	return d.commitLocked(ctx, lock, what, ops...)
}

// newestFirst lists numbered keys in descending order.
var newestFirst = clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend)

// nextNumber returns the number for a new key with a prefix. The first number is 1.
func (d *db) nextNumber(ctx context.Context, prefix string) (int64, error) {
	last, _, err := d.list(ctx, prefix, newestFirst, clientv3.WithLimit(1), clientv3.WithKeysOnly())
	if err != nil || len(last) == 0 {
		return 1, err
	}

	n, err := keyNumber(last[0].key)
	return n + 1, err
}

// keyNumber parses the number at the end of a key.
func keyNumber(key string) (int64, error) {
	return parseInt(value{key: key, data: []byte(path.Base(key))})
}

func parseInt(v value) (int64, error) {
	n, err := strconv.ParseInt(strings.TrimSpace(string(v.data)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("store: %s: %w", v.key, err)
	}
	return n, nil
}

func marshal(m proto.Message) ([]byte, error) {
	data, err := protojson.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	return data, nil
}

// unmarshal ignores unknown fields, so that the store still opens after a field was removed, or an upgrade was rolled back.
func unmarshal(data []byte, m proto.Message) error {
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, m); err != nil {
		return fmt.Errorf("store: %w", err)
	}
	return nil
}

func unavailableError(what string, err error) error {
	return errdefs.Errorf(errdefs.ErrUnavailable, "store: %s: %w", what, err)
}
