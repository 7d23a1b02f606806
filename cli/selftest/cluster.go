package selftest

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/cli/selftest/podnet"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/text/human"
)

// The times that users are promised.
const (
	createTimeout    = 15 * time.Minute
	secondRunTimeout = 30 * time.Second
	repairTimeout    = 10 * time.Minute
)

var (
	firstServer = guestName("server", 1)
	firstWorker = guestName("agent", 1)
)

// checkCluster runs the rows that need k3s. The upgrade comes early, so that the later rows test the version that matters.
// After a failure, the rows continue only if the cluster needs no repair.
func (t *Test) checkCluster(ctx context.Context) {
	blocked := t.layout.Skips[Create]
	if failed := FirstFailure(t.rows); failed != nil && blocked == "" {
		blocked = "would fail in the same way on " + failed.Host
		if len(t.layout.Hosts) > 1 {
			blocked += ": to test only the other hosts, name them"
		}
	}

	for _, c := range []struct {
		check Check
		do    checkFunc
	}{
		{Create, t.testCreate}, {SecondRun, t.testSecondRun}, {Upgrade, t.testUpgrade}, {NewNode, t.testNewNode}, {StuckVM, t.testStuckVM},
		{PodNetwork, t.testPodNetwork}, {Restore, t.testRestore}, {Replace, t.testReplaceServer},
	} {
		row := t.runRow(ctx, Row{Check: c.check}, func(ctx context.Context) (string, error) {
			switch skip := t.layout.Skips[c.check]; {
			case blocked != "":
				return "", skippedError("%s", blocked)
			case skip != "":
				return "", skippedError("%s", skip)
			}
			return c.do(ctx)
		})

		blocked, _, _ = strings.Cut(blocked, ": ") // only the first row has the details
		if row.State == Failed && !t.isClusterIntact(ctx) {
			blocked = "the cluster is broken, see above"
		}
	}
}

// isClusterIntact reports whether the cluster is as its Spec says.
func (t *Test) isClusterIntact(ctx context.Context) bool {
	resp, err := t.plan(ctx, request{spec: &t.current})
	if err != nil || t.current.K3s == nil || len(resp.GetPlan().GetSteps()) > 0 {
		return false
	}
	_, err = t.statusIfReady(ctx)
	return err == nil
}

// statusIfReady returns the status if each guest of the Spec is a Ready Node with the Spec's version.
func (t *Test) statusIfReady(ctx context.Context) (*controllerv1.StatusResponse, error) {
	s, err := t.status(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(t.current.Guests)) {
		switch n := nodeIn(s, name); {
		case !fact.IsYes(n.GetReady()):
			return nil, failedError(showRunFix(t.lastRun), "%s is not Ready: %s", name, human.FirstLine(guestIn(s.GetGuests(), name).GetReason()))
		case n.GetVersion() != t.current.K3s.Version:
			return nil, failedError(showRunFix(t.lastRun), "%s runs %s instead of %s", name, n.GetVersion(), t.current.K3s.Version)
		}
	}
	return s, nil
}

func nodeIn(s *controllerv1.StatusResponse, name string) *homelabv1.Node {
	nodes := s.GetCluster().GetNodes()
	if i := slices.IndexFunc(nodes, func(n *homelabv1.Node) bool { return n.GetName() == name }); i >= 0 {
		return nodes[i]
	}
	return nil
}

// applyAndCheckReady applies a version of the Spec, and returns the status if all its Nodes are Ready.
func (t *Test) applyAndCheckReady(ctx context.Context, d document) (outcome, *controllerv1.StatusResponse, error) {
	out, err := t.apply(ctx, d)
	if err != nil {
		return out, nil, err
	}
	s, err := t.statusIfReady(ctx)
	return out, s, err
}

// checkDuration fails a row that has taken too long.
func (t *Test) checkDuration(began time.Time, limit time.Duration) error {
	if took := t.Now().Sub(began); took >= limit {
		return failedError(showRunFix(t.lastRun), "took %s, but should take less than %s", human.Span(took), human.Span(limit))
	}
	return nil
}

// withoutNewNode returns the Spec of the first rows.
func (t *Test) withoutNewNode(version string) document {
	l := t.layout
	return t.clusterSpec(version, l.servers[:1], l.workers[:len(l.workers)-1])
}

func (t *Test) testCreate(ctx context.Context) (string, error) {
	if err := t.removeDiskGuests(ctx); err != nil {
		return "", err
	}
	began := t.Now()
	_, s, err := t.applyAndCheckReady(ctx, t.withoutNewNode(t.layout.First))
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%d nodes are Ready", len(t.current.Guests)) + describeWorkerToken(s, firstWorker), t.checkDuration(began, createTimeout)
}

// describeWorkerToken returns the end of a row's text, which says how a worker has joined. It is empty if that is unknown.
func describeWorkerToken(s *controllerv1.StatusResponse, worker string) string {
	if guestIn(s.GetGuests(), worker).GetLook().GetK3S().GetBootstrapTokenId() == "" {
		return ""
	}
	return "; the worker has a bootstrap token"
}

func (t *Test) testSecondRun(ctx context.Context) (string, error) {
	began := t.Now()
	out, err := t.apply(ctx, t.current)
	if err != nil {
		return "", err
	}
	if err := t.checkNothingChanged(out); err != nil {
		return "", err
	}
	return "the second apply changed nothing", t.checkDuration(began, secondRunTimeout)
}

// checkNothingChanged fails the row of the second apply if that apply had work to do.
func (t *Test) checkNothingChanged(out outcome) error {
	switch steps := out.plan.GetSteps(); {
	case len(steps) > 0:
		return failedError(showRunFix(t.lastRun), "the second apply changed %s again: %s", steps[0].GetGuest(), human.FirstLine(steps[0].GetReason()))
	case out.calls > 0:
		return failedError(showRunFix(t.lastRun), "the second apply made %d mutating calls", out.calls)
	}
	return nil
}

func (t *Test) testUpgrade(ctx context.Context) (string, error) {
	_, _, err := t.applyAndCheckReady(ctx, t.withoutNewNode(t.layout.Last))
	return "from " + t.layout.First + " to " + t.layout.Last, err
}

func (t *Test) testNewNode(ctx context.Context) (string, error) {
	l := t.layout
	name := guestName("agent", len(l.workers))
	out, s, err := t.applyAndCheckReady(ctx, t.clusterSpec(l.Last, l.servers[:1], l.workers))
	if err != nil {
		return "", err
	}

	for guest, touched := range out.touched {
		if touched && guest != "" && guest != name {
			return "", failedError(showRunFix(t.lastRun), "adding the node also changed %s", guest)
		}
	}

	address := nodeIn(s, name).GetAddress()
	has := guestIn(s.GetGuests(), name).GetAddresses()
	parsed, _ := netip.ParseAddr(address)
	if outside := len(l.Addresses) > 0 && !l.Addresses.Contains(parsed); outside || !slices.Contains(has, address) {
		return "", failedError(showRunFix(t.lastRun), "%s joined with %s instead of its assigned address", name, address)
	}
	return "joined with " + address + ", and no other guest was changed" + describeWorkerToken(s, name), nil
}

// testStuckVM powers a worker off without telling homelab.
func (t *Test) testStuckVM(ctx context.Context) (string, error) {
	name := firstWorker
	s, err := t.statusIfReady(ctx)
	if err != nil {
		return "", err
	}
	old := guestIn(s.GetGuests(), name).GetGeneration()
	if err := t.writeToClaim(ctx); err != nil {
		return "", err
	}
	began := t.Now()

	t.Progress.ShowStep("power off " + name + " from inside")
	_, _ = t.execAsRoot(ctx, name, nil, "poweroff") // poweroff may break the connection
	stopped := wait.Until(ctx, poll, repairTimeout-t.Now().Sub(began), func() bool {
		s, err = t.status(ctx)
		return err != nil || guestIn(s.GetGuests(), name).GetPower() == homelabv1.Power_POWER_STOPPED
	})
	if err != nil {
		return "", err
	}
	if !stopped {
		return "", failedError(seeDoctor, "%s was powered off, but was not detected as stopped", name)
	}

	if _, s, err = t.applyAndCheckReady(ctx, t.current); err != nil {
		return "", err
	}
	if guestIn(s.GetGuests(), name).GetGeneration() == old {
		return "", failedError(showRunFix(t.lastRun), "%s is running again, but was not recreated", name)
	}
	if err := t.checkDuration(began, repairTimeout); err != nil {
		return "", err
	}
	return t.checkClaim(ctx, "the stopped VM was detected, recreated and rejoined")
}

func (t *Test) testPodNetwork(ctx context.Context) (string, error) {
	t.Progress.ShowStep("start a pod on each node")
	return rowResult(podnet.Check(ctx, t.kubectlOnFirstServer, slices.Sorted(maps.Keys(t.current.Guests))))
}

func (t *Test) kubectlOnFirstServer(ctx context.Context, stdin []byte, args ...string) ([]byte, error) {
	return t.kubectl(ctx, firstServer, stdin, args...)
}

func rowResult(result podnet.Result) (string, error) {
	switch result.Verdict {
	case podnet.Passed:
		return result.Text, nil
	case podnet.Skipped:
		return "", &findingError{Skipped, result.Text, []remediation.Fix{result.Fix}}
	default:
		return "", failedError(result.Fix, "%s", result.Text)
	}
}
