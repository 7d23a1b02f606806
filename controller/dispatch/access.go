package dispatch

import (
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// A guest accepts only the hosts that it has run on. Its present host can add its own key through the QEMU guest agent,
// but Rocky Linux and AlmaLinux block that. So a host that still has access adds the key over SSH.

// authorizeTimeout is longer than the agent's own timeout, so that the agent's answer arrives.
const authorizeTimeout = 30 * time.Second

// needsAuthorization reports whether a step logs in to a running guest that may not accept its host's key.
func (r *run) needsAuthorization(s *homelabv1.Step, rec records.Guest) bool {
	boots := s.GetAction() == homelabv1.Action_ACTION_BOOT
	adopts := s.GetAction() == homelabv1.Action_ACTION_ADOPT && !action.VariantOf(s).Renames()
	staysOff := r.VM(s).GetPower() != homelabv1.Power_POWER_RUNNING && r.StepOf(s.GetGuest(), homelabv1.Action_ACTION_BOOT) == nil
	if (!boots && !adopts) || staysOff {
		return false
	}

	isRejected := func(probe *homelabv1.GuestLook) bool {
		return probe.GetIdentity().GetUuid() == rec.UUID && probe.GetSshWhy() == assess.SSHAuth
	}
	rejected := slices.ContainsFunc(r.state.Hosts[s.GetHost()].Observation.GetLooks(), isRejected)
	return !rec.IsBeforeFirstBoot() && (rec.MovedFrom != "" || rejected)
}

// authorizeHost asks the other hosts, the guest's previous one first, to add the key of the step's host to the guest. It
// reports whether one has done so. A failure is no error, because the step then tries the guest agent and checks the login.
func (r *run) authorizeHost(ctx context.Context, s *homelabv1.Step, rec records.Guest, want *homelabv1.GuestWant) bool {
	here := r.state.Hosts[s.GetHost()].Observation
	if here == nil {
		return false
	}

	want = proto.CloneOf(want)
	want.KnownAddresses = slices.Concat(want.GetKnownAddresses(), rec.VMIn(here).GetAddresses()) // the lease may be new
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(r.state.Hosts)), func(host string) bool { return host == rec.MovedFrom })
	for _, host := range slices.Insert(others, 0, rec.MovedFrom) {
		observed := r.state.Hosts[host].Observation != nil
		if host == s.GetHost() || !observed {
			continue
		}

		step := &homelabv1.Step{
			Id: s.GetId(), Action: homelabv1.Action_ACTION_ADOPT, Host: host,
			Guest: s.GetGuest(), Vmid: s.GetVmid(), Uuid: s.GetUuid(), Generation: s.GetGeneration(),
		}
		if r.sendAuthorization(ctx, &agentv1.RunRequest{Fence: r.fence, Step: step, Want: want, AuthorizesKey: here.GetAgentKey()}) == nil {
			return true
		}
	}
	return false
}

func (r *run) sendAuthorization(ctx context.Context, req *agentv1.RunRequest) error {
	client, err := r.agentClient(req.GetStep().GetHost())
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, authorizeTimeout)
	defer cancel()
	_, err = fleet.RunStep(ctx, client, req, func(*homelabv1.Event) {})
	return err
}
