package hosts

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/cli/client"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// guestsOnHost returns the Spec's guests on the host.
func (r *removal) guestsOnHost() (names []string) {
	for _, g := range r.status.GetGuests() {
		if g.GetHost() == r.name {
			names = append(names, g.GetName())
		}
	}
	return names
}

// plannedGuestHosts asks for the plan of the next apply, and returns the new host of each guest that gets one. The removal
// is done by now, so an error only makes the report less exact.
func (r *removal) plannedGuestHosts(ctx context.Context) map[string]string {
	guests := r.guestsOnHost()
	if len(guests) == 0 {
		return nil
	}

	c, err := r.env.ConnectTo(ctx, r.otherController.Address)
	if err != nil {
		return nil
	}
	defer c.Close()
	resp, err := client.Ask(ctx, c.Plan, &controllerv1.PlanRequest{})
	if err != nil {
		return nil
	}

	hosts := map[string]string{}
	for _, choice := range resp.GetPlan().GetChoices() {
		if choice.GetSection() == "guests" && choice.GetKey() == "host" && slices.Contains(guests, choice.GetName()) {
			hosts[choice.GetName()] = choice.GetValue()
		}
	}
	return hosts
}

// showGuestOutcomes says what the next apply does with the host's guests.
func (r *removal) showGuestOutcomes() {
	var moved, staying []string
	for _, name := range r.guestsOnHost() {
		if host := r.doc.Replaced[name]; host != "" {
			moved = append(moved, name+" on "+host)
		} else {
			staying = append(staying, name)
		}
	}

	const most = 6
	if len(moved) > 0 {
		text := "Once the host's VMs are off, the next apply brings back " + human.Abbreviate(moved, most) + ", with the same addresses. " +
			"A guest with data is restored from its backup, if it has one. To see what is lost: hlctl plan"
		r.printLine("%s", r.env.Wrap(text, 2))
	}
	if len(staying) > 0 {
		r.printLine("%s", r.env.Wrap("The Spec still has "+human.Abbreviate(staying, most)+" on the removed host. Set another host or delete the entry, then run: hlctl plan", 2))
	}
}
