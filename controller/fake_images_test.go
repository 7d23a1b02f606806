package controller

import (
	"context"
	"fmt"
	"slices"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// k3sFileDigest is the SHA-256 of every file of a k3s release.
const k3sFileDigest = "3333333333333333333333333333333333333333333333333333333333333333"

// executeImageStep executes a step on an image or a template. The fleet's mutex is held.
func (a *fakeAgent) executeImageStep(req *agentv1.RunRequest, result *agentv1.StepResult, change func(string, ...string)) ([]*homelabv1.Event, error) {
	f := a.f
	s := req.GetStep()
	switch s.GetAction() {
	case homelabv1.Action_ACTION_FETCH:
		if req.GetK3S() != nil {
			result.Learned.Image = &homelabv1.ImageCopy{Name: req.GetImage().GetName(), Sha256: k3sFileDigest, Bytes: 1 << 20}
			return nil, nil
		}
		return a.fetchImage(req, result, change)
	case homelabv1.Action_ACTION_TEMPLATE:
		id := req.GetTemplate()
		if vm := a.vms[id.GetVmid()]; vm != nil && vm.id.GetUuid() != id.GetUuid() {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is another one", id.GetVmid())
		}
		change("qm", "create", fmt.Sprint(id.GetVmid()))
		a.vms[id.GetVmid()] = &fakeVM{id: id, name: "hl-template-" + req.GetImage().GetName(), power: homelabv1.Power_POWER_STOPPED, template: true, hw: &homelabv1.Hardware{}, disks: map[string]string{"scsi0": "the image"}}
	case homelabv1.Action_ACTION_PRUNE:
		if id := req.GetTemplate(); id != nil {
			if vm := a.vms[id.GetVmid()]; vm == nil || !vm.template || vm.id.GetMark() != id.GetMark() {
				f.T.Errorf("%s removes VM %d, which is no template of ours", s.GetId(), id.GetVmid())
			}
			change("qm", "destroy", fmt.Sprint(id.GetVmid()))
			delete(a.vms, id.GetVmid())
			return nil, nil
		}
		change("image", "remove")
		a.images = slices.DeleteFunc(a.images, func(c *homelabv1.ImageCopy) bool { return c.GetSha256() == req.GetImage().GetSha256() })
	}
	return nil, nil
}

// ResolveImage reads a list of checksums, which names what the source has now.
func (a *fakeAgent) ResolveImage(context.Context, *agentv1.ResolveImageRequest) (*agentv1.ResolveImageResponse, error) {
	a.f.mu.Lock()
	defer a.f.mu.Unlock()
	return &agentv1.ResolveImageResponse{Sha256: a.f.sourceDigest}, nil
}

// fetchImage gives the host the requested image: a peer's copy, or else the source's current file.
func (a *fakeAgent) fetchImage(req *agentv1.RunRequest, result *agentv1.StepResult, change func(string, ...string)) ([]*homelabv1.Event, error) {
	f := a.f
	want := req.GetImage().GetSha256()
	var cached *homelabv1.ImageCopy
	for _, c := range a.images {
		if want != "" && c.GetSha256() == want {
			cached = c
		}
	}

	source := want
	if f.sourceDigest != "" {
		source = f.sourceDigest
	}
	gives := func(peer *agentv1.ImagePeer) bool {
		return slices.ContainsFunc(f.agents[peer.GetHost()].images, func(c *homelabv1.ImageCopy) bool { return c.GetSha256() == want })
	}

	switch {
	case cached != nil:
	case want != "" && slices.ContainsFunc(req.GetImagePeers(), gives):
		source = want
	case !req.GetWan():
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "no peer gives it")
	case f.sourceError != "":
		f.sourceReads++
		return []*homelabv1.Event{{Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Step: req.GetStep().GetId(), Host: a.Name, ImageFault: f.sourceError}},
			errdefs.Errorf(errdefs.ErrRefused, "%s", f.sourceError)
	default:
		f.sourceReads++
		if want != "" && source != want {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "its SHA-256 is %s and should be %s", source, want)
		}
	}

	if cached == nil {
		change("image", "fetch")
		cached = &homelabv1.ImageCopy{
			Name: req.GetImage().GetName(), Storage: req.GetImagesStorage(), Sha256: source, Bytes: 64 << 20,
			Verification: req.GetImage().GetVerification(), Url: req.GetImage().GetUrl(),
		}
		if cached.GetVerification() == homelabv1.Verification_VERIFICATION_UNSPECIFIED {
			cached.Verification = homelabv1.Verification_VERIFICATION_NO
		}
		a.images = append(a.images, cached)
	}

	result.Learned.ImageSha256 = cached.GetSha256()
	result.Learned.Image = cached
	return nil, nil
}
