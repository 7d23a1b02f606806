package dispatch

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

const (
	// checksumListTimeout bounds the download of a checksum list by an agent.
	checksumListTimeout = 2 * time.Minute
	// stallTimeout is how long a fetch is retried without progress.
	stallTimeout = 2 * time.Minute
)

// Fetches coordinates the steps that bring images to hosts. Its methods ignore all other steps.
type Fetches struct {
	run       *run
	images    *images
	transfers *transfers

	recording sync.Mutex // several hosts finish the same image at once
}

// imageKey returns the key of a fetch's image: its name, plus its digest if the name now resolves to another file.
// It returns "" for other steps.
func imageKey(s *homelabv1.Step) string {
	rest, isFetch := strings.CutPrefix(s.GetId(), "fetch/")
	if !isFetch {
		return ""
	}
	_, key, _ := strings.Cut(rest, "/")
	return key
}

// fillRequest adds the peers from which a host gets an image, and whether it may download from the source.
func (f *Fetches) fillRequest(ctx context.Context, s *homelabv1.Step, image *spec.Image, req *agentv1.RunRequest) error {
	t := f.transfers.getOrCreate(imageKey(s), func() *transfer { return f.newTransfer(s, image) })
	role, err := t.join(ctx, s.GetHost(), f.run.stopped, func(ctx context.Context) (records.Image, error) { return f.resolveDigest(ctx, s.GetHost(), image) })
	if err != nil {
		return err
	}
	if image.Template != 0 {
		role.wan = s.GetTemplateDisk() != nil
		role.digest.Build = t.build
	}

	src := fleet.ImageSource(image, role.digest)
	if t.peersOnly {
		src.Url = ""
		src.Mirrors = nil
	}

	req.Image = src
	req.Wan = role.wan
	req.ImagePeers = f.run.imagePeers(role.peers)
	req.Needs, req.DiskBytes = storageNeeds(f.run, s, role.digest)
	return nil
}

// newTransfer returns a new transfer for a step's image.
func (f *Fetches) newTransfer(s *homelabv1.Step, image *spec.Image) *transfer {
	r := f.run
	digest := r.fleet.Desired(r.sp, r.state).CurrentImage(image)
	before := ""
	// The records still name the old build while a rebuilt template is copied, so only the key tells it apart.
	old := imageKey(s) != image.Name || (s.GetImageSha256() != "" && s.GetImageSha256() != digest.SHA256)
	switch {
	case old:
		digest = records.Image{SHA256: s.GetImageSha256(), Verification: homelabv1.Verification_VERIFICATION_NO}
	case s.GetNewest():
		before = digest.SHA256
		digest = records.Image{}
	case s.GetTemplateDisk() != nil && s.GetImageSha256() == "" && image.SHA512 == "":
		digest = records.Image{}
	}

	var complete []string
	for _, name := range r.sp.HostNames() {
		if host := r.state.Hosts[name]; fleet.IsReachable(host) && digest.SHA256 != "" && hasFile(host, digest.SHA256) {
			complete = append(complete, name)
		}
	}

	t := newTransfer(image, digest, complete)
	t.peersOnly = old
	t.newest = s.GetNewest()
	t.before = before
	t.now = r.fleet.Now
	t.build = cmp.Or(s.GetTemplateDisk().GetBuild(), digest.Build)
	t.received = func(ctx context.Context, hosts []string) map[string]int64 { return f.bytesReceived(ctx, hosts, t) }
	return t
}

// bytesReceived asks hosts how much of an image they have. It omits the hosts that do not answer.
func (f *Fetches) bytesReceived(ctx context.Context, hosts []string, t *transfer) map[string]int64 {
	var targets []fleet.Target
	for _, name := range hosts {
		if h := f.run.sp.Hosts[name]; h != nil {
			targets = append(targets, fleet.TargetOf(h))
		}
	}

	t.mu.Lock()
	digest := t.digest
	t.mu.Unlock()

	received := make(map[string]int64)
	for name, s := range f.run.fleet.Observer.Observe(ctx, targets) {
		if !fleet.IsReachable(s) {
			continue
		}

		received[name] = 0
		for _, p := range slices.Concat(s.Observation.GetImageParts(), s.Observation.GetK3SCache().GetParts()) {
			sameSHA256 := p.GetSha256() != "" && p.GetSha256() == digest.SHA256
			sameSHA512 := p.GetSha512() != "" && p.GetSha512() == digest.SHA512
			if sameSHA256 || sameSHA512 {
				received[name] = max(received[name], p.GetDoneBytes())
			}
		}
	}
	return received
}

// resolveDigest has a host look up the digest of an image in its checksum list.
func (f *Fetches) resolveDigest(ctx context.Context, host string, image *spec.Image) (records.Image, error) {
	client, err := f.run.agentClient(host)
	if err != nil {
		return records.Image{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, checksumListTimeout)
	defer cancel()
	resp, err := client.ResolveImage(ctx, &agentv1.ResolveImageRequest{Image: fleet.ImageSource(image, records.Image{})})
	if err != nil {
		return records.Image{}, err
	}
	return records.Image{SHA256: resp.GetSha256(), SHA512: resp.GetSha512(), Verification: homelabv1.Verification_VERIFICATION_LIST}, nil
}

// storageNeeds returns the space that the plan's templates and guests of an image need on a host, and the smallest
// system disk that the image must fit into.
func storageNeeds(r *run, s *homelabv1.Step, digest records.Image) (needs []*agentv1.StorageNeed, disk int64) {
	host := r.sp.Hosts[s.GetHost()]
	disks, _ := host.Storage("disks")
	provisioning := map[string]homelabv1.Provisioning{}
	for _, st := range r.state.Hosts[s.GetHost()].Observation.GetStorages() {
		provisioning[st.GetName()] = st.GetProvisioning()
	}

	for _, step := range r.steps {
		if step.GetHost() != s.GetHost() {
			continue
		}

		g := r.sp.Guests[step.GetGuest()]
		makesTemplate := action.Of(step.GetAction()).Subject == action.Image && slices.Contains(step.GetAfter(), s.GetId())
		addsGuest := isCreateStep(step) && step.GetImage() == s.GetImage() && !r.Recreates(step.GetGuest())
		switch {
		case makesTemplate:
			needs = append(needs, &agentv1.StorageNeed{Storage: disks, Bytes: digest.VirtualBytes, What: "a template"})
		case addsGuest && g != nil:
			linked := step.GetClone() == homelabv1.CloneKind_CLONE_KIND_LINKED
			system := space.NeededBySystemDisk(provisioning[disks], linked, g.Disk, digest.VirtualBytes)
			needs = append(needs, &agentv1.StorageNeed{Storage: disks, Bytes: system, What: "guest " + g.Name})

			for _, data := range g.DataDisks {
				if storage, ok := host.Storage(data.Storage); ok && !slices.Contains(step.GetSlots(), data.Slot) {
					size := space.NeededByDataDisk(provisioning[storage], data.Size)
					needs = append(needs, &agentv1.StorageNeed{Storage: storage, Bytes: size, What: data.Slot + " of guest " + g.Name})
				}
			}

			if disk == 0 || g.Disk < disk {
				disk = g.Disk
			}
		}
	}
	return needs, disk
}

// recordFetchedImage stores the file that a fetch brought, before other hosts are told to copy it.
func (f *Fetches) recordFetchedImage(ctx context.Context, s *homelabv1.Step, l *agentv1.Learned) error {
	digest := l.GetImageSha256()
	key := imageKey(s)
	if digest == "" || key == "" {
		return nil
	}

	f.recording.Lock()
	defer f.recording.Unlock()
	r := f.run
	f.images.fetched.set(s.GetHost()+"/"+key, digest)

	image := r.sp.Images[s.GetImage()]
	t := f.transfers.lookup(key)
	if image == nil || t == nil {
		return nil
	}

	rec := fleet.ImageRecord(image, l.GetImage(), r.fleet.Now())
	if rec.SHA256 == "" {
		rec.SHA256 = digest
	}
	rec.Build = t.build // a host may have the same file from an earlier build

	known := f.images.resolved.get(image.Name)
	learnedSize := known.Bytes == 0 && rec.Bytes > 0
	changed := known.SHA256 != digest || known.Source != rec.Source || known.Build != rec.Build || learnedSize
	if changed && !t.peersOnly {
		if err := r.fleet.Store.Images.Put(ctx, r.lock, r.state.SpecID(), rec); err != nil {
			return err
		}
		f.images.resolved.set(image.Name, rec)
	}

	if t.newest && !t.reported {
		t.reported = true
		text, fixes := resolvedText(image.Name, t.before, rec.SHA256).Fields()
		r.emit(&homelabv1.Event{
			Time: timestamppb.New(r.fleet.Now()), Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: "info",
			Step: s.GetId(), Host: s.GetHost(), Text: text, WaysOut: fixes,
		})
	}
	t.markComplete(s.GetHost(), rec)
	return nil
}

// resolvedText describes the file that an image name resolved to before, and now.
func resolvedText(name, old, now string) remediation.Text {
	switch old {
	case "":
		return remediation.Textf("image %s is now the file with sha256 %s", name, now)
	case now:
		return remediation.Textf("image %s is unchanged (sha256 %s)", name, now)
	}
	return remediation.Textf("image %s has a new file: sha256 %s before, %s now\nexisting guests keep their old image; %v",
		name, old, now, remediation.RecreateOutdated.To("to recreate them"))
}

// RecordFailedAttempt records that an attempt of a fetch failed, so that another host may download from the source.
func (f *Fetches) RecordFailedAttempt(ctx context.Context, s *homelabv1.Step, cause error) {
	t := f.transfers.lookup(imageKey(s))
	host := s.GetHost()
	if t == nil {
		return
	}
	if errors.Is(cause, errdefs.ErrUnavailable) && t.isReader(host) {
		// The failure counts against the source only if the host still answers.
		if received, answers := f.bytesReceived(ctx, []string{host}, t)[host]; answers {
			t.recordFailedDownload(host, received, cause)
		}
	}
	t.recordFailedAttempt(host)
}

// RecordStepEnd takes the step's host out of the transfer, whatever the result was.
func (f *Fetches) RecordStepEnd(s *homelabv1.Step) {
	if t := f.transfers.lookup(imageKey(s)); t != nil {
		t.removeHost(s.GetHost())
	}
}

// RecordEvent records from an agent's event that a fetch makes progress, or that its source is faulty.
func (f *Fetches) RecordEvent(e *homelabv1.Event) {
	key := imageKey(&homelabv1.Step{Id: e.GetStep()})
	if key == "" {
		return
	}
	f.transfers.progressed.set(e.GetStep(), f.run.fleet.Now())
	if e.GetImageFault() == "" {
		return
	}
	if t := f.transfers.lookup(key); t != nil {
		t.markSourceFaulty(e.GetHost(), e.GetImageFault())
	}
}

// isProgressing reports whether a fetch received data recently, or waits for another host that downloads the image.
func (f *Fetches) isProgressing(s *homelabv1.Step) bool {
	t := f.transfers.lookup(imageKey(s))
	return t != nil && (t.expectsPeer(s.GetHost()) || f.run.fleet.Now().Sub(f.transfers.progressed.get(s.GetId())) < stallTimeout)
}
