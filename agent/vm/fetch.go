package vm

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/image"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/human"
)

// fetch gets an image onto this host. It prefers other hosts that have it, and uses the image's
// source if the step allows that.
func (s *Images) fetch(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	src := req.GetImage()
	if image.IsK3s(src) {
		return s.fetchK3s(ctx, req, e)
	}

	o := s.Host.Observe(s.Now())
	folder, _, err := s.folder(o, req.GetImagesStorage())
	if err != nil {
		return nil, err
	}
	if img, ok := image.Find(src, folder); ok && !needsRefresh(req) {
		if err := checkImageFitsDisk(img.Record.Virtual, req); err != nil {
			return nil, fmt.Errorf("image %s: %w", src.GetName(), err)
		}
		return withFetchedImage(img, folder.Storage, step.Done(false, "image %s is already there", src.GetName())), nil
	}

	if err := cmp.Or(host.CheckReady(o), host.CheckRoomOnRoot(o)); err != nil {
		return nil, err
	}
	room, err := s.readImageSpace(ctx, o, req)
	if err != nil {
		return nil, err
	}
	img, from, err := s.transfer(ctx, req, folder, room.check, e)
	if err != nil {
		return nil, err
	}

	text := "fetched image %s (%s, %s) from %s"
	if img.Record.Proof() == homelabv1.Verification_VERIFICATION_NO && !image.IsTemplateCopy(src) {
		text = "fetched image %s (%s, %s) from %s, not verified: the Spec gives no checksum"
	}
	format := img.Record.Format
	if img.Record.Compression != "" {
		format += "." + img.Record.Compression
	}
	return withFetchedImage(img, folder.Storage, step.Done(true, text, src.GetName(), human.Size(img.Record.Bytes), format, from)), nil
}

// transfer brings the step's file into a folder, and returns it with the names of its senders.
func (s *Images) transfer(
	ctx context.Context, req *agentv1.RunRequest, folder image.Folder, check func(image.FileInfo) (int64, error), e step.Emit,
) (img image.Image, from string, err error) {
	src := req.GetImage()
	digest := src.GetSha256() + src.GetSha512()
	run := req.GetFence().GetRun()
	job := image.Job{
		Source: src, To: folder, WAN: req.GetWan(), Refresh: req.GetStep().GetNewest(), Check: check,
		Disk:  s.templateDisk(req.GetStep().GetTemplateDisk(), e),
		Peers: s.peersFor(req.GetImagePeers(), s.badPeers.of(run, digest)), Progress: reportProgress(e),
		OnBadPeer: func(peer, text string) {
			if peer != "" {
				s.badPeers.add(run, digest, peer)
			}
			e.Progress("fetching", text)
		},
	}

	args := []string{"fetch", image.MaskURL(src.GetUrl()), folder.Host}
	if len(job.Peers) > 0 && digest != "" {
		args[1] = "peer:" + job.Peers[0].Name()
	}
	err = e.Call(step.CallImage, args, func() (int, error) {
		var err error
		img, _, from, err = s.Store.Fetch(ctx, job)
		return 0, err
	})
	if err != nil && req.GetWan() && job.Disk == nil && image.IsSourceFault(src, err) {
		e(&homelabv1.Event{
			Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Phase: "fetching", Text: "the source did not deliver the expected file", ImageFault: err.Error(),
		})
	}
	return img, from, err
}

// templateDisk returns a template's disk as the source of an image, or nil if the step names none.
func (s *Images) templateDisk(disk *homelabv1.TemplateDisk, e step.Emit) *image.Disk {
	if disk == nil {
		return nil
	}
	return &image.Disk{
		Name: fmt.Sprintf("template %d", disk.GetVmid()), Bytes: disk.GetSizeBytes(),
		Copy: func(ctx context.Context, path string, maxBytes int64) error {
			_, err := s.Driver.CopyTemplate(ctx, &driverv1.CopyTemplateRequest{Disk: disk, Path: path, MaxBytes: maxBytes}, driver.Report(e))
			return err
		},
	}
}

// fetchK3s gets a file of a k3s release onto this host. The step ends with its run, because no plan would wait for it.
// The next run resumes the transfer.
func (s *Images) fetchK3s(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	e.ReportOnlyWaiting()
	src := req.GetImage()
	version := req.GetK3S().GetVersion()
	folder := s.Releases.Folder(version)

	img, there := image.Find(src, folder)
	if !there {
		var from string
		var err error
		if img, from, err = s.transfer(ctx, req, folder, s.maxK3sFileSize, e); err != nil {
			return nil, err
		}
		if req.GetWan() && strings.Contains(from, image.SourceSender) && src.GetVerification() == homelabv1.Verification_VERIFICATION_LIST {
			e.Inform(fmt.Sprintf("%s downloaded %s of release %s (%s) for all hosts, and verified its checksum", s.Name, src.GetName(), version, human.Size(img.Record.Bytes)))
		}
	}

	if err := s.Releases.MarkUsedAndPrune(version); err != nil {
		e.Warn(fmt.Sprintf("%s cannot remove its old releases of k3s: %v", s.Name, err))
	}
	return withFetchedImage(img, folder.Storage, step.Done(!there, "has %s of k3s %s", src.GetName(), version)), nil
}

// maxK3sFileSize returns the maximum size of a file of k3s. The file must not fill the root file system, which Proxmox needs.
func (s *Images) maxK3sFileSize(seen image.FileInfo) (int64, error) {
	used, all, ok := s.Host.RootSpace()
	if !ok || !s.Host.IsOnRoot(string(s.Releases)) {
		return -1, nil
	}
	room := maxUnpackedSize(-1, used, all)
	if seen.Bytes-seen.Done > room {
		return 0, errdefs.Errorf(errdefs.ErrRefused, "the download (%s) would fill the root file system of %s; to see what uses the space: du -xh -d2 /", human.Size(seen.Bytes), s.Name)
	}
	return seen.Done + room, nil
}

// needsRefresh reports whether the image must be downloaded again even if a copy exists.
func needsRefresh(req *agentv1.RunRequest) bool {
	again := req.GetStep().GetNewest() || req.GetStep().GetTemplateDisk() != nil
	return again && req.GetImage().GetSha256() == "" && req.GetImage().GetSha512() == ""
}

func withFetchedImage(img image.Image, storage string, r *agentv1.StepResult) *agentv1.StepResult {
	r.Learned.ImageSha256 = img.Record.SHA256
	r.Learned.Image = img.Record.ToProto(storage)
	return r
}

// reportProgress returns a callback that emits a fetch's progress at most twice a second.
func reportProgress(e step.Emit) func(image.Progress) {
	var said time.Time
	var m rateMeter
	return func(t image.Progress) {
		now := time.Now()
		m.add(now, t.Done)
		if now.Sub(said) < 500*time.Millisecond {
			return
		}
		said = now
		e.Progress("fetching", m.text(t))
	}
}

// meterSpan is the window over which a transfer rate is measured.
const meterSpan = 4 * time.Second

// rateMeter measures a transfer's rate over the last meterSpan.
type rateMeter struct {
	at   []time.Time
	done []int64
}

func (m *rateMeter) add(now time.Time, done int64) {
	n := len(m.at)
	switch {
	case n == 0:
	case done < m.done[n-1]: // the transfer restarted
		m.at = nil
		m.done = nil
	case now.Sub(m.at[n-1]) < meterSpan/20:
		return
	}

	m.at = append(m.at, now)
	m.done = append(m.done, done)
	for len(m.at) > 2 && now.Sub(m.at[0]) > meterSpan {
		m.at = m.at[1:]
		m.done = m.done[1:]
	}
}

// rate returns the bytes per second, or 0 if that is not known yet.
func (m *rateMeter) rate() float64 {
	n := len(m.at)
	if n < 2 {
		return 0
	}
	return float64(m.done[n-1]-m.done[0]) / m.at[n-1].Sub(m.at[0]).Seconds()
}

// text formats the progress, such as "212 MiB of 512 MiB, 48 MiB/s, 0:06 left, from pve2".
func (m *rateMeter) text(t image.Progress) string {
	out := human.Size(t.Done) + " of " + formatTotalSize(t.Total)
	if r := m.rate(); r > 0 {
		out += ", " + human.Size(int64(r)) + "/s"
		if t.Total > 0 {
			out += ", " + human.Clock(time.Duration(float64(t.Total-t.Done)/r*float64(time.Second))) + " left"
		}
	}
	return out + ", from " + t.From
}

// peersFor returns the step's peers, except this host and those in bad.
func (s *Images) peersFor(all []*agentv1.ImagePeer, bad map[string]bool) []image.Peer {
	var out []image.Peer
	for _, p := range all {
		if s.Pull != nil && p.GetHost() != s.Name && !bad[p.GetHost()] {
			out = append(out, onePeer{p, s})
		}
	}
	return out
}

type onePeer struct {
	peer   *agentv1.ImagePeer
	images *Images
}

func (p onePeer) Name() string { return p.peer.GetHost() }

func (p onePeer) Pull(ctx context.Context, want image.Digests, offset int64) (image.PeerDownload, error) {
	return p.images.Pull(ctx, p.peer, &agentv1.PullRequest{Sha256: want.SHA256, Sha512: want.SHA512, Offset: offset})
}

// badPeers records, by image digest, the hosts that sent wrong data in the current run.
type badPeers struct {
	mu  sync.Mutex
	run int64
	who map[string]map[string]bool
}

func (l *badPeers) add(run int64, digest, host string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if run != l.run || l.who == nil {
		l.run = run
		l.who = make(map[string]map[string]bool)
	}
	if l.who[digest] == nil {
		l.who[digest] = make(map[string]bool)
	}
	l.who[digest][host] = true
}

func (l *badPeers) of(run int64, digest string) map[string]bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if run != l.run {
		return nil
	}
	return maps.Clone(l.who[digest])
}
