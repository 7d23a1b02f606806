package k3s

import (
	"bytes"
	"compress/flate"
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

// workloadsKey holds all workloads as one value. So an eviction and its budget change together, and any server can
// reconcile without a leader. The value is compressed, because 2,000 pods exceed the size of one request to etcd.
const workloadsKey = "/registry/workloads"

// storedWorkloads is the result of one read of workloadsKey.
type storedWorkloads struct {
	workloads
	text     []byte
	modified int64 // the key's revision
	read     int64 // etcd's revision
}

func (s *store) workloads(ctx context.Context) (storedWorkloads, error) {
	got, err := s.c.Get(ctx, workloadsKey)
	if err != nil {
		return storedWorkloads{}, err
	}
	stored := storedWorkloads{text: []byte("{}"), read: got.Header.Revision}
	for _, kv := range got.Kvs {
		stored.modified = kv.ModRevision
		stored.text, err = io.ReadAll(flate.NewReader(bytes.NewReader(kv.Value)))
		if err != nil {
			return stored, err
		}
	}
	stored.workloads, err = decode[workloads](stored.text)
	return stored, err
}

// putWorkloads writes workloads that have changed. It returns errConflict if another request was faster.
func (s *store) putWorkloads(ctx context.Context, stored storedWorkloads) error {
	text, err := json.Marshal(stored.workloads)
	if err != nil || bytes.Equal(text, stored.text) {
		return err
	}
	unmodified := clientv3.Compare(clientv3.ModRevision(workloadsKey), "=", stored.modified)
	put, err := s.c.Txn(ctx).If(unmodified).Then(clientv3.OpPut(workloadsKey, deflate(text))).Commit()
	if err == nil && !put.Succeeded {
		return errConflict
	}
	return err
}

// deflate cannot fail: the level is valid, and the output is in memory.
func deflate(text []byte) string {
	var out bytes.Buffer
	w, _ := flate.NewWriter(&out, flate.BestSpeed)
	_, _ = w.Write(text)
	_ = w.Close()
	return out.String()
}

func (s *server) cluster(ctx context.Context) (cluster, error) {
	nodes, _, err := s.allNodes(ctx)
	if err != nil {
		return cluster{}, err
	}
	volumes, err := s.store().localVolumes(ctx)
	now := time.Now().UTC()
	stale := now.Sub(s.started) < s.nodeGracePeriod() || s.outage.isRecent(now, s.lateBeat())
	return cluster{now: now, nodes: nodes, volumes: volumes, coreDNS: !s.isAddonDisabled("coredns"), leasesStale: stale}, err
}

// changeWorkloads reconciles the workloads before and after a change, and stores them. change may run several times.
func (s *server) changeWorkloads(ctx context.Context, change func(w *workloads, now time.Time) error) error {
	for {
		stored, err := s.store().workloads(ctx)
		if err != nil {
			return err
		}
		c, err := s.cluster(ctx)
		if err != nil {
			return err
		}

		stored.reconcile(c)
		if err := change(&stored.workloads, c.now); err != nil {
			return err
		}
		stored.reconcile(c)
		if err := s.store().putWorkloads(ctx, stored); !errors.Is(err, errConflict) {
			return err
		}
	}
}

// currentWorkloads returns the reconciled workloads, also while etcd is full.
func (s *server) currentWorkloads(ctx context.Context) (*workloads, error) {
	current := &workloads{}
	err := s.changeWorkloads(ctx, func(w *workloads, _ time.Time) error {
		current = w
		return nil
	})
	return current, unlessFull(err)
}

// runDeployments reconciles between requests, so that pods start and outages count while nobody asks.
func (s *server) runDeployments(ctx context.Context) {
	for sleep.For(ctx, controllerTick) {
		stored, err := s.store().workloads(ctx)
		if err != nil {
			continue
		}
		if len(without(stored.Deployments, coreDNSKey)) == 0 {
			watch, cancel := context.WithCancel(ctx)
			<-s.client.Watch(watch, workloadsKey, clientv3.WithRev(stored.read+1))
			cancel()
			continue
		}

		attempt, cancel := context.WithTimeout(ctx, s.nodeGracePeriod())
		_, _ = s.currentWorkloads(attempt) // the next tick tries again
		cancel()
	}
}
