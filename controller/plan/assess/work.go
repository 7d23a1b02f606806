package assess

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// PendingWork is the unfinished work of the agents.
type PendingWork struct {
	// Intents are the creations and destructions that have begun and not ended, by the name in their mark.
	Intents map[string][]Intent
	// Transfers are the running fetches and template builds, by id.
	Transfers map[string]bool

	running  map[string]string // by guest: a text about what its agent is running
	intentAt map[int32]string  // by VMID: the guest of an intent, of any fleet
}

// Intent is an unfinished creation or destruction on a host.
type Intent struct {
	Intent *homelabv1.Intent
	Host   *inventory.Host
}

// Reason says why the intent is rolled back.
func (i *Intent) Reason() string {
	if i.Intent.GetDestroying() {
		return "the deletion of the VM was interrupted, and is finished first"
	}
	return "the creation of the VM was interrupted"
}

func pendingWorkOf(st *State) PendingWork {
	w := PendingWork{Intents: map[string][]Intent{}, Transfers: map[string]bool{}, running: map[string]string{}, intentAt: map[int32]string{}}
	for _, h := range st.Fleet.SortedHosts {
		for _, s := range h.Obs.GetSteps() {
			if s.GetGuest() == "" {
				w.Transfers[s.GetStep()] = true
			} else if w.running[s.GetGuest()] == "" && !st.isUnwantedCopy(h.Name, s) {
				w.running[s.GetGuest()] = fmt.Sprintf("step %s is still running on %s", s.GetStep(), h.Name)
			}
		}

		for _, i := range h.Obs.GetIntents() {
			id := i.GetIdentity()
			if old := w.intentAt[id.GetVmid()]; old == "" || id.GetGuest() < old {
				w.intentAt[id.GetVmid()] = id.GetGuest()
			}
			if id.GetFleet() == st.Desired.Fleet {
				w.Intents[id.GetGuest()] = append(w.Intents[id.GetGuest()], Intent{Intent: i, Host: h})
			}
		}
	}

	for _, open := range w.Intents {
		slices.SortFunc(open, func(a, b Intent) int {
			return cmp.Or(cmp.Compare(a.Host.Name, b.Host.Name), cmp.Compare(a.Intent.GetIdentity().GetVmid(), b.Intent.GetIdentity().GetVmid()))
		})
	}
	return w
}
