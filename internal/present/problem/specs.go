package problem

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// Specs returns the parts of a status that describe one Spec each. The first is the status itself.
func Specs(status *controllerv1.StatusResponse) []*controllerv1.StatusResponse {
	return append([]*controllerv1.StatusResponse{status}, status.GetOtherSpecs()...)
}

// WithSpec returns the status of a fleet as if one of its Specs were the only one. It shares the content of both.
func WithSpec(fleet, one *controllerv1.StatusResponse) *controllerv1.StatusResponse {
	s := &controllerv1.StatusResponse{}
	fleet.ProtoReflect().Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		s.ProtoReflect().Set(field, v)
		return true
	})
	s.Spec = one.GetSpec()
	s.SpecState = one.GetSpecState()
	s.OtherSpecs = nil
	s.Guests = one.GetGuests()
	s.Dropped = one.GetDropped()
	s.Kept = one.GetKept()
	s.Cluster = one.GetCluster()
	s.ChangedNetworks = one.GetChangedNetworks()
	return s
}

// AllGuests returns the guests of all Specs, without those that left them.
func AllGuests(status *controllerv1.StatusResponse) []*controllerv1.GuestStatus {
	all := status.GetGuests()
	for _, s := range status.GetOtherSpecs() {
		all = slices.Concat(all, s.GetGuests())
	}
	return all
}

// NameAmongSeveral returns the name of a status's Spec if the fleet has several Specs, and otherwise "".
func NameAmongSeveral(s *controllerv1.StatusResponse) string {
	if !s.GetSpecState().GetOneOfSeveral() {
		return ""
	}
	return s.GetSpec()
}

// Label returns what tells the cluster of a status's Spec from the others in ids and metrics. It is empty for the oldest
// Spec, so that a second one changes nothing that scripts know.
func Label(s *controllerv1.StatusResponse) string {
	if !s.GetSpecState().GetLater() {
		return ""
	}
	return s.GetSpec()
}

// Labelled returns the name of a subject in the cluster with a label. Both can be empty.
func Labelled(label, name string) string {
	if label == "" || name == "" {
		return label + name
	}
	return label + "/" + name
}

// OfSpec returns the problems of a status's Spec, and those that belong to no Spec.
func (l List) OfSpec(s *controllerv1.StatusResponse) List {
	return l.Filter(func(p Problem) bool { return p.Spec == "" || p.Spec == s.GetSpec() })
}

// judgeSpec adds the problems of one Spec, its guests and its cluster. Among several Specs, each says which one it is about.
func (j *judge) judgeSpec(s *controllerv1.StatusResponse) {
	first := len(j.all)
	j.status = s
	j.label = Label(s)

	j.judgeGuests()
	j.judgeCluster()
	j.judgeNetworks()
	j.judgeVolumes()
	j.judgeBackupJobs(s.GetSpecState())
	j.judgeUpdates()
	j.judgeSpecState(s.GetSpecState())
	j.noteWaitingHeal(s.GetSpecState())
	j.judgeFailedGoal(s.GetSpecState())
	j.judgeWindow(s.GetSpecState())
	j.judgeWorkloads(s.GetSpecState())
	j.judgeReleasedPods(s.GetSpecState())
	j.judgeNodes()
	j.judgeAddOns()
	j.judgeApplications()
	if s.GetSpecState().GetRecovered() {
		j.dropClusterRestores(j.all[first:])
	}

	name := NameAmongSeveral(s)
	for _, p := range j.all[first:] {
		j.awaitPVEQuorum(p)
		p.Spec = name
		p.Label = j.label
		p.Fix = p.Fix.ForSpec(name)
		p.Else = p.Else.ForSpec(name)
		if name != "" && p.Subject.Type != Guest {
			p.Title += " (Spec " + name + ")"
		}
	}
}

// fileOf returns the file that a Spec was applied from. A Spec from a pipe has no file.
func fileOf(s *controllerv1.SpecState) string {
	switch file := s.GetFile(); {
	case file == "":
		return "homelab.yaml"
	case strings.HasSuffix(file, ".yaml") || strings.HasSuffix(file, ".yml"):
		return file
	}
	return "FILE"
}

// judgeSpecState adds what keeps the controller from working on a Spec as usual.
func (j *judge) judgeSpecState(s *controllerv1.SpecState) {
	if s.GetRecovered() {
		p := j.add(SpecRecovered, Subject{Type: Fleet}, hlctlFix("to apply your current file", remediation.Apply, "-f", fileOf(s)), "The Spec was restored from a backup")
		p.Detail = "it may be older than your file, so automatic repair is paused until the next apply"
		if !s.GetHealWaits() {
			p.Detail = "it may be older than your file, so no snapshots are deleted until the next apply"
			p.Severity = Info
		}
	}

	goal := s.GetGoal()
	if goal == nil {
		return
	}
	p := j.add(GoalInterrupted, Subject{Type: Fleet}, hlctlFix("to follow the run", "runs follow"), "The %s was interrupted, and will resume automatically", goal.GetWhat())
	p.Since = timeOf(goal.GetSince())
	if goal.GetWaits() != "" {
		p.Detail = "waiting: " + evidence(goal.GetWaits(), remediation.EndPause)
		p.Fix = hlctlFix("to see its last run", "runs show")
	}

	if restore := j.find(j.label, RestoreUnfinished); restore != nil && restore.Fix.Command == remediation.Restore {
		restore.Fix.Purpose = "to resume the restore now"
	}
}

// noteWaitingHeal says in the problem of an unfinished restore or goal that heal waits for it.
func (j *judge) noteWaitingHeal(s *controllerv1.SpecState) {
	if p := j.find(j.label, RestoreUnfinished, GoalInterrupted); p != nil && s.GetHealWaits() {
		p.Detail = human.Join("; ", p.Detail, "automatic repair is paused until this finishes")
	}
}

// judgeFailedGoal adds a goal that has failed. The goal of an update window has its own problem.
func (j *judge) judgeFailedGoal(s *controllerv1.SpecState) {
	goal := s.GetFailedGoal()
	fixes := remediation.FromProtos(goal.GetWaysOut())
	stoppedWindow := goal.GetRun() != 0 && goal.GetRun() == s.GetWindowStoppedBy()
	if len(fixes) == 0 || stoppedWindow {
		return
	}
	p := j.add(GoalFailed, Subject{Type: Fleet}, fixes[0], "The %s has failed in run %d", goal.GetWhat(), goal.GetRun())
	p.Since = timeOf(goal.GetSince())
	p.Detail = evidence(goal.GetCause())
	p.Else = remediation.Resume.To("to leave it unfinished")
}

// LockedRun returns the run that holds the fleet's lock, or 0. Only such a run can explain a fault.
func LockedRun(s *controllerv1.StatusResponse) int64 {
	if s.GetRunIsUnlocked() {
		return 0
	}
	return s.GetRun()
}
