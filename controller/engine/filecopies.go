package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
)

// A copy from a backup can take hours, and changes nothing that runs. So it is made before its run takes the lock, and repairs do not
// wait for it. The run then reports the copy's result as that of a step.

// endCopyTimeout limits the wait for a host agent's clean-up, which continues afterwards.
const endCopyTimeout = 3 * time.Minute

// CopyFiles makes the copies of a restore of files, if its plan is the confirmed one, and stores their results in the stage. The caller
// must call end after the run. The host agents then delete the copies that were not used.
func (e *Engine) CopyFiles(ctx context.Context, stage *request.Stage, report func(*homelabv1.Event)) (end func(), err error) {
	c := &fileCopier{fleet: e.fleet, spec: stage.Spec, report: report}
	p, w, err := e.planner.Plan(ctx, stage.Request)
	if err != nil {
		return c.end, err
	}

	// A guest may respond again before the run plans. The run must then not begin without its copies.
	isConfirmed := stage.Digest == p.GetDigest() || (stage.Digest == "" && stage.Yes)
	stage.Copies = &request.FileCopies{Plan: p, ByStep: map[string]*request.FileCopy{}, Failed: !isConfirmed || len(p.GetSteps()) == 0}
	if !isConfirmed {
		return c.end, nil
	}

	stage.Digest = p.GetDigest()
	files := stage.Options.Op.Files
	for _, s := range p.GetSteps() {
		if s.GetAction() != homelabv1.Action_ACTION_COPY_FILES || stage.Copies.Failed {
			continue
		}

		began := e.fleet.Now()
		result := &request.FileCopy{}
		result.Err = c.copy(ctx, s, w.Guests[s.GetGuest()], result)
		result.Took = e.fleet.Now().Sub(began)
		stage.Copies.ByStep[s.GetId()] = result
		stage.Copies.Failed = result.Err != nil
		files.Copied = append(files.Copied, s.GetFiles().GetArchive())
	}

	if ctx.Err() != nil {
		return c.end, errdefs.Errorf(errdefs.ErrRefused, "no file was changed: %w", stopReason(ctx))
	}
	return c.end, nil
}

// fileCopier has the copies of one restore.
type fileCopier struct {
	fleet  *fleet.Fleet
	spec   *spec.Spec
	report func(*homelabv1.Event)
	ends   []func()
	tests  bool // the files are only tested in their backup
}

func (c *fileCopier) end() {
	for _, end := range c.ends {
		end()
	}
}

// copy returns when the host agent has made the copy of a step. The call stays open, because the agent keeps the copy that long.
func (c *fileCopier) copy(ctx context.Context, s *homelabv1.Step, rec records.Guest, result *request.FileCopy) error {
	want, err := c.fleet.Signer.GuestWant(c.spec, rec)
	if err != nil {
		return err
	}
	client, err := c.fleet.Agents.Client(s.GetHost(), c.fleet.AddressOf(s.GetHost()))
	if err != nil {
		return err
	}

	id := uuid.NewString()
	call, hangUp := context.WithTimeout(context.WithoutCancel(ctx), action.Of(s.GetAction()).Timeout)
	c.ends = append(c.ends, func() {
		hangUp()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endCopyTimeout)
		defer cancel()
		_, _ = client.EndCopy(ctx, &agentv1.EndCopyRequest{Id: id}) // the status reports what is left
	})
	defer context.AfterFunc(ctx, hangUp)()

	report := func(e *homelabv1.Event) {
		e.Time = timestamppb.New(c.fleet.Now())
		e.Step = s.GetId()
		e.Guest = s.GetGuest()
		e.Host = s.GetHost()
		if e.GetKind() == homelabv1.EventKind_EVENT_KIND_CALL && !c.tests { // the run reports it, and a test has no run
			result.Calls = append(result.Calls, e)
		} else {
			c.report(e)
		}
	}
	started := &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_STARTED, Phase: "testing"}
	if !c.tests {
		started.Phase = action.Of(s.GetAction()).Phase
		started.Text = action.Describe(s) + reasonOf(s)
	}
	report(started)

	stream, err := client.CopyFiles(call, &agentv1.CopyFilesRequest{Want: want, Files: s.GetFiles(), Id: id, Tests: c.tests})
	for err == nil {
		var resp *agentv1.CopyFilesResponse
		switch resp, err = stream.Recv(); {
		case resp.GetEvent() != nil:
			report(resp.GetEvent())
		case err == nil:
			result.Contents = resp.GetContents()
			return nil
		}
	}
	if errors.Is(err, errdefs.ErrDamaged) {
		c.fleet.RecordDamage(context.WithoutCancel(ctx), s.GetFiles().GetArchive())
	}
	if errors.Is(err, errdefs.ErrRefused) || errors.Is(err, errdefs.ErrDamaged) {
		return err
	}
	return fmt.Errorf("%w\nno file was changed, and the host agent removes what is left", err)
}

// reportCopy reports the result of a copy as that of its step.
func (r *run) reportCopy(s *homelabv1.Step) stepOutcome {
	var result *request.FileCopy
	if r.req.Copies != nil {
		result = r.req.Copies.ByStep[s.GetId()]
	}
	if result == nil {
		result = &request.FileCopy{Err: errdefs.Errorf(errdefs.ErrRefused, "the files were not copied")}
	}

	for _, call := range result.Calls {
		r.forwardEvent(call)
	}
	v := stepOutcome{err: result.Err}
	if v.err != nil {
		r.handleStepFailure(s, v, result.Took)
	} else {
		r.handleStepSuccess(s, nil, result.Took)
	}
	return v
}
