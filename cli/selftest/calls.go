package selftest

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/cli/client"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/sys/wait"
)

const (
	// poll is the pause between two probes of a slow operation.
	poll = 500 * time.Millisecond
	// busyTimeout is how long a call waits for somebody else's run.
	busyTimeout = 20 * time.Minute
	// maxPlans is how often a plan may change before its run.
	maxPlans = 5
)

// request is an apply of a version of the temporary Spec, or an operation. Without a Spec, it uses the stored version.
type request struct {
	spec *document
	op   *controllerv1.Operation
}

// outcome is what the runs of a request have done.
type outcome struct {
	plan     *homelabv1.Plan // of the first run
	failures []*homelabv1.Event
	undone   *homelabv1.Event // the last note about work that a run has skipped or refused
	calls    int32            // the mutating ones
	touched  map[string]bool  // the guests that got a mutating call
}

// withTestSpec returns a context whose calls are about the temporary Spec.
func withTestSpec(ctx context.Context) context.Context { return rpc.WithSpec(ctx, spec.SelftestName) }

func (q request) planRequest(sshKeys []string) (m *controllerv1.PlanRequest, err error) {
	m = &controllerv1.PlanRequest{Operation: q.op, SshKeys: sshKeys}
	if q.spec != nil {
		m.SpecName = spec.SelftestName
		m.Spec, err = yaml.Marshal(q.spec)
	}
	return m, err
}

func (t *Test) plan(ctx context.Context, q request) (*controllerv1.PlanResponse, error) {
	m, err := q.planRequest(t.SSHKeys)
	if err != nil {
		return nil, err
	}
	return client.Ask(withTestSpec(ctx), t.Controller.Plan, m)
}

// blockingNotes returns the notes of a plan that say what it does not do.
func blockingNotes(p *homelabv1.Plan) []*homelabv1.Note {
	return slices.DeleteFunc(slices.Concat(p.GetNotes(), p.GetNext().GetPreview().GetNotes()), func(n *homelabv1.Note) bool {
		return n.GetKind() != homelabv1.NoteKind_NOTE_KIND_REFUSED && n.GetKind() != homelabv1.NoteKind_NOTE_KIND_SKIPPED
	})
}

// guestMessage returns the first line of a message, with the name of its guest.
func guestMessage(guest string, m remediation.Message) string {
	line := headline(remediation.TextIn(m))
	if strings.Contains(line, guest) {
		return line
	}
	return guest + ": " + line
}

// namesToConfirm returns the names whose destruction a plan needs. It refuses a plan with a step for a guest of the user.
func namesToConfirm(p *homelabv1.Plan) ([]string, error) {
	next := p.GetNext().GetPreview()
	names := slices.Concat(p.GetByName(), next.GetByName())
	all := slices.Clone(names)
	for _, s := range slices.Concat(p.GetSteps(), next.GetSteps()) {
		all = append(all, s.GetGuest())
	}
	for _, name := range all {
		if name != "" && name != spec.SelftestName && !strings.HasPrefix(name, guestPrefix) {
			return nil, failedError(remediation.Plan.To("to see the pending changes"), "a plan of the test would change %s, so it was not carried out", name)
		}
	}
	return names, nil
}

// planAndRun plans a request, and runs it. It returns an error if anything is refused or skipped, or fails.
func (t *Test) planAndRun(ctx context.Context, q request) (outcome, error) {
	var out outcome
	err := t.retryWhileBusy(ctx, func() (err error) {
		out, err = t.try(ctx, q)
		return err
	})
	switch left := blockingNotes(out.plan); {
	case err != nil:
		return out, err
	case len(out.failures) > 0:
		return out, eventFailure(out.failures[0])
	case len(left) > 0:
		return out, failedError(seeDoctor, "%s", guestMessage(left[0].GetGuest(), left[0]))
	}
	return out, nil
}

// retryWhileBusy repeats a call while another run holds the fleet's lock.
func (t *Test) retryWhileBusy(ctx context.Context, call func() error) error {
	var err error
	free := wait.Until(ctx, poll, busyTimeout, func() bool {
		if err = call(); !errors.Is(err, errdefs.ErrBusy) {
			return true
		}
		t.Progress.ShowStep("waiting for another run")
		return false
	})
	if !free && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

func (t *Test) try(ctx context.Context, q request) (out outcome, err error) {
	m, err := q.planRequest(t.SSHKeys)
	if err != nil {
		return out, err
	}
	planned, err := client.Ask(withTestSpec(ctx), t.Controller.Plan, m)
	if err != nil {
		return out, err
	}

	p := planned.GetPlan()
	for range maxPlans {
		names, err := namesToConfirm(p)
		if err != nil {
			return out, err
		}
		out = outcome{plan: p, touched: map[string]bool{}}
		p, err = t.followRuns(ctx, &out, &controllerv1.ApplyRequest{
			Spec: m.GetSpec(), SpecName: m.GetSpecName(), Operation: q.op, SshKeys: t.SSHKeys,
			Digest: p.GetDigest(), Destroy: names, NewSpec: spec.SelftestName, StopId: rand.Text(),
		})
		if p == nil {
			return out, err
		}
	}
	return out, errors.New("the plan kept changing")
}

// followRuns follows the runs of a request. If the plan has changed, nothing was done, and followRuns returns the new plan.
func (t *Test) followRuns(ctx context.Context, out *outcome, req *controllerv1.ApplyRequest) (changed *homelabv1.Plan, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := t.Controller.Apply(withTestSpec(ctx), req)
	if err != nil {
		return nil, err
	}

	steps := map[string]*homelabv1.Step{}
	var last *homelabv1.Summary
	for {
		resp, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return nil, t.checkRunFinished(last, out)
		case err != nil && ctx.Err() != nil:
			_, stopErr := client.Ask(context.WithoutCancel(ctx), t.Controller.StopGoal, &controllerv1.StopGoalRequest{GoalId: req.GetStopId()})
			return nil, errors.Join(err, stopErr)
		case err != nil:
			return nil, err
		case resp.GetChangedPlan() != nil:
			return resp.GetChangedPlan(), nil
		case resp.GetSummary() != nil:
			last = resp.GetSummary()
			out.calls += last.GetMutatingCalls()
		}

		for _, s := range resp.GetPlan().GetSteps() {
			steps[s.GetId()] = s
		}
		switch e := resp.GetEvent(); e.GetKind() {
		case homelabv1.EventKind_EVENT_KIND_RUN_STARTED:
			t.lastRun = e.GetRun()
		case homelabv1.EventKind_EVENT_KIND_STEP_STARTED:
			t.Progress.ShowStep(action.Describe(steps[e.GetStep()]))
		case homelabv1.EventKind_EVENT_KIND_STEP_FAILED:
			out.failures = append(out.failures, e)
		case homelabv1.EventKind_EVENT_KIND_NOTE:
			if e.GetNote() == "skipped" || e.GetNote() == "refused" {
				out.undone = e
			}
		case homelabv1.EventKind_EVENT_KIND_CALL:
			out.touched[e.GetGuest()] = out.touched[e.GetGuest()] || e.GetCall().GetMutating()
		default:
		}
	}
}

// checkRunFinished returns an error if the last run was not done, and neither the plan nor a step has said why.
func (t *Test) checkRunFinished(last *homelabv1.Summary, out *outcome) error {
	switch {
	case len(out.failures)+len(blockingNotes(out.plan)) > 0:
		return nil
	case last.GetApiSilent():
		return failedError(showRunFix(t.lastRun), "the cluster's API does not answer")
	case last != nil && last.GetFailed()+last.GetSkipped()+last.GetRefused() == 0:
		return nil
	case out.undone != nil:
		return eventFailure(out.undone)
	}
	return failedError(showRunFix(t.lastRun), "the run did not complete all steps")
}

func showRunFix(run int64) remediation.Fix {
	return remediation.Command("runs show").To("to see each step", strconv.FormatInt(run, 10))
}

func eventFailure(e *homelabv1.Event) error {
	return failedError(showRunFix(e.GetRun()), "%s", guestMessage(e.GetGuest(), e))
}

// status returns the present status of the temporary Spec.
func (t *Test) status(ctx context.Context) (*controllerv1.StatusResponse, error) {
	return client.Ask(withTestSpec(ctx), t.Controller.Status, &controllerv1.StatusRequest{Fresh: true, Looks: true})
}

// execAsRoot runs a command in a guest as hlctl exec does, and returns its output.
func (t *Test) execAsRoot(ctx context.Context, guest string, stdin []byte, argv ...string) ([]byte, error) {
	return t.Controller.ReadOutput(withTestSpec(ctx), guest, stdin, argv...)
}

// kubectl runs kubectl on a server. sudo's PATH often lacks the folder of k3s.
func (t *Test) kubectl(ctx context.Context, server string, stdin []byte, args ...string) ([]byte, error) {
	return t.execAsRoot(ctx, server, stdin, append([]string{"sh", "-c", `PATH=$PATH:/usr/local/bin:/opt/bin; k3s kubectl "$@"`, "sh"}, args...)...)
}
