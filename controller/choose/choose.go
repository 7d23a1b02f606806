// Package choose completes a short Spec. It asks the hosts which addresses are in use and which release a channel of
// k3s has, and calls the pure package resolve until no key is open.
package choose

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/resolve"
	"github.com/homeiac/homelab/controller/specs"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// Chooser completes the requests of one controller. The caller must set both exported fields.
type Chooser struct {
	*fleet.Fleet
	// Go runs a function in the background. Its context ends with the controller.
	Go func(func(life context.Context))

	channels channelCache
	probed   atomic.Pointer[probeResults]
}

// Complete gives a request with a short Spec the complete one. It supplies package resolve with the facts, and with the
// answers that it needs from the network. sshKeys are those of the caller.
func (c *Chooser) Complete(ctx context.Context, req *request.Request, sshKeys []string) error {
	short := req.Spec
	if short.Open == nil {
		return nil
	}

	mem, err := c.ReadRecords(ctx, short)
	if err != nil {
		return err
	}
	in := c.resolveInput(short, mem)
	if own := mem.Specs.Own; req.Options.Op == nil && own.Destroyed && mem.Specs.HasNothingLeft(own, in.Now) {
		in.Last = withoutK3sVersion(in.Last) // a new cluster starts with the channel's release; a restore needs the old one
	}
	in.Tentative = req.Is(assess.OpTakeBack)
	if len(sshKeys) > 0 {
		if in.SSHKeys, err = spec.PublicKeys(strings.Join(sshKeys, "\n")); err != nil {
			return errdefs.Errorf(errdefs.ErrInvalid, "the caller's SSH key %w", err)
		}
	}

	targets := c.fleetTargets(ctx, short)
	setHosts(&in, c.Observer.Cached(ctx, targets))
	result := resolve.Resolve(in)
	if !result.IsSettled() || len(result.Surplus) > 0 {
		hosts := c.Observer.Observe(ctx, targets)
		setHosts(&in, hosts)
		if result, err = c.resolveFully(ctx, in, hosts); err != nil {
			return err
		}
	}

	sp, faults := short.Complete(result.Choices)
	if len(faults) > 0 {
		return specs.Invalid(faults)
	}
	req.Spec = sp
	req.Defaulting = &request.Defaulting{Choices: result.Choices, BaseSpec: mem.LastSpec, New: result.New, Notes: result.Notes}

	shown := short.Warnings // by hlctl
	if len(result.New) == 0 && in.Last != nil {
		shown = slices.Concat(shown, in.Last.Warnings)
	}
	req.Defaulting.Notes = append(req.Defaulting.Notes, newWarnings(shown, sp)...)
	if len(result.Surplus) > 0 {
		req.Options.Delete = result.Surplus
	}
	return nil
}

// resolveInput returns the stored data from which values are assigned automatically.
func (c *Chooser) resolveInput(short *spec.Spec, mem fleet.Stored) resolve.Input {
	in := resolve.Input{
		Spec: short, Last: mem.LastSpec, Written: mem.Specs.Own.Written, Records: mem.Guests, Images: mem.Images, GuestsOfOtherSpecs: mem.GuestsOfOtherSpecs(short), Others: mem.Others,
		Removed: mem.Removed, Drained: mem.Drained, VerifyMark: c.Verifier(mem), Now: c.Now(),
	}
	for _, other := range mem.Specs.Others(short) {
		in.Reserved = append(in.Reserved, other.Endpoint)
	}
	return in
}

// fleetTargets returns the hosts of a Spec, and all others that ever answered.
func (c *Chooser) fleetTargets(ctx context.Context, sp *spec.Spec) []fleet.Target {
	targets := c.Targets(ctx, sp)
	gossiped := c.Observer.AgentPeers()
	for name, s := range c.Observer.All() {
		if _, listed := gossiped[name]; !listed && sp.Hosts[name] == nil && !s.LastSeen.IsZero() {
			targets = append(targets, fleet.Target{Name: name})
		}
	}
	return targets
}

func setHosts(in *resolve.Input, hosts map[string]fleet.HostState) {
	in.Hosts = make(map[string]inventory.Observed, len(hosts))
	for name, s := range hosts {
		if !s.LastSeen.IsZero() { // the gossip also lists agents whose certificates are revoked
			in.Hosts[name] = s.Observed()
		}
		if at, err := netip.ParseAddrPort(s.Address); err == nil {
			in.Reserved = append(in.Reserved, at.Addr().String())
		}
	}
}

// resolveFully calls package resolve until it needs no more answers. Each round settles at least one question, so the loop ends.
func (c *Chooser) resolveFully(ctx context.Context, in resolve.Input, hosts map[string]fleet.HostState) (result resolve.Result, err error) {
	in.InUse = map[netip.Addr]bool{}
	in.Unprobed = map[string]string{}

	for ctx.Err() == nil {
		result = resolve.Resolve(in)
		switch questions := result.Questions.String(); {
		case questions != "":
			return result, errdefs.Errorf(errdefs.ErrInvalid, "nothing was changed, because some values cannot be assigned automatically:\n  %v",
				remediation.Text{Words: strings.ReplaceAll(questions, "\n", "\n  "), Fixes: result.Questions.Fixes})
		case len(result.Needs.Probes) > 0:
			c.answerProbes(ctx, result.Needs.Probes, hosts, &in.Answers)
		case result.Needs.Channel != "":
			if err = c.answerVersion(ctx, &in, result); err != nil {
				return result, err
			}
		case result.Needs.GuestProbes:
			if in.GuestFacts, err = c.probeGuests(ctx, in.Spec, result.Choices); err != nil {
				return result, err
			}
		default:
			return result, nil
		}
	}
	return result, ctx.Err()
}

// probeGuests probes the guests of a short Spec, on the hosts assigned to them so far.
func (c *Chooser) probeGuests(ctx context.Context, short *spec.Spec, choices *spec.Choices) (*resolve.GuestFacts, error) {
	sp, faults := short.Complete(choices)
	if len(faults) > 0 {
		return nil, specs.Invalid(faults)
	}
	w, err := c.Observe(ctx, sp, fleet.PlanOptions{}, false)
	if err != nil {
		return nil, err
	}
	return resolve.GuestFactsOf(c.Assess(sp, w)), nil
}

// newWarnings returns the warnings of a complete Spec that the user has not seen.
func newWarnings(seen spec.Faults, complete *spec.Spec) (notes []*homelabv1.Note) {
	for _, w := range complete.Warnings {
		if !slices.ContainsFunc(seen, func(shown spec.Fault) bool { return shown.Message == w.Message }) {
			notes = append(notes, &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_WARNING, Cause: homelabv1.Cause_CAUSE_OTHER, Text: w.Message})
		}
	}
	return notes
}
