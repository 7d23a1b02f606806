package dispatch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/mark"
	"github.com/homeiac/homelab/internal/space"
	"github.com/homeiac/homelab/internal/spec"
)

// listLimit bounds the reading of a list of checksums through an agent.
const listLimit = 2 * time.Minute

// imageKey is what the image of a fetch is known by in a run: by name, and by its digest when
// that is not what the name stands for. It is empty for other steps.
func imageKey(s *homelabv1.Step) string {
	rest, _ := strings.CutPrefix(s.GetId(), "fetch/")
	_, key, _ := strings.Cut(rest, "/")
	if rest == s.GetId() {
		return ""
	}
	return key
}

// fetch fills in where a host gets an image from.
func (d *Dispatcher) fetch(ctx context.Context, s *homelabv1.Step, image *spec.Image, req *agentv1.RunRequest) error {
	t := d.transfers.get(imageKey(s), func() *transfer { return d.transfer(s, image) })
	r, err := t.join(ctx, s.GetHost(), d.Stopped, func(ctx context.Context) (records.Image, error) { return d.readList(ctx, s.GetHost(), image) })
	if err != nil {
		return err
	}
	src := fleet.ImageSource(image, r.digest)
	if t.old {
		src.Url, src.Mirrors = "", nil
	}
	req.Image, req.Wan, req.ImagePeers = src, r.wan, d.peers(r.peers)
	req.Needs, req.DiskBytes = d.needs(s, r.digest)
	return nil
}

// peers are the agents of hosts that have a file.
func (d *Dispatcher) peers(hosts []string) []*agentv1.ImagePeer {
	var peers []*agentv1.ImagePeer
	for _, host := range hosts {
		if address := d.state.Hosts[host].Address; address != "" {
			peers = append(peers, &agentv1.ImagePeer{Host: host, Address: address})
		}
	}
	return peers
}

// transfer begins the transfer of a step's image.
func (d *Dispatcher) transfer(s *homelabv1.Step, image *spec.Image) *transfer {
	digest := d.fleet.Want(d.sp, d.state).Present(image)
	before := ""
	old := s.GetImageSha256() != "" && s.GetImageSha256() != digest.SHA256
	switch {
	case old:
		digest = records.Image{SHA256: s.GetImageSha256(), Verification: homelabv1.Verification_VERIFICATION_NO}
	case s.GetNewest():
		before, digest = digest.SHA256, records.Image{}
	}
	var whole []string
	for _, name := range d.sp.HostNames() {
		if host := d.state.Hosts[name]; fleet.Answers(host) && digest.SHA256 != "" && slices.ContainsFunc(host.Observation.GetImages(), func(c *homelabv1.ImageCopy) bool {
			return c.GetSha256() == digest.SHA256
		}) {
			whole = append(whole, name)
		}
	}
	t := newTransfer(image, digest, whole)
	t.old, t.newest, t.before, t.now = old, s.GetNewest(), before, d.fleet.Now
	t.held = func(ctx context.Context, hosts []string) map[string]int64 { return d.partsHeld(ctx, hosts, t) }
	return t
}

// partsHeld asks hosts how much of an image they have; those that do not answer are
// left out.
func (d *Dispatcher) partsHeld(ctx context.Context, hosts []string, t *transfer) map[string]int64 {
	var targets []fleet.Target
	for _, name := range hosts {
		if h := d.sp.Hosts[name]; h != nil {
			targets = append(targets, fleet.TargetOf(h))
		}
	}
	held := make(map[string]int64)
	for name, s := range d.fleet.Observer.Observe(ctx, targets) {
		if !fleet.Answers(s) {
			continue
		}
		held[name] = 0
		for _, p := range s.Observation.GetImageParts() {
			if p.GetSha256() != "" && p.GetSha256() == t.digest.SHA256 || p.GetSha512() != "" && p.GetSha512() == t.digest.SHA512 {
				held[name] = max(held[name], p.GetDoneBytes())
			}
		}
	}
	return held
}

// readList finds the digest in an image's list of checksums, through one host.
func (d *Dispatcher) readList(ctx context.Context, host string, image *spec.Image) (records.Image, error) {
	client, err := d.fleet.Agents.Client(host, d.fleet.AddressOf(host))
	if err != nil {
		return records.Image{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, listLimit)
	defer cancel()
	src := fleet.ImageSource(image, records.Image{})
	resp, err := client.ResolveImage(ctx, &agentv1.ResolveImageRequest{Image: src})
	if err != nil {
		return records.Image{}, err
	}
	return records.Image{SHA256: resp.GetSha256(), SHA512: resp.GetSha512(), Verification: homelabv1.Verification_VERIFICATION_LIST}, nil
}

// needs is how much the guests that this plan makes of an image on a host will take
// of its storages, with the smallest disk that the image must fit into.
func (d *Dispatcher) needs(s *homelabv1.Step, digest records.Image) (needs []*agentv1.StorageNeed, disk int64) {
	host := d.sp.Hosts[s.GetHost()]
	disks, _ := host.Storage("disks")
	provisioning := map[string]homelabv1.Provisioning{}
	for _, st := range d.state.Hosts[s.GetHost()].Observation.GetStorages() {
		provisioning[st.GetName()] = st.GetProvisioning()
	}
	for _, step := range d.steps {
		switch {
		case step.GetHost() != s.GetHost():
		case action.Of(step.GetAction()).Subject == action.Image && slices.Contains(step.GetAfter(), s.GetId()):
			needs = append(needs, &agentv1.StorageNeed{Storage: disks, Bytes: digest.VirtualBytes, What: "a template"})
		case creates(step) && step.GetImage() == s.GetImage() && !d.remade[step.GetGuest()]:
			g := d.sp.Guests[step.GetGuest()]
			if g == nil {
				continue
			}
			needs = append(needs, &agentv1.StorageNeed{Storage: disks, Bytes: space.SystemDisk(provisioning[disks], g.Disk, digest.VirtualBytes), What: "guest " + g.Name})
			for _, data := range g.DataDisks {
				if storage, ok := host.Storage(data.Storage); ok && !slices.Contains(step.GetSlots(), data.Slot) {
					needs = append(needs, &agentv1.StorageNeed{Storage: storage, Bytes: space.DataDisk(provisioning[storage], data.Size), What: data.Slot + " of guest " + g.Name})
				}
			}
			if disk == 0 || g.Disk < disk {
				disk = g.Disk
			}
		}
	}
	return needs, disk
}

// digestOf is the digest of a step's image: planned, or found out in this run. d.mu
// is held.
func (d *Dispatcher) digestOf(s *homelabv1.Step) string {
	if s.GetImageSha256() != "" {
		return s.GetImageSha256()
	}
	return d.images[s.GetHost()+"/"+s.GetImage()]
}

// template fills in which template is made of what.
func (d *Dispatcher) template(s *homelabv1.Step, image *spec.Image, host *spec.Host, req *agentv1.RunRequest) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	digest := d.digestOf(s)
	if digest == "" {
		return errdefs.Errorf(errdefs.ErrUnavailable, "the checksum of image %s was not determined in this run", image.Name)
	}
	id := d.templates[s.GetId()]
	if id == nil {
		rec := records.Guest{Name: mark.TemplateName(digest), VMID: s.GetVmid(), UUID: s.GetUuid(), Generation: 1}
		if rec.UUID == "" {
			rec.UUID = uuid.NewString()
		}
		id = d.fleet.Signer.Identity(rec)
		d.templates[s.GetId()] = id
	}
	req.Template = id
	req.Image = fleet.ImageSource(image, records.Image{SHA256: digest})
	req.DisksStorage, _ = host.Storage("disks")
	for _, step := range d.steps {
		if g := d.sp.Guests[step.GetGuest()]; g != nil && step.GetTemplateVmid() == s.GetVmid() && step.GetHost() == s.GetHost() && (req.GetDiskBytes() == 0 || g.Disk < req.GetDiskBytes()) {
			req.DiskBytes = g.Disk
		}
	}
	return nil
}

// prune fills in what is removed: a template, or a file.
func (d *Dispatcher) prune(s *homelabv1.Step, req *agentv1.RunRequest) error {
	if s.GetVmid() == 0 {
		req.Image = &homelabv1.ImageSource{Name: s.GetImage(), Sha256: s.GetImageSha256(), Type: s.GetImageType()}
		req.ImagesStorage = s.GetStorage()
		return nil
	}
	for _, vm := range d.state.Hosts[s.GetHost()].Observation.GetVms() {
		if vm.GetVmid() != s.GetVmid() || vm.GetUuid() != s.GetUuid() {
			continue
		}
		m, err := mark.Parse(vm.GetMark())
		if err != nil {
			break
		}
		req.Template = d.fleet.Signer.Identity(records.Guest{Name: m.Guest, VMID: vm.GetVmid(), UUID: vm.GetUuid(), Generation: m.Generation})
		return nil
	}
	return errdefs.Errorf(errdefs.ErrRefused, "template %d was not seen on %s", s.GetVmid(), s.GetHost())
}

// made fills in what a guest's system disk is made of, and what is in its drive.
func (d *Dispatcher) madeOf(s *homelabv1.Step, rec records.Guest, want *homelabv1.GuestWant) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	g := d.sp.Guests[s.GetGuest()]
	if image := d.sp.Images[s.GetImage()]; image != nil && rec.ImageSHA256 != "" {
		want.Image = fleet.ImageSource(image, records.Image{SHA256: rec.ImageSHA256})
	}
	if image := d.sp.Images[g.CDROM]; image != nil {
		want.Cdrom = fleet.ImageSource(image, records.Image{SHA256: rec.CDROMSHA256})
		want.IsoStorage, _ = d.sp.Hosts[s.GetHost()].Storage("iso")
	}
	want.Clone = s.GetClone()
	if s.GetTemplateVmid() == 0 {
		return nil
	}
	if s.GetTemplateUuid() != "" {
		want.Template = d.fleet.Signer.Identity(records.Guest{Name: mark.TemplateName(rec.ImageSHA256), VMID: s.GetTemplateVmid(), UUID: s.GetTemplateUuid(), Generation: 1})
		return nil
	}
	for _, id := range d.templates {
		if id.GetVmid() == s.GetTemplateVmid() {
			want.Template = id
			return nil
		}
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "template %d was not created in this run", s.GetTemplateVmid())
}

// remadeOf fills in what a guest that is made again is made of, for the steps that look
// whether it can be before anything of it goes: it need not be what the Spec says now.
func (d *Dispatcher) remadeOf(s *homelabv1.Step, rec records.Guest, want *homelabv1.GuestWant) error {
	i := slices.IndexFunc(d.steps, func(o *homelabv1.Step) bool {
		return creates(o) && o.GetGuest() == s.GetGuest() && o.GetHost() == s.GetHost()
	})
	g := d.sp.Guests[s.GetGuest()]
	if i < 0 || g == nil {
		return nil
	}
	d.mu.Lock()
	rec.ImageSHA256, rec.CDROMSHA256 = d.digestOf(d.steps[i]), d.cdromDigest(s.GetHost(), g, rec)
	d.mu.Unlock()
	return d.madeOf(d.steps[i], rec, want)
}

// imageLearned remembers what a fetch found out, before anybody else builds on it.
// d.mu is held.
func (d *Dispatcher) imageLearned(ctx context.Context, s *homelabv1.Step, l *agentv1.Learned) error {
	digest, key := l.GetImageSha256(), imageKey(s)
	if digest == "" || key == "" {
		return nil
	}
	d.images[s.GetHost()+"/"+key] = digest
	image, t := d.sp.Images[s.GetImage()], d.transfers.of(key)
	if image == nil || t == nil {
		return nil
	}
	rec := fleet.ImageRecord(image, l.GetImage(), d.fleet.Now())
	if rec.SHA256 == "" {
		rec.SHA256 = digest
	}
	known := d.known[image.Name]
	if !t.old && (known.SHA256 != digest || known.Source != rec.Source || known.Bytes == 0 && rec.Bytes > 0) {
		if err := d.fleet.Store.Images.Put(ctx, d.lock, rec); err != nil {
			return err
		}
		d.known[image.Name] = rec
	}
	if t.newest && !t.told {
		t.told = true
		d.Emit(&homelabv1.Event{
			Time: timestamppb.New(d.fleet.Now()), Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: "info",
			Step: s.GetId(), Host: s.GetHost(), Text: resolvedText(image.Name, t.before, rec.SHA256),
		})
	}
	t.arrived(s.GetHost(), rec)
	return nil
}

// resolvedText says what a name stood for and stands for now.
func resolvedText(name, old, now string) string {
	switch old {
	case "":
		return fmt.Sprintf("image %s is now the file with sha256 %s", name, now)
	case now:
		return fmt.Sprintf("image %s is unchanged (sha256 %s)", name, now)
	}
	return fmt.Sprintf("image %s has a new file: sha256 %s before, %s now\nguests that exist keep what they were created from; to recreate them: hlctl guests recreate --outdated", name, old, now)
}

// ImageBroke says that an attempt of a fetch failed, so that others may read the
// source.
func (d *Dispatcher) ImageBroke(ctx context.Context, s *homelabv1.Step, why error) {
	t, host := d.transfers.of(imageKey(s)), s.GetHost()
	if t == nil {
		return
	}
	if errors.Is(why, errdefs.ErrUnavailable) && t.reads(host) {
		// A host that is gone says nothing of the source.
		if held, there := d.partsHeld(ctx, []string{host}, t)[host]; there {
			t.readInVain(host, held, why)
		}
	}
	t.broke(host)
}

// ImageEnded says that a step of a fetch is over, whatever came of it.
func (d *Dispatcher) ImageEnded(s *homelabv1.Step) {
	if t := d.transfers.of(imageKey(s)); t != nil {
		t.leave(s.GetHost())
	}
}

// ImageEvent looks at an event of a step about an image: how far it is, and whether
// its source is at fault.
func (d *Dispatcher) ImageEvent(e *homelabv1.Event) {
	key := imageKey(&homelabv1.Step{Id: e.GetStep()})
	if key == "" {
		return
	}
	d.transfers.goesOn(e.GetStep(), d.fleet.Now())
	if e.GetImageFault() == "" {
		return
	}
	if t := d.transfers.of(key); t != nil {
		t.faulty(e.GetHost(), e.GetImageFault())
	}
}

// imagePatience is how long a fetch is tried again without having brought anything.
const imagePatience = 2 * time.Minute

// Again says whether a step is sent once more after that many attempts. A fetch is
// as long as it brings something, or another host reads the source for it: sources
// and peers come and go.
func (d *Dispatcher) Again(s *homelabv1.Step, attempts int) bool {
	if attempts < stepAttempts {
		return true
	}
	t := d.transfers.of(imageKey(s))
	if t == nil {
		return false
	}
	if t.readByAnother(s.GetHost()) {
		return true // what it waits for may just begin to come
	}
	return d.fleet.Now().Sub(d.transfers.lastProgress(s.GetId())) < imagePatience
}

// stepAttempts is how often a step is sent at most. All steps are idempotent:
// one that was done already says so at once.
const stepAttempts = 4
