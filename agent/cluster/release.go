package cluster

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strings"

	"github.com/homeiac/homelab/agent/image"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// A file of the host's release reaches a guest in two stages. It is copied to k3s.StagedPath and verified there, which
// disturbs nothing and so can happen early. Right before the install script runs, it is moved into place.

// releaseFile is a file that the host supplies to a guest.
type releaseFile struct {
	verb   string // names the copy in the step's calls
	sha256 string // "" if the host does not supply the file
	path   string // the destination in the guest
	mode   uint32
}

// releaseCopier copies the host's release into one guest.
type releaseCopier struct {
	*session
	releases image.Releases
	arch     k3s.Arch // of the host
	k3s      *homelabv1.K3SWant
	supplied bool // the guest has got the binary
}

func (s *Steps) newReleaseCopier(in *session, req *agentv1.RunRequest) *releaseCopier {
	return &releaseCopier{session: in, releases: s.Releases, arch: s.Arch, k3s: req.GetK3S()}
}

func (r *releaseCopier) binaryFile() releaseFile {
	return releaseFile{"binary", r.k3s.GetRelease().GetBinarySha256(), k3s.BinaryPath, 0o755}
}

func (r *releaseCopier) imagesFile() releaseFile {
	return releaseFile{"images", r.k3s.GetRelease().GetImagesSha256(), path.Join(k3s.ImagesDir, r.arch.Images()), 0o644}
}

// StageRelease copies the host's release into a guest that has booted, while the guest waits for its turn to join. The join
// repeats what fails here, and reports it.
func (s *Steps) StageRelease(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	e.ReportOnlyWaiting()
	ctx, cancel := context.WithTimeout(ctx, action.JoinTimeout(req.GetWant()))
	defer cancel()
	r := s.newReleaseCopier(s.newSession(req, e, "joining"), req)
	if err := r.connect(ctx); err != nil {
		return nil, err
	}
	defer r.close()

	for _, f := range []releaseFile{r.binaryFile(), r.imagesFile()} {
		if err := r.stageFile(ctx, f); err != nil {
			return nil, err
		}
	}
	if err := r.forOptionalImages(ctx, r.stageFile); err != nil {
		return nil, err
	}
	return step.Done(true, "copied k3s %s into the guest", r.k3s.GetVersion()), nil
}

// forEachFile calls do for each file of the host's release. If that fails for the binary, the install script will
// download it. Images that the Spec asks for must arrive, because a guest without internet cannot run k3s without them.
func (r *releaseCopier) forEachFile(ctx context.Context, do func(context.Context, releaseFile) error) error {
	if err := do(ctx, r.imagesFile()); err != nil {
		return fmt.Errorf("the images of k3s (k3s.source.images): %w", err)
	}
	if err := r.forOptionalImages(ctx, do); err != nil && ctx.Err() == nil {
		if errdefs.IsUnknown(err) {
			return err
		}
		r.e.Warnf("%s pulls the k3s container images directly: %v", r.guestName(), err)
	}

	binary := r.binaryFile()
	err := do(ctx, binary)
	if errdefs.IsUnknown(err) {
		return err
	}
	r.supplied = err == nil && binary.sha256 != ""
	if err != nil && ctx.Err() == nil {
		r.e.Warnf("%s downloads k3s directly, because copying it from the host failed: %v", r.guestName(), err)
	}
	return ctx.Err()
}

// imagesSpace is the free space, in bytes, from which a guest gets images that the Spec does not ask for. k3s unpacks
// all of the archive, also the images of components that are disabled.
const imagesSpace = 3 << 30

// forOptionalImages calls do for the images that the Spec does not ask for. It skips a guest with little space, and one
// without SSH, because the guest agent would take longer than the internet.
func (r *releaseCopier) forOptionalImages(ctx context.Context, do func(context.Context, releaseFile) error) error {
	f := r.imagesFile()
	f.sha256 = r.k3s.GetRelease().GetOptionalImagesSha256()
	if f.sha256 == "" || r.sh.Conn() == nil {
		return nil
	}
	room, err := r.readDiskSpace(ctx, "")
	if err != nil {
		return err
	}
	if room.Free < imagesSpace && !r.isStaged(ctx, f) {
		return nil
	}
	return do(ctx, f)
}

// placeFile puts a file in its place in the guest.
func (r *releaseCopier) placeFile(ctx context.Context, f releaseFile) error {
	if err := r.stageFile(ctx, f); err != nil || f.sha256 == "" {
		return err
	}
	return runChangeScript(ctx, r.sh, r.e, k3s.PlaceStagedScript(f.path), "write "+f.path, f.verb, f.path)
}

// stageFile copies a file into the guest, unless it is there already. A copy that fails leaves nothing behind.
func (r *releaseCopier) stageFile(ctx context.Context, f releaseFile) error {
	if f.sha256 == "" || r.isStaged(ctx, f) {
		return nil
	}

	res, err := r.sh.Run(ctx, "uname -m", nil)
	if err != nil {
		return err
	}
	if arch := k3s.ArchOf(string(res.Stdout)); arch != r.arch {
		return errdefs.Errorf(errdefs.ErrRefused, "the guest's architecture is %q, and the host's is %s", arch, r.arch)
	}

	content, size, err := r.releases.Open(r.k3s.GetVersion(), f.sha256)
	if err != nil {
		return err
	}
	defer content.Close()

	r.progress(fmt.Sprintf("copying %s (%s) into the guest", path.Base(f.path), human.Size(size)))
	if err = r.writeFile(ctx, f.verb, k3s.StagedPath(f.path), f.mode, content); err == nil && !r.isStaged(ctx, f) {
		err = errdefs.Errorf(errdefs.ErrUnavailable, "the copy of %s in the guest has the wrong checksum", path.Base(f.path))
	}
	if err != nil {
		_, lost := r.sh.Run(ctx, k3s.UnstageScript(f.path), nil)
		return cmp.Or(lost, err) // without a connection, the checksum is unknown
	}
	return nil
}

// isStaged reports whether the guest has a staged copy of the file with the right checksum.
func (r *releaseCopier) isStaged(ctx context.Context, f releaseFile) bool {
	res, err := r.sh.Run(ctx, k3s.ChecksumScript(k3s.StagedPath(f.path)), nil)
	return err == nil && strings.HasPrefix(string(res.Stdout), f.sha256+" ")
}

// missingBytes returns the size of the files that the host has yet to copy into the guest.
func (r *releaseCopier) missingBytes(ctx context.Context) (bytes int64) {
	for _, f := range []releaseFile{r.binaryFile(), r.imagesFile()} {
		if f.sha256 == "" || r.isStaged(ctx, f) {
			continue
		}
		if content, size, err := r.releases.Open(r.k3s.GetVersion(), f.sha256); err == nil {
			bytes += size
			_ = content.Close()
		}
	}
	return bytes
}

// downloadsToSkip returns what the install script need not download.
func (r *releaseCopier) downloadsToSkip() k3s.Skip {
	switch {
	case r.k3s.GetBinary() != "":
		return k3s.SkipAll
	case r.supplied:
		return k3s.SkipBinary
	}
	return k3s.SkipNothing
}

// versionText returns the version of k3s for the step's result, with its origin if that is the host's release.
func (r *releaseCopier) versionText() string {
	if r.supplied {
		return r.k3s.GetVersion() + " (copied from its host)"
	}
	return r.k3s.GetVersion()
}

// checkDownload returns why a guest that must download k3s by itself cannot. Where another install script downloads
// from is unknown.
func (r *releaseCopier) checkDownload(ctx context.Context) (fault, err error) {
	originKnown := r.k3s.GetReleases() != "" || r.k3s.GetScript() == k3s.OfficialScript
	if r.downloadsToSkip() != k3s.SkipNothing || !originKnown {
		return nil, nil
	}
	url := k3s.ReleaseURL(cmp.Or(r.k3s.GetReleases(), k3s.OfficialReleases), r.k3s.GetVersion(), r.arch.Checksums())
	if room, err := r.readDiskSpace(ctx, url); err != nil || !room.Missing {
		return nil, err
	}
	return remediation.Errorf("%s cannot download k3s %s: %s does not respond, or does not have this release\n%v",
		r.guestName(), r.k3s.GetVersion(), url, remediation.InGuest(r.guestName(), "see", "curl -LI", url)), nil
}
