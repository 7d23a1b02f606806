package vm

import (
	"context"
	"os"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// placeSnippet writes the missing user-data of a VM that Proxmox has moved or restored here, or removes that of a VM that it has
// moved away.
func (s *site) placeSnippet(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	volid := req.GetStep().GetSnippet()
	if req.GetStep().GetTarget() != "" {
		removed, err := s.removeSnippetOfMovedVM(ctx, req.GetWant(), volid, e)
		if err != nil {
			return nil, err
		}
		if !removed {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "%s was not removed, because another VM uses it, or it was written for another VM\nif no VM needs it, run on this host: pvesm free %[1]s", volid)
		}
		return step.Done(true, "removed %s", volid), nil
	}

	want := req.GetWant()
	vm, err := s.guests.VM(ctx, want.GetIdentity())
	if err != nil {
		return nil, err
	}
	// The record may be outdated. With a wrong hostname or instance-id, cloud-init would change the guest at its next boot.
	if agent := s.guests.Agent(vm); agent != nil && want.GetTakesBack() {
		if system, err := guest.ReadSystem(ctx, agent, want.GetIdentity()); err == nil {
			want = guest.WithLearned(want, &agentv1.Learned{NodeName: system.NodeName(want), DiskUuid: system.DiskUUID, DiskGeneration: system.DiskGeneration})
		}
	}

	if err := s.restoreSnippets(ctx, vm, want, e); err != nil {
		return nil, err
	}
	return step.Done(true, "wrote %s", volid), nil
}

// removeSnippetOfMovedVM removes the user-data and the private host key of a guest whose VM has left this host, and reports
// whether the snippet is gone. It keeps a snippet that is not the guest's, is on shared storage, or is still in use.
func (s *site) removeSnippetOfMovedVM(ctx context.Context, want *homelabv1.GuestWant, volid string, e step.Emit) (gone bool, err error) {
	id := want.GetIdentity()
	own := mark.OwnSnippet([]string{volid}, id.GetFleet(), id.GetGeneration())
	if own.Volume == "" {
		return false, nil
	}
	snip, st, err := s.unusedSnippet(ctx, volid)
	if snip == nil {
		return false, err
	}
	if _, err := os.Stat(snip.metaDataFile().local); err == nil && !snip.belongsTo(want) {
		return false, nil
	}

	if !st.GetShared() {
		if err := snip.remove(e); err != nil {
			return false, err
		}
	}
	// The key goes last, because the planner takes it as the proof that this agent wrote the snippet.
	return !st.GetShared(), s.guests.Keys.RemoveHostKeys(own.HostKeyNames(s.fleet, id.GetGuest(), id.GetGeneration())...)
}

// unusedSnippet returns a snippet with its storage, or nil if a VM on this host may use it.
func (s *site) unusedSnippet(ctx context.Context, volid string) (*snippet, *homelabv1.Storage, error) {
	_, seen, err := s.guests.FindAnyVM(ctx, 0) // only the list of all VMs counts
	if err != nil || slices.ContainsFunc(seen.GetVms(), func(vm *homelabv1.VirtualMachine) bool {
		return !fact.IsYes(vm.GetReadable()) || slices.Contains(vm.GetSnippets(), volid)
	}) {
		return nil, nil, err
	}
	storage, file := parse.Snippet(volid)
	st, err := host.UsableStorage(s.observe(), storage, "snippets")
	if err != nil {
		return nil, nil, err
	}
	snip := s.snippetOn(st, file)
	return &snip, st, nil
}

// sweep removes the snippets and host keys that the step names. A snippet that a VM uses by now stops it.
func (s *site) sweep(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	for _, volid := range req.GetStep().GetSweptSnippets() {
		snip, _, err := s.unusedSnippet(ctx, volid)
		switch _, file := parse.Snippet(volid); {
		case err != nil:
			return nil, err
		case snip == nil || !strings.HasPrefix(file, "hl-"+s.fleet+"-"):
			return nil, errdefs.Errorf(errdefs.ErrRefused, "%s was not removed, because a VM uses it, or it does not belong to this fleet; for a new plan, run the same command again", volid)
		}
		if err := snip.remove(e); err != nil {
			return nil, err
		}
	}

	if err := s.guests.Keys.RemoveHostKeys(req.GetStep().GetSweptKeys()...); err != nil {
		return nil, err
	}
	return step.Done(true, "removed the snippets and host keys of deleted guests"), nil
}
