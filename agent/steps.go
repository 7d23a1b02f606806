package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/homeiac/homelab/agent/image"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/mark"
)

var errRunEnded = errors.New("the run ended while this step was waiting")

// runHandler runs the step's handler. The step keeps running when the call ends, unless it is only
// waiting or gives way. A waiting step is canceled: it would block the guest's next step, and it
// leaves nothing half done.
func (s *Service) runHandler(call, ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	a := req.GetStep().GetAction()
	handler := s.handlers[a]
	switch {
	case action.RequestedVariant(req) == action.RemoveLearner:
		handler = s.cluster.RemoveLearner
	case action.RequestedVariant(req) == action.StageK3s:
		handler = s.cluster.StageRelease
	case a == homelabv1.Action_ACTION_ADOPT && req.GetAuthorizesKey() != "":
		handler = s.guests.AuthorizeOtherHost
	case handler == nil:
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "this host agent does not support the action %s", a)
	}

	if req.GetReinstalls() && !action.Of(a).OnlyWaits { // set on the first step of a recreation
		if err := s.cluster.CheckSources(ctx, req); err != nil {
			return nil, err
		}
	}
	if req.GetHandOverVip() != "" {
		s.cluster.HandOverVIP(ctx, req, e)
	}

	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	if action.GivesWay(req.GetStep()) {
		defer context.AfterFunc(call, func() { giveUp(errRunEnded) })()
	}
	emit := step.Emit(func(ev *homelabv1.Event) {
		e(ev)
		if ev.GetOnlyWaits() {
			context.AfterFunc(call, func() { giveUp(errRunEnded) })
		}
	})
	// A join may also end up only waiting; it emits this event itself at that point.
	if action.Of(a).OnlyWaits {
		emit.ReportOnlyWaiting()
	}

	result, err := s.wrapStep(handler)(emit.NewContext(ctx, action.Of(a).Phase), req, emit)
	if err != nil && errors.Is(context.Cause(ctx), errRunEnded) {
		err = errdefs.Errorf(errdefs.ErrUnavailable, "aborted: %w", errRunEnded)
	}
	return result, err
}

// stepKey returns the key that a step locks while it runs: its guest, or the step's id for work on
// an image. A step that runs through a server locks its target guest, not the server, so several
// such steps can use one server. Snapshots without a guest share one key.
func stepKey(req *agentv1.RunRequest) string {
	switch {
	case isImageWork(req):
		return "image " + req.GetStep().GetId()
	case action.RequestedVariant(req) == action.RemoveLearner:
		// This step changes the cluster through a server; its guest is on another host.
		return "etcd through " + req.GetWant().GetIdentity().GetGuest()
	case req.GetStep().GetAction() == homelabv1.Action_ACTION_PRUNE_ARCHIVES:
		// A stalled storage must not block the other steps on the host.
		return "archives"
	case action.Of(req.GetStep().GetAction()).Subject == action.Host:
		return "host"
	case req.GetStep().GetGuest() == "":
		return "snapshot"
	}
	return "guest " + req.GetStep().GetGuest()
}

// isImageWork reports whether a step works on an image or a template instead of a guest.
func isImageWork(req *agentv1.RunRequest) bool {
	return action.Of(req.GetStep().GetAction()).Subject == action.Image
}

// checkRun rejects a request that is invalid, or is meant for another host or fleet.
func (s *Service) checkRun(req *agentv1.RunRequest) error {
	step := req.GetStep()
	info := action.Of(step.GetAction())
	id := req.GetWant().GetIdentity()
	if err := checkFields(req); err != nil {
		return err
	}

	if err := checkTargets(step.GetFiles()); err != nil && step.GetAction() != homelabv1.Action_ACTION_REPLACE_PODS {
		return err
	}

	switch {
	case step.GetId() == "" || step.GetAction() == homelabv1.Action_ACTION_UNSPECIFIED:
		return errdefs.Errorf(errdefs.ErrInvalid, "the request names no step")
	case step.GetHost() != s.name:
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s is for host %q, this is %s", step.GetId(), step.GetHost(), s.name)
	case req.GetFence().GetFleet() != s.fleet:
		return errdefs.Errorf(errdefs.ErrRefused, "step %s is for fleet %q, but this host belongs to %s", step.GetId(), req.GetFence().GetFleet(), s.fleet)
	case isImageWork(req):
		return s.checkImageWork(req)
	case info.Subject == action.Host:
		return nil
	case info.ThroughServer():
		return s.checkStepThroughServer(req)
	case info.Subject == action.OldDisk, action.VariantOf(step).Renames() && req.GetHolder() != nil:
		return s.checkPlaceholder(req)
	}

	if err := s.checkIdentity(step, id); err != nil {
		return err
	}
	if action.RequestedVariant(req) != action.RemoveLearner && id.GetGuest() != step.GetGuest() {
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s is for guest %s, the identity is %s's", step.GetId(), step.GetGuest(), id.GetGuest())
	}

	keepsDisk := info.Check == action.MayDestroy && action.VariantOf(step).OnRetainedDisk()
	if info.NeedsPlaceholder || keepsDisk {
		return s.checkPlaceholder(req)
	}
	return nil
}

// checkImageWork validates a step on an image or a template.
func (s *Service) checkImageWork(req *agentv1.RunRequest) error {
	step := req.GetStep()
	template := req.GetTemplate()
	switch {
	case action.RequestedVariant(req) == action.StageK3s:
		return s.checkIdentity(step, req.GetWant().GetIdentity())
	case image.IsK3s(req.GetImage()):
		if _, err := k3s.ParseVersion(req.GetK3S().GetVersion()); err != nil || template != nil {
			return errdefs.Errorf(errdefs.ErrInvalid, "step %s names no release of k3s", step.GetId())
		}
		return nil
	case template == nil && (req.GetImage().GetName() == "" || req.GetImagesStorage() == ""):
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s names no image or storage", step.GetId())
	case template == nil:
		return nil
	}

	if err := s.checkIdentity(step, template); err != nil {
		return err
	}
	if _, ok := mark.TemplateOf(template.GetGuest()); !ok {
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s: VM %d belongs to %s and is not a template", step.GetId(), template.GetVmid(), template.GetGuest())
	}
	return nil
}

func (s *Service) checkIdentity(step *homelabv1.Step, id *homelabv1.Identity) error {
	switch {
	case id.GetFleet() != s.fleet:
		return errdefs.Errorf(errdefs.ErrRefused, "guest %s belongs to fleet %q, but this host belongs to %s", id.GetGuest(), id.GetFleet(), s.fleet)
	case id.GetVmid() < 100 || id.GetUuid() == "" || id.GetMark() == "" || id.GetGuest() == "":
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s: the identity of its guest is incomplete", step.GetId())
	}
	return nil
}

// checkStepThroughServer validates a step that runs through a server. The target guest may have no VM, or
// none that we ever knew, so its identity is checked only if the request has one.
func (s *Service) checkStepThroughServer(req *agentv1.RunRequest) error {
	step := req.GetStep()
	server := req.GetThrough().GetIdentity()
	id := req.GetWant().GetIdentity()
	if err := s.checkIdentity(step, server); err != nil {
		return err
	}

	switch {
	case step.GetThrough() != "" && step.GetThrough() != server.GetGuest():
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s goes through %s, the identity is %s's", step.GetId(), step.GetThrough(), server.GetGuest())
	case id != nil && id.GetFleet() != s.fleet:
		return errdefs.Errorf(errdefs.ErrRefused, "guest %s belongs to fleet %q, but this host belongs to %s", id.GetGuest(), id.GetFleet(), s.fleet)
	case id != nil && step.GetGuest() != "" && id.GetGuest() != step.GetGuest():
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s is for guest %s, the identity is %s's", step.GetId(), step.GetGuest(), id.GetGuest())
	case action.Of(step.GetAction()).Subject == action.Etcd:
		return nil
	case req.GetMember().GetNode() == "":
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s names no node", step.GetId())
	case action.Of(step.GetAction()).Disruptive && (step.GetGuest() == server.GetGuest() || req.GetMember().GetNode() == req.GetThrough().GetNodeName()):
		return errdefs.Errorf(errdefs.ErrRefused, "step %s: guest %s cannot remove itself from the cluster", step.GetId(), step.GetGuest())
	}
	return nil
}

// placeholderName returns the name that replaces the guest's name in the mark of its placeholder VM.
func placeholderName(guest string) string { return "holder@" + guest }

func (s *Service) checkPlaceholder(req *agentv1.RunRequest) error {
	step := req.GetStep()
	h := req.GetHolder()
	if err := s.checkIdentity(step, h); err != nil {
		return err
	}

	retained, keeps := mark.ParseRetainedDisk(h.GetGuest())
	aboutOldDisk := action.Of(step.GetAction()).Subject == action.OldDisk && !req.GetNamed()
	ofDisk := step.GetKept() != nil || aboutOldDisk
	switch {
	case step.GetAction() == homelabv1.Action_ACTION_FREE && req.GetNamed() && h.GetGuest() == mark.RetiredName(step.GetGuest()):
	case ofDisk && (!keeps || retained.Guest != step.GetGuest()), !ofDisk && h.GetGuest() != placeholderName(step.GetGuest()):
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s: VM %d belongs to %s and is not a placeholder VM of guest %s", step.GetId(), h.GetVmid(), h.GetGuest(), step.GetGuest())
	case h.GetVmid() == req.GetWant().GetIdentity().GetVmid() || h.GetUuid() == req.GetWant().GetIdentity().GetUuid():
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s: the placeholder VM is the guest's own VM", step.GetId())
	}

	for _, d := range req.GetDataDisks() {
		isSystemDisk := d.GetSlot() == req.GetWant().GetHardware().GetSystemDisk().GetSlot()
		if d.GetSlot() == "" || (isSystemDisk && !ofDisk) {
			return errdefs.Errorf(errdefs.ErrInvalid, "step %s: %q is not the slot of a data disk", step.GetId(), d.GetSlot())
		}
	}
	return nil
}

// whyPaused returns why changes on this host are paused, or "" if they are not.
func (s *Service) whyPaused() string {
	data, err := os.ReadFile(s.pauseFile)
	switch {
	case os.IsNotExist(err) || s.pauseFile == "":
		return ""
	case err != nil:
		return fmt.Sprintf("%s: %v", s.pauseFile, err)
	}
	if why := strings.TrimSpace(string(data)); why != "" {
		return why
	}
	return s.pauseFile + " exists"
}
