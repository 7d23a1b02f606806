package plantest

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/records/correct"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// The model simulates the controller's store. Package records decides what is written.

func (w *World) lookup(guest string) (records.Guest, bool) {
	rec, ok := w.Records[guest]
	return rec, ok
}

// storeWrites stores writes, and stops at the first that is refused.
func (w *World) storeWrites(writes ...records.Write) error {
	for _, write := range writes {
		switch rec, known := w.Records[write.Guest]; {
		case write.Change != nil:
			if !known {
				rec = records.Guest{Name: write.Guest, Generation: 1}
			}
			// The store decodes a copy.
			rec.GuestSettings = maps.Clone(rec.GuestSettings)
			rec.Attempts = slices.Clone(rec.Attempts)
			if err := write.Change(&rec); err != nil {
				return err
			}
			w.Records[write.Guest] = rec
		case write.Put != nil:
			w.Records[write.Guest] = *write.Put
		default:
			delete(w.Records, write.Guest)
		}
	}
	return nil
}

// observeAndRecord observes the world, corrects the records, and adds the observation to the health histories. last is the
// stored Spec, or nil.
func (w *World) observeAndRecord(last *spec.Spec) assess.Observed {
	seen := w.Observed()
	want := w.Desired()
	want.Last = last
	correct.FromMarks(want, seen, w.Now)
	correct.FromProbes(want, seen)
	st := assess.Of(want, seen, w.Now)
	w.History = st.UpdatedHistories()
	w.Volumes = st.Volumes()
	w.Records = want.Guests
	for _, g := range st.Guests {
		if rec, known := w.Records[g.Name]; known && g.Condition.Health == assess.Healthy && rec.MarkHealthy(w.Now) {
			w.Records[g.Name] = rec
		}
	}
	return seen
}

// BeginRun begins the run of a plan. RunStep then runs its steps.
func (w *World) BeginRun(p *homelabv1.Plan) {
	w.dropUnusedRestore()
	w.run = plan.RunOf(assess.Desired{Fleet: Fleet, Spec: w.Spec, Operation: w.op}, w.Observed(), p, "")
	w.started = map[string]bool{}
	w.pauses = (w.op.Is(assess.OpStop) && w.op.Everyone) || slices.ContainsFunc(p.GetNotes(), func(n *homelabv1.Note) bool {
		return n.GetKind() == homelabv1.NoteKind_NOTE_KIND_WARNING && strings.Contains(n.GetText(), "Kubernetes API is unavailable")
	})
	w.storeDrain(p)
}

// recordStepStart stores what precedes a step.
func (w *World) recordStepStart(run *records.Run, s *homelabv1.Step) error {
	b := records.StepInput{Now: w.Now, UUID: w.UUID(), NewMAC: w.newMAC}
	if s.GetAction() == homelabv1.Action_ACTION_CREATE {
		memory := w.hardware(w.Spec.Guests[s.GetGuest()], s.GetHost(), w.Records[s.GetGuest()]).GetMemoryBytes()
		b.VM = records.NewVM{MemoryBytes: memory, ImageSHA256: s.GetImageSha256()}
	}
	writes, err := run.RecordStepStart(s, w.lookup, b)
	if err != nil {
		return err
	}
	return w.storeWrites(writes...)
}

// recordStepResult stores the result of a step. vm is the step's VM, or nil.
func (w *World) recordStepResult(run *records.Run, s *homelabv1.Step, vm *VM) {
	guest := s.GetGuest()
	result := records.Result{Now: w.Now, Started: w.started[guest]}
	if s.GetAction() == homelabv1.Action_ACTION_BOOT {
		result.Learned = &agentv1.Learned{MachineId: vm.MachineID, Addresses: []string{vm.Address()}}
	}
	writes := run.RecordStepSuccess(s, w.lookup, result)
	if _, known := w.Records[guest]; known && s.GetAction() == homelabv1.Action_ACTION_DRAIN {
		writes = append(writes, records.MarkCordoned(guest, false))
	}
	if err := w.storeWrites(writes...); err != nil {
		w.recordViolation("the result of step %s is refused: %v", s.GetId(), err)
	}
}

// recordSetupStep stores the result of a step that belongs to no plan, for a test's first state.
func (w *World) recordSetupStep(a homelabv1.Action, vm *VM) {
	s := &homelabv1.Step{Action: a, Guest: vm.Guest, Host: w.Records[vm.Guest].Host, Vmid: vm.VMID, Uuid: vm.UUID}
	w.recordStepResult(w.runWithoutPlan(), s, vm)
}

func (w *World) runWithoutPlan() *records.Run {
	return records.NewRun(Fleet, w.Spec, records.Purpose{}, nil, nil)
}

func (w *World) newMAC() string {
	w.number++
	return fmt.Sprintf("BC:24:11:%02X:%02X:%02X", w.number>>16&0xff, w.number>>8&0xff, w.number&0xff)
}
