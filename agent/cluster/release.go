package cluster

import (
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/k3s"
)

// A file of the host's release reaches a guest in two stages. It is copied to k3s.StagedPath and verified there, which
// disturbs nothing and so can happen early. Right before the install script runs, it is moved into place.

// releaseFile is a file that the host supplies to a guest.
type releaseFile struct {
	verb   string // names the copy in the step's calls
	sha256 string // "" if the host does not supply the file
	path   string // its place in the guest
	mode   uint32
}

func (j *joining) releaseBinary() releaseFile {
	return releaseFile{"binary", j.k3s.GetRelease().GetBinarySha256(), k3s.BinaryPath, 0o755}
}

func (j *joining) releaseImages() releaseFile {
	return releaseFile{"images", j.k3s.GetRelease().GetImagesSha256(), path.Join(k3s.ImagesDir, j.s.Arch.Images()), 0o644}
}

// Stage copies the host's release into a guest that has booted, while the guest waits for its turn to join. The join
// repeats what fails here, and reports it.
func (s *Steps) Stage(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	e.OnlyWaits()
	ctx, cancel := context.WithTimeout(ctx, action.JoinTimeout(req.GetWant()))
	defer cancel()
	j := &joining{s: s, e: e, want: req.GetWant(), k3s: req.GetK3S(), phase: "joining"}
	var err error
	if j.sh, err = s.Guests.Open(ctx, j.want); err != nil {
		return nil, err
	}
	defer j.sh.Close()
	for _, f := range []releaseFile{j.releaseBinary(), j.releaseImages()} {
		if err := j.stageFile(ctx, f); err != nil {
			return nil, err
		}
	}
	if err := j.offerImages(ctx, j.stageFile); err != nil {
		return nil, err
	}
	return step.Done(true, "has k3s %s", j.k3s.GetVersion()), nil
}

// supply does one thing to each file of the host's release. If that fails for the binary, the install script will
// download it. Images that the Spec asks for must arrive, because a guest without internet cannot run k3s without them.
func (j *joining) supply(ctx context.Context, do func(context.Context, releaseFile) error) error {
	binary := j.releaseBinary()
	err := do(ctx, binary)
	if j.supplied = err == nil && binary.sha256 != ""; err != nil && ctx.Err() == nil {
		j.e.Warn(fmt.Sprintf("%s downloads k3s by itself, because it cannot get it from its host: %v", j.want.GetIdentity().GetGuest(), err))
	}
	if err := do(ctx, j.releaseImages()); err != nil {
		return fmt.Errorf("the images of k3s (k3s.source.images): %w", err)
	}
	if err := j.offerImages(ctx, do); err != nil && ctx.Err() == nil {
		j.e.Warn(fmt.Sprintf("%s pulls the container images of k3s by itself: %v", j.want.GetIdentity().GetGuest(), err))
	}
	return ctx.Err()
}

// imagesSpace is the free space, in bytes, from which a guest gets images that the Spec does not ask for. k3s unpacks
// all of the archive, also the images of components that are disabled.
const imagesSpace = 3 << 30

// offerImages does one thing to the images that the Spec does not ask for. It skips a guest with little space, and one
// without SSH, because the guest agent would take longer than the internet.
func (j *joining) offerImages(ctx context.Context, do func(context.Context, releaseFile) error) error {
	f := j.releaseImages()
	if f.sha256 = j.k3s.GetRelease().GetOptionalImagesSha256(); f.sha256 == "" || j.sh.Conn() == nil {
		return nil
	}
	room, err := j.room(ctx, "")
	if err != nil || room.Free < imagesSpace && !j.isStaged(ctx, f) {
		return err
	}
	return do(ctx, f)
}

// placeFile puts a file in its place in the guest.
func (j *joining) placeFile(ctx context.Context, f releaseFile) error {
	if err := j.stageFile(ctx, f); err != nil || f.sha256 == "" {
		return err
	}
	return change(ctx, j.sh, j.e, k3s.PlaceStagedScript(f.path), "write "+f.path, f.verb, f.path)
}

// stageFile copies a file into the guest, unless it is there already. A copy that fails leaves nothing behind.
func (j *joining) stageFile(ctx context.Context, f releaseFile) error {
	if f.sha256 == "" || j.isStaged(ctx, f) {
		return nil
	}
	res, err := j.sh.Run(ctx, "uname -m", nil)
	if err != nil {
		return err
	}
	if arch := k3s.ArchOf(string(res.Stdout)); arch != j.s.Arch {
		return errdefs.Errorf(errdefs.ErrRefused, "the guest's architecture is %q, and the host's is %s", arch, j.s.Arch)
	}
	content, size, err := j.s.Releases.Open(j.k3s.GetVersion(), f.sha256)
	if err != nil {
		return err
	}
	defer content.Close()
	j.e.Progress(j.phase, fmt.Sprintf("copying %s (%s) into the guest", path.Base(f.path), human.Size(size)))
	if err = j.write(ctx, f.verb, k3s.StagedPath(f.path), f.mode, content); err == nil && !j.isStaged(ctx, f) {
		err = errdefs.Errorf(errdefs.ErrUnavailable, "the copy of %s in the guest has the wrong checksum", path.Base(f.path))
	}
	if err != nil {
		_, _ = j.sh.Run(ctx, k3s.UnstageScript(f.path), nil) // otherwise the next copy replaces it
	}
	return err
}

// isStaged reports whether the guest has a staged copy of the file with the right checksum.
func (j *joining) isStaged(ctx context.Context, f releaseFile) bool {
	res, err := j.sh.Run(ctx, k3s.ChecksumScript(k3s.StagedPath(f.path)), nil)
	return err == nil && strings.HasPrefix(string(res.Stdout), f.sha256+" ")
}

// releaseBytes returns the size of the files that the host has yet to copy into the guest.
func (j *joining) releaseBytes(ctx context.Context) (bytes int64) {
	for _, f := range []releaseFile{j.releaseBinary(), j.releaseImages()} {
		if f.sha256 == "" || j.isStaged(ctx, f) {
			continue
		}
		if content, size, err := j.s.Releases.Open(j.k3s.GetVersion(), f.sha256); err == nil {
			bytes += size
			_ = content.Close()
		}
	}
	return bytes
}

// skip returns what the install script need not download.
func (j *joining) skip() k3s.Skip {
	switch {
	case j.k3s.GetBinary() != "" || j.installed:
		return k3s.SkipAll
	case j.supplied:
		return k3s.SkipBinary
	}
	return k3s.SkipNothing
}

// versionText returns the version of k3s for the step's result, with its origin if that is the host's release.
func (j *joining) versionText() string {
	if j.supplied {
		return j.k3s.GetVersion() + " (copied from its host)"
	}
	return j.k3s.GetVersion()
}
