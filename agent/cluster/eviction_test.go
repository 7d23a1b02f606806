package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s/workload"
	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
	"github.com/homeiac/homelab/internal/xslices"
)

// fakeDeployment is a Deployment on the cordoned Node a, beside the Node b.
type fakeDeployment struct {
	here, there      int           // its replicas on a and on b
	start, end       time.Duration // how long a pod needs to start and to terminate
	grace            time.Duration
	lateStart        time.Duration // of the replicas on b
	replacementState string        // the state in which a replacement pod stays; empty if it gets Ready
	toleratesCordon  bool          // replacement pods tolerate the cordon
	minAvailable     int           // the pods that its budget needs; 0 for no budget
	a, b             string        // the states of the Nodes
	unreachableFor   time.Duration // how long the API does not answer at first
	webhook          bool          // a webhook denies all evictions
	surges           bool          // it has a probe and a Service
	staleTaint       time.Duration // how long b still has the taint of its cordon
	sliceLag         time.Duration // until the EndpointSlice drops a pod
	hasPinnedPod     bool          // a pod that cannot move runs beside it

	began            time.Time
	pods             []*replica
	lowest           int // the lowest number of Ready pods
	taints           int
	uncounted        int // the pods that have left the budget since its last status
	lostRequests     bool
	pinnedPodEvicted time.Time
}

type replica struct {
	name, node, state string
	ready, evicted    time.Time
	isolated          time.Time
	patches           []string
}

func (r *replica) serves() bool {
	return r.state == "" && r.evicted.IsZero() && r.isolated.IsZero() && !time.Now().Before(r.ready)
}

func (s *fakeDeployment) add(node, state string, start time.Duration) {
	s.pods = append(s.pods, &replica{name: fmt.Sprint("shop-", len(s.pods)), node: node, state: state, ready: time.Now().Add(start)})
}

func (s *fakeDeployment) isGone(r *replica) bool {
	return !r.evicted.IsZero() && time.Since(r.evicted) >= s.end
}

func (s *fakeDeployment) readyCount() int {
	return len(xslices.Filter(s.pods, func(r *replica) bool { return r.serves() }))
}

var errUnreachable = errdefs.Errorf(errdefs.ErrUnavailable, "connection refused")

func (s *fakeDeployment) read(context.Context, []*homelabv1.Workload, []string) (*workload.Cluster, error) {
	if time.Since(s.began) < s.unreachableFor {
		return nil, errUnreachable
	}

	c := &workload.Cluster{Now: time.Now(), Nodes: []workload.Node{wt.Node("a", wt.Cordoned, s.a), wt.Node("b", s.b)}}
	for _, r := range s.pods {
		switch {
		case s.isGone(r):
		case !r.evicted.IsZero():
			c.Pods = append(c.Pods, wt.Pod(r.name, r.node, append(r.patches, wt.Terminating(r.evicted.Add(s.grace)))...))
		case r.serves(), !r.isolated.IsZero():
			c.Pods = append(c.Pods, wt.Pod(r.name, r.node, append(r.patches, wt.Probed)...))
			if time.Since(r.isolated) < s.sliceLag {
				c.Slices = append(c.Slices, wt.Object[workload.EndpointSlice]("endpoints: [{targetRef: {namespace: home, name: "+r.name+", uid: "+r.name+"}}]"))
			}
		default:
			c.Pods = append(c.Pods, wt.Pod(r.name, r.node, wt.Starting, r.state))
		}
	}

	if s.hasPinnedPod && s.pinnedPodEvicted.IsZero() {
		c.Pods = append(c.Pods, wt.Pod("photos-1", "a", "spec: {nodeSelector: {kubernetes.io/hostname: a}}"))
	}
	if s.taints > 0 {
		c.Nodes[0] = wt.Node("a", wt.Cordoned, "spec: {taints: [{key: homelab/rolling}]}")
	}
	if time.Since(s.began) < s.staleTaint {
		c.Nodes[1] = wt.Node("b", "spec: {taints: [{key: node.kubernetes.io/unschedulable, effect: NoSchedule}]}")
	}
	if s.surges {
		wt.Expose(c, "shop", s.here+s.there)
	}
	if s.minAvailable > 0 {
		c.Budgets = []workload.Budget{wt.Budget("shop", s.minAvailable, s.readyCount()+s.uncounted, s.here+s.there)}
	}
	return c, nil
}

func (s *fakeDeployment) change(_ context.Context, changes ...workload.Change) (err error) {
	for _, c := range changes {
		err = errors.Join(err, s.apply(c))
	}
	return err
}

func (s *fakeDeployment) apply(c workload.Change) error {
	switch {
	case time.Since(s.began) < s.unreachableFor:
		return errUnreachable
	case s.webhook:
		return errors.New("admission webhook denied the request")
	case c.Verb == workload.Taint:
		s.taints++
		return nil
	case c.Verb == workload.Refresh:
		s.uncounted = 0
		return nil
	case c.Name == "home/photos-1":
		s.pinnedPodEvicted = time.Now()
		return nil
	}

	r := s.pods[slices.IndexFunc(s.pods, func(r *replica) bool { return "home/"+r.name == c.Name })]
	if _, patch, patches := strings.Cut(c.Script, " -p "); patches {
		r.patches = append(r.patches, strings.Trim(patch, "'\n"))
	}
	switch c.Verb {
	case workload.Release:
		s.replace()
	case workload.Restore:
		r.patches = nil
		s.pods = s.pods[:len(s.pods)-1]
	case workload.Isolate:
		r.isolated = time.Now()
		s.uncounted++
	case workload.Reconnect:
		r.isolated = time.Time{}
	default:
		s.evict(r)
	}
	s.lowest = min(s.lowest, s.readyCount())
	return nil
}

func (s *fakeDeployment) evict(r *replica) {
	if kept := s.minAvailable > 0 && r.serves() && s.readyCount() <= s.minAvailable; kept || !r.evicted.IsZero() {
		return
	}
	r.evicted = time.Now()
	s.lowest = min(s.lowest, s.readyCount())
	if r.isolated.IsZero() || time.Since(r.isolated) < s.sliceLag+workload.RoutingTime {
		s.lostRequests = true
	}
	if r.patches == nil {
		s.replace()
	}
}

func (s *fakeDeployment) replace() {
	switch {
	case s.toleratesCordon:
		s.add("a", "", s.start)
	case s.replacementState == wt.Unschedulable:
		s.add("", s.replacementState, 0)
	default:
		s.add("b", s.replacementState, s.start)
	}
}

// drain drains Node a with the default timeouts, and returns the text of its messages.
func (s *fakeDeployment) drain(ctx context.Context, change func(*agentv1.RunRequest)) (said string, err error) {
	s.began = time.Now()
	for range s.here {
		s.add("a", "", 0)
	}
	for range s.there {
		s.add("b", "", s.lateStart)
	}
	s.lowest = s.readyCount()

	req := &agentv1.RunRequest{
		Step: &homelabv1.Step{Guest: "a", Through: "b", Restarts: true}, Member: &homelabv1.MemberRef{Node: "a"}, Outage: &homelabv1.Outage{Nodes: []string{"a"}, Surges: true},
		Workloads: []*homelabv1.Workload{wt.Moved("shop", s.readyCount(), "a")}, WorkloadTimeout: durationpb.New(2 * time.Minute), ExtraTime: durationpb.New(workload.ExtraTime),
	}
	if change != nil {
		change(req)
	}
	ev := newEviction(s, req, func(e *homelabv1.Event) {
		if e.GetKind() == homelabv1.EventKind_EVENT_KIND_NOTE {
			said += e.GetText()
		}
	})

	staying, why, err := ev.run(ctx)
	if err != nil {
		return err.Error(), err
	}
	if len(staying.Pods()) > 0 {
		said += why
	}
	return said, nil
}

func TestDrainWaitsOnlyForWhatIsUnderWay(t *testing.T) {
	const s, minute = time.Second, time.Minute
	noExtraTime := func(req *agentv1.RunRequest) {
		req.Workloads = nil
		req.ExtraTime = nil
	}
	withB := func(req *agentv1.RunRequest) { req.Outage.Nodes = []string{"a", "b"} }
	itself := func(req *agentv1.RunRequest) { req.Step.Through = "a" }

	for name, tc := range map[string]struct {
		fakeDeployment
		request func(*agentv1.RunRequest)
		takes   time.Duration
		keeps   int // Ready pods, at least
		says    string
		fails   error
	}{
		"a replica stays on another Node":         {fakeDeployment: fakeDeployment{here: 1, there: 1, start: minute}, keeps: 1},
		"one replica surges":                      {fakeDeployment: fakeDeployment{here: 1, surges: true, start: 5 * minute}, takes: 5*minute + 5*s, keeps: 1},
		"the other Node is only just back":        {fakeDeployment: fakeDeployment{here: 1, surges: true, staleTaint: 15 * s}, takes: 20 * s, keeps: 1},
		"a surge opens a budget":                  {fakeDeployment: fakeDeployment{here: 1, surges: true, minAvailable: 1, start: minute}, takes: 65 * s, keeps: 1},
		"a surge crashes":                         {fakeDeployment: fakeDeployment{here: 1, surges: true, replacementState: wt.Crashing}, takes: 2 * minute, keeps: 1, says: "CrashLoopBackOff", fails: errdefs.ErrRefused},
		"a surge has no room":                     {fakeDeployment: fakeDeployment{here: 1, surges: true, replacementState: wt.Unschedulable}, says: "Insufficient memory"},
		"a surge without room keeps a budget":     {fakeDeployment: fakeDeployment{here: 1, surges: true, minAvailable: 1, replacementState: wt.Unschedulable}, takes: minute, keeps: 1, says: "Budget home/shop"},
		"a webhook denies a surge":                {fakeDeployment: fakeDeployment{here: 1, surges: true, webhook: true}, takes: 150 * s, keeps: 1, says: "without waiting for replacements"},
		"two replicas leave one by one":           {fakeDeployment: fakeDeployment{here: 2, start: 5 * minute}, takes: 5 * minute, keeps: 1},
		"three replicas keep their majority":      {fakeDeployment: fakeDeployment{here: 2, there: 1, start: minute}, takes: minute, keeps: 2},
		"twenty replicas take two rounds":         {fakeDeployment: fakeDeployment{here: 20, start: minute}, takes: 2 * minute, keeps: 11},
		"a successor crashes":                     {fakeDeployment: fakeDeployment{here: 2, replacementState: wt.Crashing}, takes: 2 * minute, keeps: 1, says: "CrashLoopBackOff", fails: errdefs.ErrRefused},
		"a successor never gets Ready":            {fakeDeployment: fakeDeployment{here: 2, start: time.Hour}, takes: 12 * minute, keeps: 1, says: "hlctl resume home/shop", fails: errdefs.ErrRefused},
		"a successor has no room":                 {fakeDeployment: fakeDeployment{here: 2, replacementState: wt.Unschedulable}, says: "Insufficient memory"},
		"a Node of the same host is not cordoned": {fakeDeployment: fakeDeployment{here: 1, there: 1}, request: withB, takes: 2 * minute, keeps: 2, says: "is still schedulable", fails: errdefs.ErrRefused},
		"no other Node is open":                   {fakeDeployment: fakeDeployment{here: 2, b: wt.Cordoned, replacementState: wt.Unschedulable}},
		"successors tolerate the cordon":          {fakeDeployment: fakeDeployment{here: 2, toleratesCordon: true, start: minute, end: s, grace: 30 * s}},
		"a budget opens":                          {fakeDeployment: fakeDeployment{here: 1, there: 1, minAvailable: 1, lateStart: 4 * minute}, takes: 4 * minute, keeps: 1},
		"a budget could open, and does not":       {fakeDeployment: fakeDeployment{here: 1, there: 1, minAvailable: 1, lateStart: time.Hour}, takes: 11 * minute, keeps: 1, says: "Budget home/shop"},
		"a budget never opens":                    {fakeDeployment: fakeDeployment{here: 2, minAvailable: 2}, takes: minute, keeps: 2, says: "prevents the eviction of home/shop-0 and home/shop-1"},
		"a budget needs the drained Node":         {fakeDeployment: fakeDeployment{here: 2, minAvailable: 1, b: wt.Cordoned, replacementState: wt.Unschedulable}, takes: minute, keeps: 1, says: "Budget home/shop"},
		"a pod needs 90 s to end":                 {fakeDeployment: fakeDeployment{here: 1, end: 90 * s, grace: 2 * minute}, takes: 90 * s},
		"a pod outlasts its grace period":         {fakeDeployment: fakeDeployment{here: 1, end: time.Hour, grace: 10 * s}, takes: minute, says: "still terminating: home/shop-0"},
		"a dead kubelet ends no pod":              {fakeDeployment: fakeDeployment{here: 1, end: time.Hour, grace: time.Hour, a: wt.NotReady}, takes: minute, says: "still terminating"},
		"a request without extra time": {fakeDeployment: fakeDeployment{here: 1, end: 90 * s, grace: 2 * minute}, request: noExtraTime, takes: minute,
			says: "still terminating"},
		"a webhook denies it": {fakeDeployment: fakeDeployment{here: 1, webhook: true}, takes: minute, keeps: 1,
			says: "not evicted: home/shop-0 (admission webhook denied"},
		"the API is silent for 20 s": {fakeDeployment: fakeDeployment{here: 1, unreachableFor: 20 * s}, request: noExtraTime, takes: 20 * s},
		"the API stays silent": {fakeDeployment: fakeDeployment{here: 1, unreachableFor: time.Hour}, request: noExtraTime, takes: minute,
			keeps: 1, says: "refused", fails: errdefs.ErrUnavailable},
		"the only server awaits the successor": {fakeDeployment: fakeDeployment{here: 1, start: minute}, request: itself, takes: minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				said, err := tc.drain(t.Context(), tc.request)
				if !errors.Is(err, tc.fails) {
					t.Errorf("drain: got %v, want %v", err, tc.fails)
				}
				if !strings.Contains(said, tc.says) || (said == "") != (tc.says == "") {
					t.Errorf("it says %q, want %q", said, tc.says)
				}
				took := time.Since(tc.began)
				if took < tc.takes || took > tc.takes+5*s {
					t.Errorf("it took %v, want %v or up to 5s more", took, tc.takes)
				}
				if tc.lowest != tc.keeps {
					t.Errorf("fewest Ready pods = %v, want %v", tc.lowest, tc.keeps)
				}
			})
		})
	}
}

func TestDrainLosesNoRequestOfAStatelessApplication(t *testing.T) {
	for name, s := range map[string]fakeDeployment{
		"one replica":                   {here: 1},
		"two replicas apart":            {here: 1, there: 1},
		"two replicas together":         {here: 2},
		"seven replicas":                {here: 7},
		"a budget that needs them all":  {here: 2, minAvailable: 2},
		"no room for a second replica":  {here: 1, there: 1, replacementState: wt.Unschedulable},
		"a budget that opens later":     {here: 1, there: 1, minAvailable: 2, lateStart: 20 * time.Second},
		"an EndpointSlice that is late": {here: 1, sliceLag: time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			s.surges = true
			s.start = 10 * time.Second
			if said, _ := s.drain(t.Context(), nil); said != "" || s.lostRequests || s.lowest == 0 {
				t.Errorf("%s: the drain says %q, loses requests: %t, and leaves %d pods; want a clean move", name, said, s.lostRequests, s.lowest)
			}
			if s.taints != 1 {
				t.Errorf("%s: the Node was tainted %d times, want once", name, s.taints)
			}
		})
	}
}

func TestDrainKeepsAPodThatCannotMoveUntilTheEnd(t *testing.T) {
	for name, tc := range map[string]struct {
		request func(*agentv1.RunRequest)
		evicted bool
	}{
		"the budget is overridden": {evicted: true},
		"the restart is deferred":  {request: func(req *agentv1.RunRequest) { req.Outage.KeepsBudgets = true }},
		"a recreation is refused": {request: func(req *agentv1.RunRequest) {
			req.Step = &homelabv1.Step{Action: homelabv1.Action_ACTION_DRAIN, Guest: "a"}
		}},
		"only k3s restarts": {request: func(req *agentv1.RunRequest) { req.Outage.KeepsContainers = true }},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &fakeDeployment{here: 1, minAvailable: 1, hasPinnedPod: true}
			if _, err := s.drain(t.Context(), tc.request); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if evicted := !s.pinnedPodEvicted.IsZero(); evicted != tc.evicted {
				t.Errorf("%s: evicted = %t, want %t", name, evicted, tc.evicted)
			}
			if down := time.Since(s.pinnedPodEvicted); tc.evicted && down > time.Second {
				t.Errorf("%s: the drain went on for %v after the eviction, want at most a second", name, down)
			}
		})
	}
}

func TestAbandonedMoveReturnsThePodToItsServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeDeployment{here: 1, surges: true, sliceLag: time.Hour}
		if _, err := s.drain(t.Context(), nil); !errors.Is(err, errdefs.ErrRefused) {
			t.Fatalf("drain: got %v, want a refusal", err)
		}

		err := newEviction(s, &agentv1.RunRequest{}, func(*homelabv1.Event) {}).finishMoves(t.Context())
		if err != nil || !s.pods[0].serves() {
			t.Errorf("finishMoves: %v, and the old pod is %+v; want it in its Service", err, s.pods[0])
		}
	})
}

// failingAfterChange is an API that stops responding after its first change.
type failingAfterChange struct {
	*fakeDeployment
	changed     bool
	failedReads int
}

func (api *failingAfterChange) change(ctx context.Context, changes ...workload.Change) error {
	api.changed = api.changed || len(changes) > 0
	return api.fakeDeployment.change(ctx, changes...)
}

func (api *failingAfterChange) read(ctx context.Context, moved []*homelabv1.Workload, away []string) (*workload.Cluster, error) {
	if api.changed {
		api.failedReads++
		return nil, errUnreachable
	}
	return api.fakeDeployment.read(ctx, moved, away)
}

func TestDrainBacksOffWhileTheAPIDoesNotRespond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := &failingAfterChange{fakeDeployment: &fakeDeployment{}}
		api.add("a", "", 0)
		req := &agentv1.RunRequest{Step: &homelabv1.Step{Guest: "a", Through: "b"}, Member: &homelabv1.MemberRef{Node: "a"}}

		began := time.Now()
		_, _, err := newEviction(api, req, func(*homelabv1.Event) {}).run(t.Context())
		if seconds := int(time.Since(began).Seconds()); !errors.Is(err, errUnreachable) || api.failedReads > seconds {
			t.Errorf("the drain ends with %v after %d reads in %d s; want the API's error, and at most one read a second", err, api.failedReads, seconds)
		}
	})
}
