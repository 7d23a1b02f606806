package controller

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
	"github.com/homeiac/homelab/test/expect"
)

const opRecreateOutdated = controllerv1.OperationKind_OPERATION_KIND_RECREATE_OUTDATED

var (
	oldDigest = strings.Repeat("1d", 32)
	newDigest = strings.Repeat("2e", 32)
)

// specWithUnpinnedImage returns a Spec whose image has a URL but no digest.
func specWithUnpinnedImage(n int) []byte {
	return bytes.Replace(fleettest.Spec(n), []byte(`{url: "file:///var/lib/homelab/noble.img", sha256: `+strings.Repeat("b", 64)+`}`), []byte(`{url: "http://images.lan/noble.img"}`), 1)
}

// fetchRequests returns the requests of the latest fetch steps, by host.
func (f *fakeFleet) fetchRequests() map[string]*agentv1.RunRequest {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := make(map[string]*agentv1.RunRequest)
	for name, a := range f.agents {
		for id, req := range a.requests {
			if strings.HasPrefix(id, "fetch/") && req.GetK3S() == nil {
				all[name] = req
			}
		}
	}
	return all
}

func (r *testController) runImageOperation(t *testing.T, kind controllerv1.OperationKind, newest bool) outcome {
	t.Helper()
	return r.sendApply(t.Context(), &controllerv1.ApplyRequest{Operation: &controllerv1.Operation{Kind: kind, Newest: newest}, Yes: true})
}

func TestImageNameHasOneDigestAcrossTheFleet(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	f.sourceDigest = oldDigest
	c := f.startController()

	c.apply(t.Context(), specWithUnpinnedImage(3), "", true).mustBeComplete(t)
	if f.sourceReads != 1 {
		t.Errorf("the source was read %d times", f.sourceReads)
	}

	readers := 0
	for host, req := range f.fetchRequests() {
		if req.GetWan() && req.GetImage().GetSha256() == "" {
			readers++
			continue
		}
		if req.GetImage().GetSha256() != oldDigest {
			t.Errorf("%s: req.Image.Sha256 = %v, want %v", host, req.GetImage().GetSha256(), oldDigest)
		}
		if len(req.GetImagePeers()) == 0 {
			t.Errorf("%s: req.ImagePeers is empty, want at least one", host)
		}
		if got := req.GetImage().GetVerification(); got != homelabv1.Verification_VERIFICATION_NO {
			t.Errorf("%s: req.Image.Verification = %v, want VERIFICATION_NO", host, got)
		}
	}
	if readers != 1 {
		t.Errorf("%d hosts read the source without a digest", readers)
	}

	// The URL serves another file now. A new host gets the file to which the image name was resolved.
	f.sourceDigest = newDigest
	c.apply(t.Context(), specWithUnpinnedImage(4), "", true).mustBeComplete(t)
	req := f.fetchRequests()["pve4"]
	if req.GetImage().GetSha256() != oldDigest {
		t.Errorf("req.Image.Sha256 = %v, want %v", req.GetImage().GetSha256(), oldDigest)
	}
	if req.GetWan() {
		t.Error("req.Wan = true, want false")
	}

	status, err := c.viewer.Status(t.Context(), &controllerv1.StatusRequest{Fresh: true})
	if err != nil {
		t.Fatalf("Status: %v", err)
	}
	if len(status.GetImages()) != 4 {
		t.Fatalf("status.Images = %v, want 4 of them", status.GetImages())
	}
	for _, i := range status.GetImages() {
		if i.GetSha256() != oldDigest {
			t.Errorf("Sha256 = %v, want %v", i.GetSha256(), oldDigest)
		}
		if !i.GetCurrent() {
			t.Error("the image is outdated, want it current")
		}
		if i.GetBytes() != i.GetDoneBytes() {
			t.Errorf("Bytes = %v, want %v", i.GetBytes(), i.GetDoneBytes())
		}
		if i.GetVerification() != homelabv1.Verification_VERIFICATION_NO {
			t.Errorf("Verification = %v, want VERIFICATION_NO", i.GetVerification())
		}
	}
}

func TestNewestResolvesANameAnewAndLeavesGuestsAsTheyAre(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	f.sourceDigest = oldDigest
	c := f.startController()
	c.apply(t.Context(), specWithUnpinnedImage(3), "", true).mustBeComplete(t)
	before, err := c.Store.Guests.All(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	f.sourceDigest = newDigest
	c.runImageOperation(t, controllerv1.OperationKind_OPERATION_KIND_FETCH_IMAGES, true).mustBeComplete(t)
	images, err := c.Store.Images.All(t.Context(), store.FirstSpec)
	if err != nil {
		t.Fatalf("Images.All: %v", err)
	}
	if images["noble"].SHA256 != newDigest {
		t.Errorf("images[noble].SHA256 = %v, want %v", images["noble"].SHA256, newDigest)
	}
	after, err := c.Store.Guests.All(t.Context())
	if err != nil {
		t.Fatalf("Guests.All: %v", err)
	}
	if after["k3s-1"].ImageSHA256 != oldDigest {
		t.Errorf("after[k3s-1].ImageSHA256 = %v, want %v", after["k3s-1"].ImageSHA256, oldDigest)
	}
	if after["k3s-1"].Generation != before["k3s-1"].Generation {
		t.Errorf("after[k3s-1].Generation = %v, want %v", after["k3s-1"].Generation, before["k3s-1"].Generation)
	}
	if o := c.apply(t.Context(), specWithUnpinnedImage(3), "", true); len(o.plan.GetSteps()) != 0 {
		t.Errorf("apply does something: %v", o.plan)
	}

	// A recreated guest gets its original image, as long as a host has that image.
	f.mu.Lock()
	f.agents["pve3"].vms[203].power = homelabv1.Power_POWER_STOPPED
	f.mu.Unlock()
	c.apply(t.Context(), specWithUnpinnedImage(3), "", true).mustBeComplete(t)
	if req := f.agents["pve3"].requests["create/pve3/k3s-3"]; req.GetWant().GetImage().GetSha256() != oldDigest {
		t.Errorf("recreated from %v", req.GetWant().GetImage())
	}

	// Both are needed now, so nothing is pruned.
	if o := c.runImageOperation(t, controllerv1.OperationKind_OPERATION_KIND_PRUNE_IMAGES, false); len(o.plan.GetSteps()) != 0 {
		t.Errorf("pruned: %v", o.plan)
	}
}

// outdatedFleet has three servers of an image that is replaced at its source, and resolved again.
func outdatedFleet(t *testing.T) (*fakeFleet, *testController) {
	t.Helper()
	f := newFleet(t, hostNames(3)...)
	f.sourceDigest = oldDigest
	c := f.startController()
	c.apply(t.Context(), specWithUnpinnedImage(3), "", true).mustBeComplete(t)
	f.sourceDigest = newDigest
	c.runImageOperation(t, controllerv1.OperationKind_OPERATION_KIND_FETCH_IMAGES, true).mustBeComplete(t)
	f.steps = nil
	return f, c
}

// outdatedGuests returns the guests that status shows as waiting for a new system disk.
func (r *testController) outdatedGuests(t *testing.T) (names []string) {
	t.Helper()
	status, err := r.viewer.Status(t.Context(), &controllerv1.StatusRequest{Fresh: true, Looks: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range status.GetGuests() {
		if g.GetOutdated() {
			names = append(names, g.GetName())
		}
	}
	return names
}

func TestOutdatedGuestsAreRecreatedOneAfterTheOther(t *testing.T) {
	t.Parallel()
	f, c := outdatedFleet(t)
	if got := c.outdatedGuests(t); len(got) != 3 {
		t.Errorf("before: outdated are %v", got)
	}

	c.runOperation(t, opRecreateOutdated, "k3s-2").mustBeComplete(t) // tried on one first
	if got := c.outdatedGuests(t); !slices.Equal(got, []string{"k3s-1", "k3s-3"}) {
		t.Errorf("after the first: outdated are %v", got)
	}

	c.runOperation(t, opRecreateOutdated, "").mustBeComplete(t)
	f.mustBeHealthy(3, 3)
	if got := c.outdatedGuests(t); len(got) != 0 {
		t.Errorf("after all: outdated are %v", got)
	}

	for i, host := range hostNames(3) {
		req := f.agents[host].requests[fmt.Sprintf("create/%s/k3s-%d", host, i+1)]
		if got := req.GetWant().GetImage().GetSha256(); got != newDigest {
			t.Errorf("%s: req.Want.Image.Sha256 = %v, want %v", host, got, newDigest)
		}
		if req.GetStep().GetGeneration() != 2 {
			t.Errorf("%s: req.Step.Generation = %v, want 2", host, req.GetStep().GetGeneration())
		}
	}
	order := []string{"join/pve2/k3s-2", "soak/pve2/k3s-2", "stop/pve1/k3s-1", "join/pve1/k3s-1", "soak/pve1/k3s-1", "stop/pve3/k3s-3"}
	if got := xslices.Filter(f.steps, func(id string) bool { return slices.Contains(order, id) }); !slices.Equal(got, order) {
		t.Errorf("order of steps = %v, want %v", got, order)
	}

	calls := f.calls
	c.runOperation(t, opRecreateOutdated, "").mustPlanNothing(t)
	if f.calls != calls {
		t.Errorf("again: calls = %v, want %v", f.calls, calls)
	}
}

func TestImageFetchedWithAFileThatIsNotAppliedLeadsToThatApply(t *testing.T) {
	t.Parallel()
	f, c := outdatedFleet(t)
	f.sourceDigest = strings.Repeat("e", 64)
	edited := bytes.Replace(specWithUnpinnedImage(3), []byte("noble.img"), []byte("next.img"), 1)
	fetch := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_FETCH_IMAGES}

	for _, o := range []outcome{
		c.sendApply(t.Context(), &controllerv1.ApplyRequest{Spec: edited, Operation: fetch, Yes: true}),
		c.runOperation(t, opRecreateOutdated, ""),
	} {
		if fixes := remediation.FromProtos(o.plan.GetNotes()[0].GetWaysOut()); len(fixes) == 0 || fixes[0].Command != remediation.Apply {
			t.Errorf("the first way out is not the apply: %v", o.plan.GetNotes())
		}
	}

	c.apply(t.Context(), edited, "", true)
	c.runOperation(t, opRecreateOutdated, "").mustBeComplete(t)
}

func TestRecreationOfOutdatedGuestsStopsAtFirstFailure(t *testing.T) {
	t.Parallel()
	f, c := outdatedFleet(t)
	f.fail = func(s *homelabv1.Step) error {
		if s.GetAction() == homelabv1.Action_ACTION_BOOT {
			return errdefs.Errorf(errdefs.ErrRefused, "cloud-init failed")
		}
		return nil
	}

	for range 2 {
		o := c.runOperation(t, opRecreateOutdated, "")
		if o.err == nil && o.summary.GetFailed() == 0 && o.summary.GetSkipped() == 0 {
			t.Errorf("summary = %v, want a failed or skipped step", o.summary)
		}
	}
	if slices.ContainsFunc(f.steps, func(id string) bool { return strings.HasPrefix(id, "stop/") && id != "stop/pve1/k3s-1" }) {
		t.Errorf("steps = %v, want only k3s-1 stopped", f.steps)
	}

	f.fail = nil
	for range 2 { // the interrupted recreation is finished first
		c.runOperation(t, opRecreateOutdated, "")
	}
	f.mustBeHealthy(3, 3)
	if got := c.outdatedGuests(t); len(got) != 0 {
		t.Errorf("outdated are %v", got)
	}
}

func TestRecreationOfOutdatedGuestsResumesAfterAnyInterruption(t *testing.T) {
	t.Parallel()
	for _, verb := range []string{"save", "stop", "leave", "destroy", "create", "start", "join"} {
		t.Run(verb, func(t *testing.T) {
			t.Parallel()
			f, c := outdatedFleet(t)
			killed := false
			f.stepHook = func(when, _ string, s *homelabv1.Step) {
				if when == "after" && s.GetGuest() == "k3s-2" && verbOf(s) == verb && !killed {
					killed = true
					c.end()
				}
			}

			c.runOperation(t, opRecreateOutdated, "")
			if !killed {
				t.Fatal("never came to it")
			}

			c.kill()
			c = f.startController()
			for runs := 0; len(c.outdatedGuests(t)) > 0; runs++ {
				if o := c.runOperation(t, opRecreateOutdated, ""); runs == 2 {
					t.Fatalf("still outdated: %v; %v, %v", c.outdatedGuests(t), o.err, o.plan)
				}
			}

			f.mustBeHealthy(3, 3)
			for i, host := range hostNames(3) {
				rec := c.guestRecord(t, fmt.Sprintf("k3s-%d", i+1))
				if rec.ImageSHA256 != newDigest {
					t.Errorf("%s: rec.ImageSHA256 = %v, want %v", host, rec.ImageSHA256, newDigest)
				}
				if rec.Generation != 2 {
					t.Errorf("%s: rec.Generation = %v, want 2", host, rec.Generation)
				}
			}
		})
	}
}

func TestRecreatedGuestKeepsItsImageWhenTheSpecHasAnotherDigest(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(3), "", true).mustBeComplete(t)
	f.mu.Lock()
	f.agents["pve3"].vms[203].power = homelabv1.Power_POWER_STOPPED
	f.mu.Unlock()
	c.apply(t.Context(), bytes.Replace(fleettest.Spec(3), []byte(strings.Repeat("b", 64)), []byte(newDigest), 1), "", true).mustBeComplete(t)
	for _, step := range []string{"save", "destroy", "create"} {
		if req := f.agents["pve3"].requests[step+"/pve3/k3s-3"]; req.GetWant().GetImage().GetSha256() != strings.Repeat("b", 64) {
			t.Errorf("%s is told of %v", step, req.GetWant().GetImage())
		}
	}
}

func TestRecreationUsesTheCurrentImageIfNoHostHasTheOldOne(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	f.sourceDigest = oldDigest
	c := f.startController()
	c.apply(t.Context(), specWithUnpinnedImage(3), "", true).mustBeComplete(t)
	f.sourceDigest = newDigest
	c.runImageOperation(t, controllerv1.OperationKind_OPERATION_KIND_FETCH_IMAGES, true).mustBeComplete(t)

	f.mu.Lock()
	for _, a := range f.agents {
		a.images = slices.DeleteFunc(a.images, func(i *homelabv1.ImageCopy) bool { return i.GetSha256() == oldDigest })
	}
	f.agents["pve3"].vms[203].power = homelabv1.Power_POWER_STOPPED
	f.mu.Unlock()

	o := c.apply(t.Context(), specWithUnpinnedImage(3), "", true)
	o.mustBeComplete(t)
	req := f.agents["pve3"].requests["create/pve3/k3s-3"]
	if got := req.GetWant().GetImage().GetSha256(); got != newDigest {
		t.Errorf("req.Want.Image.Sha256 = %v, want %v", got, newDigest)
	}
	expect.Contains(t, req.GetStep().GetReason(), "not on any reachable host")
}

func TestGuestIsNotDestroyedWhenNeitherImageIsAvailable(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	f.sourceDigest = oldDigest
	c := f.startController()
	c.apply(t.Context(), specWithUnpinnedImage(3), "", true).mustBeComplete(t)

	f.sourceDigest = newDigest // and nobody said --newest
	f.mu.Lock()
	for _, a := range f.agents {
		a.images = nil
	}
	vm := f.agents["pve3"].vms[203]
	vm.power = homelabv1.Power_POWER_STOPPED
	f.mu.Unlock()

	o := c.apply(t.Context(), specWithUnpinnedImage(3), "", true)
	if o.summary.GetFailed() != 1 {
		t.Errorf("failed steps = %v, want 1", o.summary.GetFailed())
	}
	expect.Contains(t, o.failures(), newDigest, oldDigest)
	if f.agents["pve3"].vms[203] != vm {
		t.Error("it was destroyed")
	}
}

func TestListedImageIsResolvedAgainOnceNoHostHasItsBuild(t *testing.T) {
	t.Parallel()
	listed := func(n int) []byte {
		return bytes.Replace(specWithUnpinnedImage(n), []byte(`noble.img"`), []byte(`noble.img", checksums: "http://images.lan/SHA256SUMS"`), 1)
	}
	f := newFleet(t, hostNames(3)...)
	f.sourceDigest = oldDigest
	c := f.startController()
	c.apply(t.Context(), listed(1), "", true).mustBeComplete(t)

	f.sourceDigest = newDigest
	c.apply(t.Context(), listed(2), "", true).mustBeComplete(t)
	if got := f.fetchRequests()["pve2"].GetImage().GetSha256(); got != oldDigest {
		t.Errorf("pve1 has the first build, but pve2 got %s", got)
	}

	f.mu.Lock()
	for _, a := range f.agents {
		a.images = nil
	}
	f.mu.Unlock()
	o := c.apply(t.Context(), listed(3), "", true)
	o.mustBeComplete(t)
	if got := f.agents["pve3"].requests["create/pve3/k3s-3"].GetWant().GetImage().GetSha256(); got != newDigest {
		t.Errorf("created from %s", got)
	}

	planned := f.fetchRequests()["pve3"].GetStep().GetReason()
	told := o.notes()
	expect.Contains(t, planned, "no host has the previously downloaded build")
	expect.Contains(t, told, "has a new file")

	if o := c.apply(t.Context(), listed(3), "", true); len(o.plan.GetSteps()) != 0 {
		t.Errorf("the next apply does something: %v", o.plan)
	}
}

func TestFaultySourceIsReadByOneHostOnly(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	f.sourceError = "it is an HTML page, not an image"
	c := f.startController()
	o := c.apply(t.Context(), specWithUnpinnedImage(3), "", true)
	if f.sourceReads != 1 {
		t.Errorf("read = %v, want 1", f.sourceReads)
	}
	if o.summary.GetFailed() != 3 {
		t.Errorf("failed steps = %v, want 3", o.summary.GetFailed())
	}
	if o.summary.GetDone() != 1 {
		t.Errorf("done steps = %v, want only the step that enables snippets", o.summary.GetDone())
	}
	if text := o.failures(); strings.Count(text, "HTML page") != 3 {
		t.Errorf("want the source's fault in all 3 failures, got:\n%s", text)
	}
}

func TestGuestsOfOneImageOnAHostAreClonedFromOneTemplate(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(2)...)
	c := f.startController()
	text := fleettest.Spec(2)
	for i := 1; i <= 2; i++ {
		line := fmt.Sprintf("  web-%d: {host: pve1, vmid: %d, onUnhealthy: recreate, networks: [{network: lan, ip: 10.0.0.%d/24}]}\nk3s:", i, 250+i, 50+i)
		text = bytes.Replace(text, []byte("k3s: {version"), []byte(line+" {version"), 1)
	}

	c.apply(t.Context(), text, "", true).mustBeComplete(t)
	template := f.agents["pve1"].vms[9000]
	digest := strings.Repeat("b", 64)
	if template == nil {
		t.Fatal("template is missing")
	}
	if want := mark.TemplateName(digest); template.id.GetGuest() != want {
		t.Fatalf("template.id.Guest = %v, want %v", template.id.GetGuest(), want)
	}

	for _, name := range []string{"k3s-1", "web-1", "web-2"} {
		want := f.agents["pve1"].requests["create/pve1/"+name].GetWant()
		if want.GetClone() != homelabv1.CloneKind_CLONE_KIND_LINKED {
			t.Errorf("%s: requested Clone = %v, want CLONE_KIND_LINKED", name, want.GetClone())
		}
		if want.GetTemplate().GetUuid() != template.id.GetUuid() {
			t.Errorf("%s: requested Template.Uuid = %v, want %v", name, want.GetTemplate().GetUuid(), template.id.GetUuid())
		}
		if want.GetTemplate().GetMark() != template.id.GetMark() {
			t.Errorf("%s: requested Template.Mark = %v, want %v", name, want.GetTemplate().GetMark(), template.id.GetMark())
		}
		if want.GetImage().GetSha256() != digest {
			t.Errorf("%s: requested Image.Sha256 = %v, want %v", name, want.GetImage().GetSha256(), digest)
		}
	}
	if f.agents["pve2"].requests["create/pve2/k3s-2"].GetWant().GetTemplate() != nil {
		t.Error("the only guest of a host is cloned")
	}

	if o := c.apply(t.Context(), text, "", true); len(o.plan.GetSteps()) != 0 {
		t.Errorf("second plan = %v, want no steps", o.plan)
	}

	// A template is not a guest, so an operation cannot name it.
	if o := c.runOperation(t, opDelete, mark.TemplateName(digest), mark.TemplateName(digest)); o.err == nil {
		t.Errorf("deleted as a guest: %v", o.summary)
	}

	// The Spec has another digest now. The guest is still recreated from the template of its own image.
	f.mu.Lock()
	f.agents["pve1"].vms[251].power = homelabv1.Power_POWER_STOPPED
	f.agents["pve1"].images = nil
	f.agents["pve2"].images = nil
	f.mu.Unlock()
	c.apply(t.Context(), bytes.Replace(text, []byte(digest), []byte(newDigest), 1), "", true).mustBeComplete(t)
	want := f.agents["pve1"].requests["create/pve1/web-1"].GetWant()
	if want.GetTemplate().GetUuid() != template.id.GetUuid() {
		t.Errorf("requested Template.Uuid = %v, want %v", want.GetTemplate().GetUuid(), template.id.GetUuid())
	}
	if got := want.GetIdentity().GetGeneration(); got != 2 {
		t.Errorf("requested Identity.Generation = %v, want 2", got)
	}
}

func TestPruneRemovesATemplateAndAFileThatNobodyNeeds(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(2)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(2), "", true).mustBeComplete(t)

	f.mu.Lock()
	id := identityOf(c, storeTemplate(oldDigest, 9005))
	f.agents["pve1"].vms[9005] = &fakeVM{id: id, name: "hl-template-old", power: homelabv1.Power_POWER_STOPPED, template: true, hw: &homelabv1.Hardware{}}
	f.agents["pve1"].vms[9006] = &fakeVM{id: &homelabv1.Identity{Uuid: "x", Mark: id.GetMark()}, name: "a copy", power: homelabv1.Power_POWER_STOPPED, template: true, hw: &homelabv1.Hardware{}}
	f.agents["pve2"].images = append(f.agents["pve2"].images, &homelabv1.ImageCopy{Name: "noble", Storage: "local", Sha256: newDigest, Bytes: 5})
	f.mu.Unlock()

	o := c.runImageOperation(t, controllerv1.OperationKind_OPERATION_KIND_PRUNE_IMAGES, false)
	o.mustBeComplete(t)
	if o.summary.GetDone() != 2 {
		t.Errorf("done steps = %v, want 2", o.summary.GetDone())
	}
	if f.agents["pve1"].vms[9005] != nil {
		t.Errorf("pve1.vms[9005] = %v, want nil", f.agents["pve1"].vms[9005])
	}
	if f.agents["pve1"].vms[9006] == nil {
		t.Error("pve1.vms[9006] is missing")
	}
	if len(f.agents["pve2"].images) != 1 {
		t.Errorf("pve2.images = %v, want one", f.agents["pve2"].images)
	}
	if len(f.agents["pve1"].images) != 1 {
		t.Errorf("pve1.images = %v, want one", f.agents["pve1"].images)
	}
}

func storeTemplate(digest string, vmid int32) records.Guest {
	return records.Guest{Name: mark.TemplateName(digest), VMID: vmid, UUID: fmt.Sprintf("55555555-0000-4000-8000-%012d", vmid), Generation: 1}
}

// The image was fetched in advance, for a Spec that has not been applied yet.
func TestImageFetchedAheadIsCurrent(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(1)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(1), "", true).mustBeComplete(t)

	f.sourceDigest = newDigest
	ahead := bytes.Replace(specWithUnpinnedImage(1), []byte("images:\n"), []byte("images:\n  ahead: {url: \"http://images.lan/ahead.img\"}\n"), 1)
	c.sendApply(t.Context(), &controllerv1.ApplyRequest{
		Spec: ahead, Yes: true,
		Operation: &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_FETCH_IMAGES, Images: []string{"ahead"}, Host: "pve1"},
	}).mustBeComplete(t)

	status, err := c.viewer.Status(t.Context(), &controllerv1.StatusRequest{Fresh: true})
	if err != nil {
		t.Fatal(err)
	}

	seen := 0
	for _, i := range status.GetImages() {
		if i.GetName() == "ahead" {
			seen++
			if !i.GetCurrent() {
				t.Errorf("older than what its name stands for: %v", i)
			}
		}
	}
	if seen != 1 {
		t.Errorf("images = %v, want one named ahead", status.GetImages())
	}
}
