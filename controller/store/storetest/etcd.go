// Package storetest has an etcd in memory, with the calls that package store makes. Unlike the embedded etcd, it works inside
// testing/synctest. It keeps no old revisions, and a lease lasts until its client ends.
package storetest

import (
	"bytes"
	"cmp"
	"slices"
	"sync"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Etcd holds the keys, and outlives its clients. The zero value is empty.
type Etcd struct {
	mu        sync.Mutex
	revision  int64
	keys      []*mvccpb.KeyValue // sorted by key
	watches   []*watch
	lastLease int64
}

// findRange returns the bounds in e.keys of one key, or of the keys from key to just before end.
func (e *Etcd) findRange(key, end []byte) (from, to int) {
	find := func(key []byte) (int, bool) {
		return slices.BinarySearchFunc(e.keys, key, func(kv *mvccpb.KeyValue, key []byte) int { return bytes.Compare(kv.Key, key) })
	}

	from, found := find(key)
	switch {
	case len(end) > 0:
		to, _ = find(end)
		return from, max(from, to)
	case found:
		return from, from + 1
	}
	return from, from
}

func (e *Etcd) header() *etcdserverpb.ResponseHeader {
	return &etcdserverpb.ResponseHeader{Revision: e.revision}
}

func (e *Etcd) read(r *etcdserverpb.RangeRequest) *etcdserverpb.RangeResponse {
	from, to := e.findRange(r.Key, r.RangeEnd)
	found := slices.DeleteFunc(slices.Clone(e.keys[from:to]), func(kv *mvccpb.KeyValue) bool { return kv.ModRevision < r.MinModRevision })
	if r.SortOrder == etcdserverpb.RangeRequest_DESCEND {
		slices.Reverse(found)
	}

	resp := &etcdserverpb.RangeResponse{Header: e.header(), Kvs: found, Count: int64(to - from)}
	if r.Limit > 0 && len(found) > int(r.Limit) {
		resp.Kvs = found[:r.Limit]
		resp.More = true
	}
	return resp
}

// holds reports whether a comparison is true for each of its keys. A missing key has zero values.
func (e *Etcd) holds(c *etcdserverpb.Compare) bool {
	from, to := e.findRange(c.Key, c.RangeEnd)
	if from == to {
		return matches(&mvccpb.KeyValue{}, c)
	}
	return !slices.ContainsFunc(e.keys[from:to], func(kv *mvccpb.KeyValue) bool { return !matches(kv, c) })
}

func matches(kv *mvccpb.KeyValue, c *etcdserverpb.Compare) bool {
	var order int
	switch c.Target {
	case etcdserverpb.Compare_MOD:
		order = cmp.Compare(kv.ModRevision, c.GetModRevision())
	case etcdserverpb.Compare_VERSION:
		order = cmp.Compare(kv.Version, c.GetVersion())
	case etcdserverpb.Compare_LEASE:
		order = cmp.Compare(kv.Lease, c.GetLease())
	default:
		panic("the etcd in memory cannot compare " + c.Target.String())
	}

	switch c.Result {
	case etcdserverpb.Compare_GREATER:
		return order > 0
	case etcdserverpb.Compare_LESS:
		return order < 0
	case etcdserverpb.Compare_NOT_EQUAL:
		return order != 0
	default:
		return order == 0
	}
}

// commit runs a transaction, whose changes get the given revision.
func (e *Etcd) commit(t *etcdserverpb.TxnRequest, revision int64) *etcdserverpb.TxnResponse {
	resp := &etcdserverpb.TxnResponse{Succeeded: !slices.ContainsFunc(t.Compare, func(c *etcdserverpb.Compare) bool { return !e.holds(c) })}
	ops := t.Failure
	if resp.Succeeded {
		ops = t.Success
	}

	for _, op := range ops {
		out := &etcdserverpb.ResponseOp{}
		switch r := op.Request.(type) {
		case *etcdserverpb.RequestOp_RequestRange:
			out.Response = &etcdserverpb.ResponseOp_ResponseRange{ResponseRange: e.read(r.RequestRange)}
		case *etcdserverpb.RequestOp_RequestTxn:
			out.Response = &etcdserverpb.ResponseOp_ResponseTxn{ResponseTxn: e.commit(r.RequestTxn, revision)}
		case *etcdserverpb.RequestOp_RequestDeleteRange:
			e.deleteRange(r.RequestDeleteRange, revision)
		case *etcdserverpb.RequestOp_RequestPut:
			e.put(r.RequestPut, revision)
		}
		resp.Responses = append(resp.Responses, out)
	}

	resp.Header = e.header()
	return resp
}

func (e *Etcd) deleteRange(r *etcdserverpb.DeleteRangeRequest, revision int64) {
	if from, to := e.findRange(r.Key, r.RangeEnd); from < to {
		e.keys = slices.Delete(e.keys, from, to)
		e.revision = revision
	}
}

func (e *Etcd) put(r *etcdserverpb.PutRequest, revision int64) {
	kv := &mvccpb.KeyValue{Key: r.Key, Value: r.Value, Lease: r.Lease, ModRevision: revision, Version: 1}
	from, to := e.findRange(r.Key, nil)
	if from < to {
		kv.Version += e.keys[from].Version
	}

	e.keys = slices.Replace(e.keys, from, to, kv)
	e.revision = revision
	for _, w := range e.watches {
		w.offer(kv)
	}
}

// dropLeased deletes the keys with one of the leases.
func (e *Etcd) dropLeased(leases ...int64) {
	e.keys = slices.DeleteFunc(e.keys, func(kv *mvccpb.KeyValue) bool { return slices.Contains(leases, kv.Lease) })
}
