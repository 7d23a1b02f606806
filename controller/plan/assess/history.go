package assess

import (
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/records"
)

// Symptom is a signal that appeared in every observation from Since to Last. Text describes it for people.
type Symptom struct {
	Signal Signal    `json:"signal"`
	Since  time.Time `json:"since"`
	Last   time.Time `json:"last"`
	Text   string    `json:"text"`
	UUID   string    `json:"uuid"` // the VM's; a new VM starts a new history
	// Volumes is the list of SignalVolumes and SignalFolders. Earlier releases stored only its Text.
	Volumes []cluster.Volume `json:"volumes,omitempty"`

	parts symptomText // of Text; not stored
}

// History holds the latest symptom of each signal of one guest. SignalHealthy stays when other signals
// appear, so its Last is the time at which the guest was last healthy.
type History []Symptom

// symptomOf returns the symptom of a signal for the VM with that uuid.
func (h History) symptomOf(s Signal, uuid string) (Symptom, bool) {
	i := slices.IndexFunc(h, func(x Symptom) bool { return x.Signal == s && x.UUID == uuid })
	if i < 0 {
		return Symptom{}, false
	}
	return h[i], true
}

// maxGap is the longest time between two observations across which a signal counts as lasting.
const maxGap = 90 * time.Second

// UpdatedHistories returns the histories of the Spec's guests, with the current observation added. A signal that
// could not be checked keeps its symptom. A VM that has left the Spec, or awaits its rename, keeps the list of its folders.
func (st *State) UpdatedHistories() map[string]History {
	all := map[string]History{}
	for _, g := range st.Guests {
		if h := updatedHistory(st, g); len(h) > 0 {
			all[g.Name] = h
		}
	}
	for _, name := range st.droppedNames {
		s, ok := st.Desired.History[name].symptomOf(SignalFolders, st.Desired.Guests[name].UUID)
		if ok && st.Desired.Guests[name].Lifecycle().VM != records.VMDeleted {
			all[name] = History{s}
		}
	}
	return all
}

func updatedHistory(st *State, g *Guest) History {
	old := g.History
	if g.VM == nil {
		if g.Situation == Unseen || g.Situation == InFlight {
			return slices.Clone(old)
		}
		if s, ok := old.symptomOf(SignalFolders, g.Record.UUID); ok && g.Situation != Absent {
			return History{s}
		}
		return nil
	}

	uuid := g.VM.GetUuid()
	now, blind := detectSymptoms(st, g)
	if isLate(st, g) {
		now = append(now, Symptom{Signal: SignalLate})
	}

	var next History
	for _, s := range now {
		if s.Signal == SignalUnreachable && (g.VM.GetLock() != "" || len(workingTasks(g.VM)) > 0) {
			continue // a backup freezes the guest, which is not a fault
		}

		s.UUID = uuid
		s.Last = st.Now
		if s.Since.IsZero() {
			s.Since = st.Now
		}
		if was, ok := old.symptomOf(s.Signal, uuid); ok && st.Now.Sub(was.Last) <= maxGap {
			s.Since = was.Since
		}
		next = append(next, s)
	}

	for _, was := range old {
		if was.UUID != uuid {
			continue
		}
		if _, still := next.symptomOf(was.Signal, uuid); !still && (was.Signal == SignalHealthy || slices.Contains(blind, was.Signal)) {
			next = append(next, was)
		}
	}

	if s, ok := volumesSymptom(st, g); ok {
		next = append(next, s)
	}
	if folders := st.volumeFolders(g); len(folders) > 0 {
		next = append(next, listSymptom(st, g, SignalFolders, folders))
	}
	return next
}

// signalSince returns the time since which a signal has been seen without a gap.
func signalSince(st *State, g *Guest, s Symptom) time.Time {
	if was, ok := g.History.symptomOf(s.Signal, g.VM.GetUuid()); ok && st.Now.Sub(was.Last) <= maxGap {
		return was.Since
	}
	if !s.Since.IsZero() {
		return s.Since
	}
	return st.Now
}

// wasHealthyAfter reports whether the guest was seen healthy after t.
func (g *Guest) wasHealthyAfter(t time.Time) bool {
	if g.FullyRecorded() && g.Record.ReadyAt.After(t) {
		return true
	}
	well, ok := g.History.symptomOf(SignalHealthy, g.VM.GetUuid())
	return ok && well.Last.After(t)
}
