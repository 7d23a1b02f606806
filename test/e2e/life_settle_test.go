//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// longestWait is the longest wait that a life sits out.
const longestWait = time.Minute

// statusDoc is what a life reads of hlctl status.
type statusDoc struct {
	Run      int
	Problems []problemDoc
}

// settle applies the fixes from status and plan, until there is nothing to do for either Spec. It returns the number of commands.
func (l *life) settle() (typed int) {
	var last runResult
	typedFor := map[string]int{}
	l.eventually("nothing to do", func() (bool, string) {
		name, unapplied, plan := homeSpec, l.unapplied, l.hlctl(strings.Fields("plan -o json "+l.specFlags())...)
		if plan.exit == 0 && !unapplied && l.trial.file != "" {
			name, unapplied, plan = trialSpec, l.trial.unapplied, l.hlctl("plan", "-o", "json", "--prune", "-f", l.trial.file)
		}
		if plan.exit == 0 && !unapplied && l.isHealthy() && l.isIdle() {
			return true, ""
		}

		var status statusDoc
		answer := l.hlctl("status", "-o", "json")
		screens := fmt.Sprintf("\nplan: exit %d, %+v%s\nthe last command: %s", plan.exit, notesOf(plan), plan.stderr, last)
		if json.Unmarshal([]byte(answer.stdout), &status) == nil && !status.isInProgress() { // otherwise the controller starts, or continues
			screens = fmt.Sprintf("\nproblems: %+v%s", status.Problems, screens)
			l.startOtherVMs(status)
			if command, ofStatus := l.nextCommand(status, plan, name, unapplied); command != "" {
				if l.controllerKilled && strings.Contains(command, "k3s restore") {
					l.t.Errorf("the restore did not go on by itself:%s", screens)
				}
				typed++
				typedFor[name]++
				if typedFor[name] > maxCommands {
					l.t.Fatalf("%d commands did not reach nothing to do:%s", maxCommands, screens)
				}
				last = l.follow(command)
				refused := last.summary != nil && last.summary.Refused > 0 && last.summary.Done == 0
				if ofStatus && refused {
					l.t.Errorf("status advised hlctl %s, which was refused:\n%s\nbefore that:%s", command, last, screens)
				}
			}
		}

		time.Sleep(readingTime)
		return false, screens
	})

	checks := l.checks
	l.checks = nil // a check may settle again
	for _, check := range checks {
		check()
	}
	return typed
}

// startOtherVMs starts the unmanaged VMs that status reports as down. A host of the lab that boots without a quorum leaves them off.
func (l *life) startOtherVMs(status statusDoc) {
	for _, p := range status.Problems {
		if vmid, isDown := strings.CutPrefix(p.Command, "qm start "); isDown && strings.HasPrefix(p.ID, "other-vm-down") && p.needsPerson() {
			l.qmOn(conf{host: p.CommandHost, vmid: vmid}, "start")
		}
	}
}

// isIdle reports whether the controller answers, and neither runs nor is about to resume anything. The fleet can look well between
// two stages of an update.
func (l *life) isIdle() bool {
	var status statusDoc
	return json.Unmarshal([]byte(l.hlctl("status", "-o", "json").stdout), &status) == nil && !status.isInProgress()
}

// isInProgress reports whether a run is in progress, or a goal will continue by itself.
func (s statusDoc) isInProgress() bool {
	return s.Run != 0 || slices.ContainsFunc(s.Problems, func(p problemDoc) bool {
		return strings.HasPrefix(p.ID, "goal-interrupted") && slices.Contains(p.WaysOut[0].Args, "follow")
	})
}

func hasSteps(plan result) bool {
	var doc planDoc
	return json.Unmarshal([]byte(plan.stdout), &doc) == nil && len(doc.Steps) > 0
}

func notesOf(plan result) []noteDoc {
	var doc struct{ Notes []noteDoc }
	_ = json.Unmarshal([]byte(plan.stdout), &doc) // a plan that failed has no notes
	return slices.DeleteFunc(doc.Notes, func(n noteDoc) bool { return n.Kind == "unchanged" })
}

// nextCommand returns the arguments of the next command, or "" while there is something to wait for. An edit of the Spec comes
// first, because status does not know it. Then comes the first fix from status, and last the plan of the Spec with the name.
func (l *life) nextCommand(status statusDoc, plan result, name string, unapplied bool) (command string, ofStatus bool) {
	apply := "--spec " + name + " apply"
	switch {
	case strings.HasPrefix(l.unfinished, "k3s restore"): // status cannot know which snapshot was meant
		return l.unfinished, false
	case unapplied && (plan.exit == 0 || hasSteps(plan)):
		return apply, false
	}

	if i := slices.IndexFunc(status.Problems, problemDoc.needsPerson); i >= 0 {
		if command, waits := l.firstMutatingFix(status.Problems[i].WaysOut); waits || command != "" {
			return command, true
		}
	}
	if hasSteps(plan) {
		return apply, false
	}

	differs := slices.ContainsFunc(status.Problems, func(p problemDoc) bool { return strings.HasPrefix(p.ID, "member-differs") })
	for _, n := range notesOf(plan) {
		if optional := n.Kind == "info" || n.Kind == "warning"; optional && !differs {
			continue
		}
		if command, waits := l.firstMutatingFix(n.WaysOut); waits || command != "" {
			return command, false
		}
	}
	return "", false
}

// firstMutatingFix returns the first command among the fixes that changes something, unless a wait comes before it.
// A long wait is for a host's boot, which the lab skips.
func (l *life) firstMutatingFix(fixes []fixDoc) (command string, waits bool) {
	for _, w := range fixes {
		switch {
		case w.Kind == "wait" && time.Until(w.Until) > longestWait:
			for _, host := range l.hostNames() {
				l.mustInjectFault("host-on %s 20m", host)
			}
		case w.Kind == "wait":
			return "", true
		case w.isMutating():
			return strings.Join(w.Args, " "), false
		}
	}
	return "", false
}

func (l *life) follow(command string) runResult {
	words := strings.Fields(command)
	name := homeSpec
	if words[0] == "--spec" {
		name, words = words[1], words[2:]
	}
	switch words[0] {
	case "apply":
		if name == trialSpec {
			return l.applyTrial()
		}
		return l.apply()
	case "exec", "resume":
		l.ask("%s", command)
		return runResult{}
	}
	return l.do("%s", command)
}
