package vm

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/homeiac/homelab/agent/image"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/sys/stall"
)

// AddTo adds the images and the releases of k3s to an observation. A storage whose images cannot be listed in time
// becomes inactive, because they would seem to be missing.
func (s *Images) AddTo(o *homelabv1.Observation) {
	// List partial downloads first. A download that completes meanwhile is then listed twice instead of not at all.
	for _, st := range o.GetStorages() {
		if st.GetPath() == "" || !fact.IsYes(st.GetActive()) {
			continue
		}
		folder := []image.Folder{s.folderOn(st)}
		parts := s.listParts(folder[0].Local, folder)
		images, err := stall.Call(s.Host.Path(st.GetPath()), stall.ShortTimeout, func() ([]*homelabv1.ImageCopy, error) { return image.List(folder), nil })
		if err != nil {
			st.Hangs = true
			st.Active = fact.Nof("its folder %s does not respond", st.GetPath())
			continue
		}
		o.ImageParts = append(o.ImageParts, parts...)
		o.Images = append(o.Images, images...)
	}

	releases := s.Releases.Folders()
	o.K3SCache = &homelabv1.K3SCache{Parts: s.listParts(string(s.Releases), releases), Files: image.List(releases)}
}

// listParts lists the partial downloads below a path, or none if that takes long. It says nothing about the storage, because
// it needs a lock that a step on another storage may hold.
func (s *Images) listParts(path string, folders []image.Folder) []*homelabv1.ImagePart {
	parts, _ := stall.Call(path, stall.ShortTimeout/2, func() ([]*homelabv1.ImagePart, error) { return s.Store.Parts(folders), nil })
	return parts
}

// hungFetchTimeout is how long a folder may be unreachable during a fetch, as long as a sender may be.
const hungFetchTimeout = time.Minute

// fetchUnlessHung abandons a fetch when its storage or its source file stops answering. A fetch has no other timeout.
// The abandoned fetch returns when the folder answers again, and until then no other fetch begins there.
func (s *Images) fetchUnlessHung(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type outcome struct {
		result *agentv1.StepResult
		err    error
	}
	ended := make(chan outcome, 2)
	go func() {
		defer func() {
			if p := recover(); p != nil { // the agent recovers only on the step's own goroutine
				ended <- outcome{err: fmt.Errorf("internal error in step %s: %v", req.GetStep().GetId(), p)}
			}
		}()
		result, err := s.fetch(ctx, req, e)
		ended <- outcome{result, err}
	}()

	go func() {
		for sleep.For(ctx, hungFetchTimeout/4) {
			if folder := s.hungFolder(req); folder != "" {
				ended <- outcome{err: fmt.Errorf("%s has not responded for a minute; when it is available, run the same command again", folder)}
				return
			}
		}
	}()

	first := <-ended
	return first.result, first.err
}

// hungFolder returns a folder that a fetch needs and that hangs, or "".
func (s *Images) hungFolder(req *agentv1.RunRequest) string {
	for _, st := range s.Host.Observe(s.Now()).GetStorages() {
		if st.GetName() == req.GetImagesStorage() && st.GetHangs() && stall.Hangs(s.Host.Path(st.GetPath()), hungFetchTimeout) {
			return st.GetPath()
		}
	}
	if file, ok := image.LocalPath(req.GetImage().GetUrl()); ok && req.GetWan() && stall.Hangs(filepath.Dir(file), hungFetchTimeout) {
		return filepath.Dir(file)
	}
	return ""
}
