package selftest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/text/human"
)

// longestElection is how long a cluster with a quorum may reject writes: etcd needs up to ten seconds to elect a leader.
const longestElection = 30 * time.Second

func (t *Test) createConfigMap(ctx context.Context, server, object string) error {
	_, err := t.kubectl(ctx, server, nil, k3s.CreateConfigMap(object)...)
	return err
}

func (t *Test) listConfigMaps(ctx context.Context) ([]string, error) {
	list, err := t.kubectl(ctx, firstServer, nil, k3s.ListConfigMaps()...)
	return strings.Fields(strings.ReplaceAll(string(list), "configmap/", "")), err
}

func (t *Test) testRestore(ctx context.Context) (string, error) {
	const snapshot, before, after = guestPrefix + "snapshot", "before-snapshot", "after-snapshot"
	with := func(kind controllerv1.OperationKind) error {
		_, err := t.planAndRun(ctx, request{op: &controllerv1.Operation{Kind: kind, Snapshot: snapshot}})
		return err
	}
	for _, step := range []func() error{
		func() error { return t.createConfigMap(ctx, firstServer, before) },
		func() error { return with(controllerv1.OperationKind_OPERATION_KIND_SNAPSHOT) },
		func() error { return t.createConfigMap(ctx, firstServer, after) },
		func() error { return with(controllerv1.OperationKind_OPERATION_KIND_RESTORE) },
	} {
		if err := step(); err != nil {
			return "", err
		}
	}

	switch has, err := t.listConfigMaps(ctx); {
	case err != nil:
		return "", err
	case !slices.Contains(has, before):
		return "", failedError(reportBugFix, "an object from before the snapshot is gone")
	case slices.Contains(has, after):
		return "", failedError(reportBugFix, "an object from after the snapshot is still there")
	}
	s, err := t.statusIfReady(ctx)
	if err != nil {
		return "", err
	}
	seen, err := t.checkClaim(ctx, "an object from before the snapshot was restored, and a later object is gone")
	return seen + describeWorkerToken(s, firstWorker), err
}

// testReplaceServer recreates the first of three servers, while a client writes through the second.
func (t *Test) testReplaceServer(ctx context.Context) (string, error) {
	l := t.layout
	// Delete the workers to make room. They are deleted before they leave the Spec, or an interrupted test could not be destroyed.
	for i := range l.workers {
		if err := t.runOperation(ctx, controllerv1.OperationKind_OPERATION_KIND_DELETE, guestName("agent", i+1)); err != nil {
			return "", err
		}
	}
	if _, _, err := t.applyAndCheckReady(ctx, t.clusterSpec(l.Last, l.servers, nil)); err != nil {
		return "", err
	}

	var written []string
	var silence time.Duration
	replacing, done := context.WithCancel(ctx)
	var g errgroup.Group
	g.Go(func() error {
		defer done()
		return t.runOperation(ctx, controllerv1.OperationKind_OPERATION_KIND_RECREATE, firstServer)
	})
	for n, last := 0, t.Now(); sleep.For(replacing, 2*poll); n++ {
		object := fmt.Sprint("write-", n)
		err := t.createConfigMap(replacing, guestName("server", 2), object)
		silence = max(silence, t.Now().Sub(last))
		if err == nil {
			written = append(written, object)
			last = t.Now()
		}
	}
	if err := g.Wait(); err != nil {
		return "", err
	}

	s, err := t.statusIfReady(ctx)
	if err != nil {
		return "", err
	}
	has, err := t.listConfigMaps(ctx)
	switch voters := s.GetCluster().GetHealthyVoters(); {
	case err != nil:
		return "", err
	case silence > longestElection:
		return "", failedError(showRunFix(t.lastRun), "the cluster accepted no writes for %s", human.Span(silence))
	case slices.ContainsFunc(written, func(object string) bool { return !slices.Contains(has, object) }):
		return "", failedError(reportBugFix, "the new server lacks a write that the cluster had confirmed")
	case int(voters) != len(l.servers):
		return "", failedError(showRunFix(t.lastRun), "only %d of %d servers are healthy etcd members afterwards", voters, len(l.servers))
	}
	return fmt.Sprintf("etcd kept its quorum, and none of %d writes was lost", len(written)), nil
}
