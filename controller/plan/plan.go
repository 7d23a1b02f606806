// Package plan compares what a Spec wants with what the hosts were seen to hold, and says what
// would make them equal: steps, and notes on what is left alone and why. All decisions are
// taken here and in the folders below: inventory (what the hosts hold), cluster (who may join and
// leave), block (the reasons against a step).
//
// It is pure: values in, values out, the time too. It asks no host, reads no file and starts
// nothing. The same input in any order gives the same plan. Package controller carries the
// plan out and stores the records.
//
// Make classifies each guest first (situation.go, one Situation a guest) and then makes steps
// (guest.go, join.go, recreate.go). The rules and their numbers are in docs/guarantees.md.
//
// # Health
//
// A guest is unhealthy by signals (sense.go) that last long enough (health.go):
//
//   - stopped, paused, I/O error, QEMU error, kernel panic: one fresh look is enough
//   - guest agent and SSH do not answer: timeouts.unwellAfter, and timeouts.boot after a start
//   - k3s not running, Node not Ready, while the k3s API answers: timeouts.join; k3s that does not
//     come back by itself (stopped, or it ends again and again, or its certificates have expired): at once
//   - SSH refused, another machine answers, cloud-init failed, wrong address: only reported, but
//     that k3s of a member gets the address that its guest has now
//
// A guest counts as booting while its host has been up for less than ten minutes, is shutting
// down, or has a task at work on the VM.
//
// What follows is chosen in remedy.go. A guest that was stopped with hlctl, was shut down in Proxmox, went
// down with its host, or never was healthy is started. Otherwise its policy (onUnhealthy) decides. A guest
// that is no cluster member, and a member on which pods have volumes, keeps its disk: it is
// started or resumed, then reset, and recreated only by name (remedy.go). If the guest runs and only its
// k3s is not well, k3s is restarted first, then the VM is reset, and recreated last.
//
// The safety limit: nothing is deleted or recreated while more than a third of the guests are
// unhealthy, or more than a third of the hosts do not answer. One of each is always allowed.
//
// # Old system disks
//
// The system disk of a guest that is recreated or deleted is kept for a while (kept.go). While an older
// one is kept, two kinds are not: that of a guest that was never healthy, which has no data, and one that
// the controller replaces by itself, which could fill the storage while nobody watches. The disk that an undo puts away does not count.
//
// # After a power cut
//
// A cluster without quorum answers nothing, so nothing may wait for its answer (restore.go). If
// too few of the servers that hold its data run, all that are off are started together, before
// everything else. If too few can be started, the plan names the missing ones. If enough run
// and the cluster is silent all the same, nobody knows why, and nothing is changed.
package plan

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/digest"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/plan/order"
	"github.com/homeiac/homelab/controller/plan/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// Want is what people want and what is remembered of earlier runs.
type Want struct {
	Spec *spec.Spec
	// Last is the Spec that was applied last; nil for none.
	Last *spec.Spec
	// SpecDigest stands for the Spec in the plan's digest. Empty: it is
	// computed from the Spec's content, without comments and places.
	SpecDigest string
	Fleet      string
	Guests     map[string]records.Guest // by guest, also of guests that the Spec dropped
	// OfOthers are the guests of Specs with other names. They have clusters of their own, which
	// this Spec's guests neither join nor count in.
	OfOthers map[string]bool
	Images   map[string]records.Image // by name: what it stands for
	// Cluster is nil when no cluster is remembered. With an empty CaHash its
	// cluster-init was begun and is not known to have ended.
	Cluster *homelabv1.ClusterRecord
	// LastVMIDs are the VMIDs last seen on a host, containers too; used for
	// hosts that do not answer.
	LastVMIDs map[string][]int32
	Paused    string // why all changes are paused; empty when they are not
	// Drained are the hosts that a person drained, by name, until they are back.
	Drained map[string]records.Drain
	// History is since when each guest was seen to be unhealthy, as Track made it.
	History map[string]History
	// Destroy are the guests whose destruction was confirmed by name.
	Destroy map[string]bool
	// IgnoreBudgets are the guests that may lose their disk although pods stay on their Nodes.
	IgnoreBudgets map[string]bool
	// Operation is what a person asked for by name; nil: the Spec is made so.
	Operation *Operation
	// NoRestart leaves changes for later that need a guest's restart.
	NoRestart bool
	// HealOnly leaves out all but what unhealthy guests need: the controller acts by
	// itself.
	HealOnly bool
	// VerifyMark says whether a VM is the guest of ours that its mark names.
	// Nil: nothing is ours.
	VerifyMark func(vm *homelabv1.VirtualMachine, guest string) inventory.Ownership
}

// HolderName stands in the mark of a holder VM where the guest's name would.
func HolderName(guest string) string { return "holder@" + guest }

// HeldGuest is the guest whose holder a mark names; ok is false when it names none.
func HeldGuest(name string) (guest string, ok bool) { return strings.CutPrefix(name, "holder@") }

// NoGuest says whether the name in a mark of ours is that of a holder, a template or a
// kept disk, and no guest's.
func NoGuest(name string) bool {
	_, holder := HeldGuest(name)
	_, template := mark.TemplateOf(name)
	_, kept := mark.KeptOf(name)
	return holder || template || kept
}

// Seen is what the hosts were seen to hold.
type Seen struct {
	Hosts map[string]inventory.Observed // every host of the Spec
	// External is what the server of an existing cluster (k3s.existing) told;
	// nil when it was not asked or did not answer.
	External *homelabv1.K3SLook
}

// VerifyWith makes the VerifyMark of a fleet with its key.
func VerifyWith(key mark.Key, fleet string) func(*homelabv1.VirtualMachine, string) inventory.Ownership {
	return func(vm *homelabv1.VirtualMachine, guest string) inventory.Ownership {
		generation, err := mark.Verify(key, fleet, guest, vm.GetVmid(), vm.GetUuid(), vm.GetMark())
		if err != nil {
			return inventory.Ownership{Why: err.Error()}
		}
		return inventory.Ownership{Ours: true, Generation: generation}
	}
}

// Make makes the plan. It changes none of its arguments, and the plan shares
// nothing with them. Steps are in an order in which they can be carried out:
// all fetches, roll-backs, templates, creates, starts, boots, inits, joins,
// verifications.
func Make(want Want, seen Seen, now time.Time) *homelabv1.Plan {
	m := newModel(want, seen, now)
	if want.Operation != nil {
		m.planOperation(*want.Operation)
	} else {
		m.planSpec()
	}
	if want.HealOnly {
		m.onlyHealing()
	}
	m.nameDeletes()
	p := &homelabv1.Plan{Steps: order.Steps(m.steps, m.before), Notes: order.Notes(m.notes)}
	p.Drain = m.drain
	p.ForgetsCluster = m.forgets
	p.ByName = slices.Compact(slices.Sorted(slices.Values(m.byNameOnly)))
	p.Digest = digest.Of(p.Steps, cmp.Or(want.SpecDigest, digest.Spec(want.Spec)))
	return p
}

// planSpec makes seen equal wanted.
func (m *model) planSpec() {
	m.planTemplateUndo()
	for _, g := range m.guests {
		if m.want.HealOnly && !m.needsHealing(g) {
			g.noted = true
			continue
		}
		m.planGuest(g)
	}
	previous := m.planRecreations()
	m.planRestarts()
	m.planMigrations()
	m.planDropped()
	m.planCluster(cmp.Or(m.serversBack(), m.lastUpdate, previous))
	for _, g := range m.guests {
		m.planLabels(g)
	}
	m.startInOrder()
	m.planUncordons()
	if !m.want.HealOnly {
		m.planFree()
	}
	for _, g := range m.guests {
		m.finishGuest(g)
	}
	m.noteHosts()
	m.noteDropped()
	m.noteOutdated()
}

// before orders steps that do not wait for each other: first those that bring the quorum back,
// then by action, by place in the chain of joins, and by id.
func (m *model) before(a, b *homelabv1.Step) int {
	if order := cmp.Or(cmp.Compare(m.urgency(a), m.urgency(b)), action.Order(a.GetAction(), b.GetAction())); order != 0 {
		return order
	}
	return cmp.Or(cmp.Compare(m.rank[a.GetId()], m.rank[b.GetId()]), cmp.Compare(a.GetId(), b.GetId()))
}

// urgency is 0 for the start of a server without which the cluster has no quorum.
func (m *model) urgency(s *homelabv1.Step) int {
	if !action.Of(s.GetAction()).Starts || !m.quorumLost() {
		return 1
	}
	if g := m.byName[s.GetGuest()]; g != nil && g.holdsCluster() {
		return 0
	}
	return 1
}

// noteHosts notes hosts that do not answer, unless a guest's note says so already, and volumes
// without a configuration, which would block a later create.
func (m *model) noteHosts() {
	withGuests := map[string]bool{}
	for _, g := range m.guests {
		withGuests[g.want.Host] = true
	}
	for _, h := range m.fleet.Order {
		switch {
		case !h.Want.Enabled:
		case h.Obs == nil:
			if !withGuests[h.Name] {
				m.note(homelabv1.NoteKind_NOTE_KIND_SKIPPED, "", h.Name, h.Silence(m.now))
			}
		case len(h.Obs.GetLeftoverVmids()) > 0:
			m.note(homelabv1.NoteKind_NOTE_KIND_INFO, "", h.Name, "volumes that belong to no VM, of VMID "+block.Numbers(h.Obs.GetLeftoverVmids()))
		}
	}
}
