package vm

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/memorytest"
	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/loss"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/test/expect"
)

// scene is a host with one stopped VM, and a request for that VM. Its driver checks nothing, so only the agent's guards protect the VM.
type scene struct {
	driver.Full
	t      *testing.T
	keeper *intentKeeper
	req    *agentv1.RunRequest

	vm           *homelabv1.VirtualMachine // nil if it is gone
	otherVMIDs   []*homelabv1.ClusterVmid
	leavesVolume bool
	isDestroyed  bool
}

func newScene(t *testing.T, name string) *scene {
	pve := memorytest.NewSite(t.TempDir())
	pve.Lock()
	defer pve.Unlock()
	h := pve.AddHost(memorytest.HostConfig{Name: "pve1", Address: "127.0.0.1"})
	h.PowerOn()
	intents, err := step.OpenIntents(t.TempDir())
	expect.NoError(t, "open the intents", err)

	id := &homelabv1.Identity{Guest: name, Vmid: 201, Uuid: "uuid", Mark: "mark"}
	s := &scene{t: t, vm: &homelabv1.VirtualMachine{Vmid: 201, Uuid: "uuid", Mark: "mark", Readable: fact.Yes(""), Power: homelabv1.Power_POWER_STOPPED}}
	s.req = &agentv1.RunRequest{Step: &homelabv1.Step{Loss: loss.Of(s.vm)}, Want: &homelabv1.GuestWant{Identity: id}, Holder: id, Purge: true}
	s.keeper = &intentKeeper{site{driver: s, host: host.New(h.Root), guests: &guest.Finder{Driver: s}, intents: intents, now: time.Now}}
	return s
}

func (s *scene) Observe(context.Context, bool) (*driverv1.ObserveResponse, error) {
	seen := &driverv1.ObserveResponse{VmsKnown: fact.Yes(""), ClusterVmidsKnown: fact.Yes(""), ClusterVmids: s.otherVMIDs}
	if s.vm != nil {
		seen.Vms = append(seen.Vms, s.vm)
	}
	return seen, nil
}

func (s *scene) Inspect(context.Context, int32) (*driverv1.InspectResponse, error) {
	now := &driverv1.InspectResponse{VolumesKnown: fact.Yes(""), Vm: &homelabv1.VirtualMachine{Power: homelabv1.Power_POWER_ABSENT}}
	switch {
	case s.vm != nil: // an inspection is a later look, so it does not repeat what a test has changed
		now.Vm = &homelabv1.VirtualMachine{Uuid: "uuid", Mark: "mark", Readable: fact.Yes("")}
	case s.leavesVolume:
		now.Volumes = []*homelabv1.Volume{{Volid: "local:201/vm-201-disk-0.raw"}}
	}
	return now, nil
}

func (*scene) Config(context.Context, *homelabv1.Identity) ([]byte, error) { return nil, nil }

func (*scene) CheckDestroy(context.Context, *driverv1.CheckDestroyRequest) error { return nil }

func (s *scene) Destroy(context.Context, *driverv1.DestroyRequest, driver.Report) (*homelabv1.VirtualMachine, error) {
	s.vm = nil
	s.isDestroyed = true
	return &homelabv1.VirtualMachine{}, nil
}

func (s *scene) shutDownHost() {
	expect.NoError(s.t, "MkdirAll", os.MkdirAll(s.keeper.host.Path("run/nologin"), 0o755))
}

// addDisk adds a disk that the plan has not listed.
func (s *scene) addDisk(storage string) {
	s.vm.Volumes = append(s.vm.Volumes, &homelabv1.Volume{Slot: "scsi1", Volid: storage + ":201/vm-201-disk-1.raw"})
}

func ignoreEvent(*homelabv1.Event) {}

// obstacles are events after which no VM is destroyed, by a part of the error.
var obstacles = map[string]func(*scene){
	"ownership marker differs": func(s *scene) { s.vm.Mark = "another" },
	"is incomplete":            func(s *scene) { s.vm.HalfBuilt = true },
	"is running":               func(s *scene) { s.vm.Power = homelabv1.Power_POWER_RUNNING },
	"the plan did not list":    func(s *scene) { s.addDisk("local") },
	"shutting down":            (*scene).shutDownHost,
	"volume gone:": func(s *scene) {
		s.addDisk("gone")
		s.req.Step.Loss = loss.Of(s.vm)
	},
	"is in use on host pve2": func(s *scene) {
		s.vm = nil
		s.otherVMIDs = []*homelabv1.ClusterVmid{{Vmid: 201, Node: "pve2"}}
	},
	"must be rolled back first": func(s *scene) {
		expect.NoError(s.t, "write an intent", s.keeper.intents.Write(&homelabv1.Intent{Identity: &homelabv1.Identity{Vmid: 201, Uuid: "another"}}))
	},
}

func (s *scene) destroyGuest() error {
	_, err := (&destruction{intentKeeper: s.keeper}).destroy(s.t.Context(), s.req, ignoreEvent)
	return err
}

func (s *scene) freeDisk() error {
	_, err := (&placeholders{s.keeper}).free(s.t.Context(), s.req, ignoreEvent)
	return err
}

func (s *scene) mustRefuse(err error, text string) {
	s.t.Helper()
	expect.ErrorText(s.t, "the step", err, text)
	expect.Equal(s.t, "destroyed despite: "+text, s.isDestroyed, false)
}

func retainedUntil(until time.Time) string {
	return mark.RetainedDisk{Guest: "web", Until: until, UUID: "11111111-0000-4000-8000-000000000201"}.Name()
}

func TestAgentDestroysNoVMThatIsInDoubt(t *testing.T) {
	for name, destroy := range map[string]func(*scene) error{"web": (*scene).destroyGuest, retainedUntil(time.Unix(1, 0)): (*scene).freeDisk} {
		s := newScene(t, name)
		expect.NoError(t, "destroy "+name, destroy(s))
		expect.Equal(t, name+" is destroyed", s.isDestroyed, true)

		s = newScene(t, name)
		s.leavesVolume = true
		expect.ErrorText(t, "with a volume that stays", destroy(s), "no longer exists, but its volumes")

		for text, happen := range obstacles {
			s = newScene(t, name)
			happen(s)
			s.mustRefuse(destroy(s), text)
		}
	}
}

func TestRecreationIsRefusedBeforeItsFirstStep(t *testing.T) {
	for _, text := range []string{"ownership marker differs", "the plan did not list"} {
		s := newScene(t, "web")
		obstacles[text](s)
		s.mustRefuse((&destruction{intentKeeper: s.keeper}).checkRecreation(t.Context(), s.req, ignoreEvent), text)
	}
}

func TestGuestWithoutAnImageIsNotDestroyedForARecreation(t *testing.T) {
	s := newScene(t, "web")
	s.req.Purge = false
	s.req.Want.Hardware = &homelabv1.Hardware{SystemDisk: &homelabv1.Disk{}}
	s.mustRefuse(s.destroyGuest(), "does not say how guest web is created again")
}

func TestDiskIsFreedBeforeItsTimeOnlyByName(t *testing.T) {
	s := newScene(t, retainedUntil(time.Now().Add(time.Hour)))
	s.mustRefuse(s.freeDisk(), "retains a disk until")

	s.req.Named = true
	expect.NoError(t, "by name", s.freeDisk())
}

func TestTemplateIsRemovedOnlyIfItIsOneAndHasNoClones(t *testing.T) {
	s := newScene(t, mark.TemplateName(strings.Repeat("a", 64)))
	remove := func() error {
		_, err := s.keeper.removeVM(t.Context(), "prune", "template", &driverv1.DestroyRequest{Identity: s.req.GetHolder(), Loss: loss.Of(s.vm)}, ignoreEvent)
		return err
	}
	s.mustRefuse(remove(), "is not a template")

	s.vm.Template = true
	s.vm.LinkedClones = []string{"202"}
	s.mustRefuse(remove(), "linked clones")
}

func TestHostThatShutsDownKeepsAnEmptyPlaceholder(t *testing.T) {
	s := newScene(t, "web")
	s.shutDownHost()

	_, _, err := (&placeholders{s.keeper}).removePlaceholder(t.Context(), s.req, vmPair{placeholder: s.vm}, ignoreEvent)
	s.mustRefuse(err, "shutting down")
}
