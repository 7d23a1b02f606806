package osupdate

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/guestos/packages"
	"github.com/homeiac/homelab/internal/pve/fencing"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// reboot begins the host's reboot, and returns before the host goes down.
func (u *Updater) reboot(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	ending := req.GetStep().GetBootId()
	current := u.host.BootID()
	switch {
	case ending == "":
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "the step has no boot ID")
	case current == "":
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "the current boot ID cannot be read")
	case current != ending:
		return step.Done(false, "the host has already rebooted"), nil
	}

	in, h, err := u.inspectHost(ctx)
	if h.Rebooting { // pve-cluster may have stopped already
		return step.Done(false, "the host is already rebooting"), nil
	}
	if err != nil {
		return nil, err
	}
	if why := h.ModuleAdvice(); why != "" {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "%s", why)
	}
	switch allowed := checkReboot(u.name, in); {
	case fact.IsNo(allowed):
		return nil, errdefs.Errorf(errdefs.ErrRefused, "%s", allowed.GetReason())
	case fact.IsUnknown(allowed):
		return nil, errdefs.Unknownf("%s", allowed.GetReason())
	}

	err = e.Call(step.CallHost, []string{"reboot"}, func() (int, error) {
		_, err := u.hostMachine().run(ctx, scriptTimeout, packages.RebootScript())
		return 0, err
	})
	if err != nil {
		return nil, err
	}
	return step.Done(true, "started the reboot"), nil
}

// checkReboot says whether the host may go down now. Without HA, a lost quorum only keeps VMs from
// starting, and two hosts could never reboot.
func checkReboot(name string, in *homelabv1.HostInspection) *homelabv1.Fact {
	votes := in.GetVotes()
	alone := fact.IsYes(votes.GetKnown()) && votes.GetTotal() == votes.GetOwn() // no other host runs that could reset itself
	needsQuorum := votes != nil && !alone && fencing.MayFenceOtherHost(in)
	hasQDevice := slices.ContainsFunc(in.GetProviders(), func(p *homelabv1.Provider) bool { return p.GetStorage() == "" && fact.IsYes(p.GetHere()) })

	switch left := fencing.VotesLeft(votes, hasQDevice); {
	case len(in.GetCephServices()) > 0:
		return fact.Nof("the host runs Ceph services (%s), which need their own checks; %v", human.Abbreviate(in.GetCephServices(), 3), remediation.Drain.To("to drain the host before you reboot it manually", name))
	case needsQuorum && !fact.IsYes(votes.GetKnown()):
		return fact.Unknown("HA is in use, and it is not known whether the other hosts keep their quorum: " + votes.GetKnown().GetReason())
	case needsQuorum && left < votes.GetNeeded():
		return fact.Nof("the other hosts have %d of the %d votes that a quorum needs, so HA would reset them; start another host, or add a QDevice", left, votes.GetNeeded())
	case in.GetBusy() != "":
		return fact.No(in.GetBusy())
	}
	return fact.Yes("")
}
