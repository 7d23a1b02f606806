package k3s

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

// shop is a Deployment with two Ready pods on the Nodes a and b. They need 10 s to start, and 5 s to end.
type shop struct {
	workloads
	cluster
	t   *testing.T
	app *deployment
}

func mustDecode[T any](t *testing.T, text string) T {
	t.Helper()
	v, err := decode[T]([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func newShop(t *testing.T) *shop {
	s := &shop{t: t, now: time.Unix(1e9, 0)}
	for _, name := range []string{"a", "b"} {
		n := node{Meta: meta{Name: name, UID: name, Labels: map[string]string{"name": name, "os": "linux"}}}
		n.Status.Conditions = []condition{{Type: "Ready", Status: "True"}}
		s.nodes = append(s.nodes, n)
	}
	s.app = mustDecode[*deployment](t, `{"metadata":{"name":"shop"},"spec":{"replicas":2,"template":{"spec":{
		"nodeSelector":{"os":"linux"},"tolerations":[{"key":"mild"}],"volumes":[{"persistentVolumeClaim":{"claimName":"data"}}],
		"containers":[{"readinessProbe":{"initialDelaySeconds":10},"lifecycle":{"preStop":{"sleep":{"seconds":5}}}}]}}}}`)
	s.addDeployment(s.app, s.now)
	s.wantAfterSeconds(0, "a:Running b:Running")
	s.wantAfterSeconds(10, "a:Ready b:Ready")
	return s
}

// wantAfterSeconds lets seconds pass, and expects the Node and the state of each pod.
func (s *shop) wantAfterSeconds(elapsed int, want string) {
	s.t.Helper()
	s.now = s.now.Add(seconds(elapsed))
	s.reconcile(s.cluster)
	var states []string
	for _, p := range s.Pods {
		state := podCells(p)[2]
		if p.isReady() && !p.isTerminating() {
			state = "Ready"
		}
		states = append(states, p.Spec.Node+":"+state)
	}
	if got := strings.Join(states, " "); got != want {
		s.t.Fatalf("pods are %q, want %q", got, want)
	}
}

// wantEvictionStatus expects that HTTP status for the eviction of a pod.
func (s *shop) wantEvictionStatus(index, want int) {
	s.t.Helper()
	s.reconcile(s.cluster)
	err := s.evict(eviction{Meta: s.Pods[index].Meta}, s.now)
	if err == nil && want == http.StatusCreated {
		return
	}
	if !hasCode(err, want) {
		s.t.Fatalf("got %v, want %d", err, want)
	}
}

func (s *shop) wantLowestReady(want string) {
	s.t.Helper()
	if got := s.app.Meta.Annotations[annoLowestReady]; got != want {
		s.t.Fatalf("the lowest number of Ready pods is %q, want %q", got, want)
	}
}

func (s *shop) protect(spec string) {
	s.addBudget(mustDecode[*budget](s.t, `{"metadata":{"name":"web"},"spec":{`+spec+`}}`), s.now)
}

func TestBudgetAllowsEvictionWhenTheReplacementPodIsReady(t *testing.T) {
	for _, limit := range []string{`"minAvailable":1`, `"minAvailable":"40%"`, `"maxUnavailable":1`} {
		t.Run(limit, func(t *testing.T) {
			s := newShop(t)
			s.protect(`"selector":{},` + limit)
			s.wantEvictionStatus(0, http.StatusCreated)
			s.wantEvictionStatus(0, http.StatusCreated) // terminating
			s.wantAfterSeconds(4, "a:Terminating b:Ready a:Running")
			s.wantAfterSeconds(1, "b:Ready a:Running")
			s.wantEvictionStatus(1, http.StatusCreated) // not Ready, and the budget is met
			s.wantEvictionStatus(0, http.StatusTooManyRequests)
			s.wantAfterSeconds(10, "b:Ready a:Ready")
			s.wantEvictionStatus(0, http.StatusCreated)
			s.wantLowestReady("1")
		})
	}
}

func TestTwoBudgetsBlockOnlyRunningPods(t *testing.T) {
	s := newShop(t)
	s.protect(`"selector":{},"minAvailable":1`)
	s.protect(`"selector":{},"maxUnavailable":1`)
	s.addPod(&pod{Meta: meta{Name: "pending"}}, s.now)
	s.addPod(&pod{Meta: meta{Name: "job"}, Spec: podSpec{Node: "a"}, Status: podStatus{Phase: "Succeeded"}}, s.now)
	s.wantAfterSeconds(60, "a:Ready b:Ready :Pending a:Succeeded")
	s.wantEvictionStatus(0, http.StatusInternalServerError)
	s.wantEvictionStatus(3, http.StatusCreated)
	s.wantEvictionStatus(2, http.StatusCreated)
	s.wantAfterSeconds(0, "a:Ready b:Ready")
}

func TestBudgetWithoutASelectorBlocksEveryNode(t *testing.T) {
	s := newShop(t)
	s.protect(`"minAvailable":1`)
	s.wantAfterSeconds(0, "a:Ready b:Ready a:Ready b:Ready")
	s.wantEvictionStatus(3, http.StatusTooManyRequests)
	s.Budgets = nil
	s.wantAfterSeconds(0, "a:Ready b:Ready")
}

func TestReplacementPodIsPendingUntilANodeIsSchedulable(t *testing.T) {
	onlyOnA := mustDecode[[]localVolume](t, `[{"spec":{"claimRef":{"name":"data"},
		"nodeAffinity":{"required":{"nodeSelectorTerms":[{"matchExpressions":[{"key":"name","operator":"In","values":["a"]}]}]}}}}]`)
	for reason, closeB := range map[string]func(*shop){
		"untolerated taint": func(s *shop) { s.nodes[1].Spec.Taints = []taint{{Key: "gpu", Effect: "NoSchedule"}} },
		"selector":          func(s *shop) { s.nodes[1].Meta.Labels = nil },
		"volume":            func(s *shop) { s.volumes = onlyOnA },
	} {
		t.Run(reason, func(t *testing.T) {
			s := newShop(t)
			closeB(s)
			s.nodes[0].Spec.Unschedulable = true
			s.nodes[0].Spec.Taints = []taint{{Key: "mild", Effect: "NoSchedule"}}

			s.wantEvictionStatus(0, http.StatusCreated)
			s.wantAfterSeconds(5, "b:Ready :Pending")
			if c := s.Pods[1].Status.Conditions[0]; c.Reason != "Unschedulable" || !strings.Contains(c.Message, reason) {
				t.Errorf("condition = %+v, want Unschedulable because of %q", c, reason)
			}

			s.nodes[0].Spec.Unschedulable = false
			s.wantAfterSeconds(0, "b:Ready a:Running")
		})
	}
}

func TestOnlyNewPodsCrash(t *testing.T) {
	s := newShop(t)
	s.app.annotate(annoCrash, "true")
	s.wantEvictionStatus(0, http.StatusCreated)
	s.wantAfterSeconds(5, "b:Ready a:CrashLoopBackOff")
	s.app.annotate(annoCrash, "")
	s.wantAfterSeconds(60, "b:Ready a:Running")
	s.wantAfterSeconds(10, "b:Ready a:Ready")
}

func TestGracePeriodCutsThePauseShort(t *testing.T) {
	s := newShop(t)
	s.Pods[1].Spec.GraceSeconds = new(2)
	*s.app.Spec.Replicas = 1
	s.wantAfterSeconds(0, "a:Ready b:Terminating")
	s.wantAfterSeconds(2, "a:Ready")
}

func TestPodsFollowTheirNode(t *testing.T) {
	s := newShop(t)
	s.nodes[0].Status.Conditions = nil
	s.leasesStale = true
	s.wantAfterSeconds(0, "a:Ready b:Ready")
	s.wantLowestReady("2")
	s.leasesStale = false
	s.wantAfterSeconds(0, "a:Running b:Ready")
	s.wantEvictionStatus(0, http.StatusCreated)
	s.wantAfterSeconds(60, "a:Terminating b:Ready b:Running")
	s.nodes = s.nodes[1:]
	s.wantAfterSeconds(10, "b:Ready b:Ready")
	s.nodes[0].Status.Info.BootID = "next"
	s.wantAfterSeconds(0, "b:Running b:Running")
	s.wantLowestReady("0")
}
