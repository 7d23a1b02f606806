package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Release brings the Spec's k3s release to the hosts whose guests install it, and into those guests. That work runs
// beside the steps of the plan, and a step that installs k3s waits for it. It is no step itself, because its failure
// need not fail the run: a guest can still download k3s by itself.
type Release struct {
	run           *run
	guests        *guestRecords
	files         *releaseFiles
	hosts         map[string]*hostSupply  // by host
	guestSupplies map[string]*guestSupply // by guest: those that install k3s in this run
	offersImages  bool                    // see releaseFiles.offersImages

	begun   sync.Once
	cancel  context.CancelFunc
	working sync.WaitGroup
	waiting lockedMap[*homelabv1.Step] // by guest: its step that waits for the release
	warned  sync.Map                   // the texts of the warnings so far
}

// hostSupply is the result of one host's fetches. Its other fields are set when done is closed.
type hostSupply struct {
	name    string
	step    string // the first step that needs the release; it gets the notes
	done    chan struct{}
	release *homelabv1.K3SRelease
	err     error // why no guest of this host may install k3s
}

// guestSupply is the copy into one guest.
type guestSupply struct {
	host   *hostSupply
	booted chan struct{} // closed when the guest has booted
	staged chan struct{} // closed when the copy has ended; nil if the plan does not boot a guest that joins
	once   sync.Once
}

func newRelease(r *run, guests *guestRecords, files *releaseFiles) *Release {
	rel := &Release{run: r, guests: guests, files: files, hosts: map[string]*hostSupply{}, guestSupplies: map[string]*guestSupply{}, cancel: func() {}}
	if !files.isAnyWanted() {
		return rel
	}
	rel.offersImages = files.offersImages()

	type guestAction struct {
		guest string
		does  homelabv1.Action
	}
	planned := map[guestAction]bool{}
	for _, s := range r.steps {
		planned[guestAction{s.GetGuest(), s.GetAction()}] = true
	}

	for _, s := range r.steps {
		has := func(a homelabv1.Action) bool { return planned[guestAction{s.GetGuest(), a}] }
		if !installsK3s(r, s, has) {
			continue
		}

		if rel.hosts[s.GetHost()] == nil {
			rel.hosts[s.GetHost()] = &hostSupply{name: s.GetHost(), step: s.GetId(), done: make(chan struct{})}
		}
		g := &guestSupply{host: rel.hosts[s.GetHost()], booted: make(chan struct{})}
		if isJoinStep(s) && has(homelabv1.Action_ACTION_BOOT) {
			g.staged = make(chan struct{})
		}
		rel.guestSupplies[s.GetGuest()] = g
	}
	return rel
}

// installsK3s reports whether a step installs k3s, or checks that a later step can. The join of a node that only
// starts again does neither. has reports whether the plan has an action for the step's guest.
func installsK3s(r *run, s *homelabv1.Step, has func(homelabv1.Action) bool) bool {
	g := r.sp.Guests[s.GetGuest()]
	if s.GetAction() != homelabv1.Action_ACTION_JOIN || g == nil {
		return isJoinStep(s) || s.GetAction() == homelabv1.Action_ACTION_CHECK
	}
	isNew := !r.state.Guests[g.Name].Lifecycle().InCluster() && r.cluster.Node(g.NodeName()) == nil
	return isNew || slices.ContainsFunc([]homelabv1.Action{homelabv1.Action_ACTION_CREATE, homelabv1.Action_ACTION_CLEAN, homelabv1.Action_ACTION_LEAVE}, has)
}

// startOnce starts the work, the first time that it is called. The work ends with Close, not with ctx.
func (r *Release) startOnce(ctx context.Context) {
	r.begun.Do(func() {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		r.cancel = cancel
		for _, h := range r.hosts {
			r.working.Go(func() { r.supplyHost(ctx, h) })
		}
		for name, g := range r.guestSupplies {
			if g.staged != nil {
				r.working.Go(func() { r.supplyGuest(ctx, name, g) })
			}
		}
	})
}

// Close ends the work that no step has waited for. The next run resumes a transfer.
func (r *Release) Close() {
	r.begun.Do(func() {})
	r.cancel()
	r.working.Wait()
}

// waitForFiles waits until a step can install k3s, and returns the files that its host has for it. The work begins with the
// first step that is not on an image, so that the release does not take bandwidth from the image that the VMs wait for.
func (r *Release) waitForFiles(ctx context.Context, s *homelabv1.Step) (*homelabv1.K3SRelease, error) {
	if action.Of(s.GetAction()).Subject == action.Image || !r.files.isAnyWanted() {
		return nil, nil //nolint:nilnil // the step needs no release
	}

	r.startOnce(ctx)
	g := r.guestSupplies[s.GetGuest()]
	needs := []homelabv1.Action{homelabv1.Action_ACTION_CHECK, homelabv1.Action_ACTION_UPDATE, homelabv1.Action_ACTION_SAVE}
	needsRelease := isJoinStep(s) || slices.Contains(needs, s.GetAction())
	if g == nil || !needsRelease {
		return r.files.cachedFiles(s.GetHost()), nil
	}

	done := g.host.done
	if isJoinStep(s) && g.staged != nil {
		r.markBooted(s.GetGuest()) // in case its boot comes later in the plan
		done = g.staged
	}

	r.waiting.set(s.GetGuest(), s)
	defer r.waiting.delete(s.GetGuest())
	select {
	case <-done:
		return g.host.release, g.host.err
	case <-r.run.stopped:
		return nil, ErrCancelled
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// markBooted lets the copy into a guest begin.
func (r *Release) markBooted(guest string) {
	if g := r.guestSupplies[guest]; g != nil {
		g.once.Do(func() { close(g.booted) })
	}
}

// supplyHost has a host fetch the files of the release.
func (r *Release) supplyHost(ctx context.Context, h *hostSupply) {
	defer close(h.done)
	version := r.run.sp.K3s.Version
	emit := r.eventForwarder(h, func(s *homelabv1.Step) bool { return s.GetHost() == h.name })

	binary, binaryErr := r.files.fetchFile(ctx, h.name, binaryFile, emit)
	if errors.As(binaryErr, new(checksumMismatchError)) {
		h.err = errdefs.Errorf(errdefs.ErrRefused, "k3s %s does not match its published checksum, so no guest gets it: %v\n%s", version, binaryErr, sourceHint)
		return
	}

	images, err := r.files.fetchFile(ctx, h.name, imagesFile, emit)
	if err != nil {
		h.err = errdefs.Errorf(errdefs.ErrRefused, "the host cannot download the images of k3s %s (k3s.source.images): %v\n%s", version, err, sourceHint)
		return
	}

	h.release = &homelabv1.K3SRelease{BinarySha256: binary, ImagesSha256: images}
	switch {
	case binaryErr == nil:
		// After an error, the agent reads the script from its source, and reports what is wrong with it.
		h.release.ScriptSha256, _ = r.files.fetchFile(ctx, h.name, scriptFile, emit)
		h.release.OptionalImagesSha256 = r.fetchOptionalImages(ctx, h, emit)
	case ctx.Err() == nil:
		r.warnOnce(h, fmt.Sprintf("a host cannot download k3s %s, so its nodes download it directly: %v", version, binaryErr))
	}
}

// fetchOptionalImages returns the SHA-256 of the archive of images, or "" if nodes pull the images by themselves.
func (r *Release) fetchOptionalImages(ctx context.Context, h *hostSupply, emit func(*homelabv1.Event)) string {
	if !r.offersImages {
		return ""
	}
	digest, err := r.files.fetchFile(ctx, h.name, optionalImagesFile, emit)
	if err != nil && ctx.Err() == nil {
		r.warnOnce(h, fmt.Sprintf("a host cannot download the container images of k3s, so its nodes pull them directly: %v", err))
	}
	return digest
}

const sourceHint = "check k3s.version, k3s.source and the hosts' access to the internet"

// supplyGuest has a host copy the release into a guest, once the guest has booted and the host has the files.
func (r *Release) supplyGuest(ctx context.Context, guest string, g *guestSupply) {
	defer close(g.staged)
	h := g.host
	<-h.done
	select {
	case <-g.booted:
	case <-ctx.Done():
		return
	}

	want, err := r.run.guestWant(r.guests.get(guest))
	if err != nil || h.err != nil || cmp.Or(h.release.GetBinarySha256(), h.release.GetImagesSha256()) == "" {
		return
	}

	req := r.files.fetchRequest(h.name, "into:"+guest)
	req.Want = want
	req.K3S.Release = h.release
	// The join repeats a copy that failed, and reports its error.
	_, _ = r.files.sendRequest(ctx, req, r.eventForwarder(h, func(s *homelabv1.Step) bool { return s.GetGuest() == guest }))
}

// eventForwarder returns a receiver for the events of a host's work. It reports them as events of steps of the plan, because
// hlctl knows no other steps. Progress goes to the waiting steps that it concerns.
func (r *Release) eventForwarder(h *hostSupply, concerns func(*homelabv1.Step) bool) func(*homelabv1.Event) {
	return func(e *homelabv1.Event) {
		if e.GetKind() != homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS {
			e.Step = h.step
			r.run.emit(e)
			return
		}
		for _, s := range r.waiting.clone() {
			if concerns(s) {
				r.run.emit(&homelabv1.Event{
					Kind: e.GetKind(), Phase: action.Of(s.GetAction()).Phase, Step: s.GetId(), Guest: s.GetGuest(), Host: s.GetHost(), Text: e.GetText(),
				})
			}
		}
	}
}

// warnOnce sends a warning, unless another host has had the same.
func (r *Release) warnOnce(h *hostSupply, text string) {
	if _, said := r.warned.LoadOrStore(text, true); !said {
		r.run.emit(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: "warning", Step: h.step, Host: h.name, Text: text})
	}
}
