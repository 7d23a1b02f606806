package years

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const (
	plainGuests  = "hosts: standalone\nservers: 0\n"
	quickStart   = "hosts: one\nservers: 1\n"
	threeServers = "hosts: cluster\nservers: 3\n"
	twoHosts     = "hosts: standalone\nservers: 1\n"

	afterBackup   = "after 10m: backup photos\n"
	afterDeletion = afterBackup + "after 1h: delete-file photos\n"
	afterSnapshot = "after 10m: snapshot\n"
)

// sweptCommands are the commands that change a guest, each with the history before it. Nothing repairs by itself there.
var sweptCommands = []struct{ before, command string }{
	{twoHosts, "move photos"},
	{quickStart, "restart photos"},
	{quickStart, "resize photos"},
	{quickStart, "update photos"},
	{quickStart, "reboot pve1"},
	{quickStart, "update-hosts"},
	{quickStart, "new-k3s"},
	{quickStart, "rejoin photos"},
	{quickStart, "recreate photos"},
	{quickStart + afterSnapshot, "restore-cluster"},
	{quickStart + afterDeletion, "restore-file photos"},
	{quickStart + afterDeletion, "restore-folder photos"},
	{quickStart + afterDeletion, "rewind-claim"},
	{quickStart + afterDeletion + "after 10m: rewind-claim\n", "undo-rewind"},
	{quickStart + afterBackup, "test photos"},
	{quickStart + afterBackup + "after 1h: owner-destroys photos\n", "apply home"},
	{quickStart, "restart server-1"},
	{twoHosts, "move server-1"},
	{twoHosts, "recreate server-1"},
	{plainGuests, "move photos"},
	{plainGuests, "recreate photos"},
	{plainGuests, "backup photos"},
	{threeServers, "move photos"},
	{threeServers, "restart server-2"},
	{threeServers, "stop server-2 for 1h"},
	{threeServers, "recreate server-2"},
	{threeServers + "after 10m: recreate photos\n", "undo photos"},
	{threeServers, "delete server-2"},
	{threeServers, "rejoin server-2"},
	{threeServers, "leave server-2 for 1h"},
	{threeServers, "new-k3s"},
	{threeServers + afterSnapshot, "restore-cluster"},
	{threeServers + "with: foreign-cluster\n", "take-over"},
	{threeServers, "drain pve2 for 1h"},
	{threeServers, "update-hosts"},
}

// interruption is an event that meets a command.
type interruption struct {
	// event may name the command's GUEST, its NEIGHBOUR, or its HOST.
	event string
	// isGlitch says that the command must reach the same result, unless the event ends a long call.
	isGlitch bool
	// changesMore says that the event is a command with changes of its own.
	changesMore bool
}

var interruptions = []interruption{
	{event: "kill-controller for 2m"},
	{event: "pause for 10m"},
	{event: "ctrl-c"},
	{event: "update NEIGHBOUR", changesMore: true},
	{event: "apply home", changesMore: true},
	{event: "step-fails for 10m"},
	{event: "agent-stalls HOST", isGlitch: true},
	{event: "guest-stalls GUEST", isGlitch: true},
	{event: "guest-stalls NEIGHBOUR", isGlitch: true},
	{event: "reply-lost", isGlitch: true},
	{event: "client-lost", isGlitch: true},
}

// make sweep interrupts each command in each way at each of its changes. CI tries each way once.
func TestSweepOfInterruptionsLeavesNoGuestOff(t *testing.T) {
	whole := os.Getenv("SWEEP") == "all"
	for i, c := range sweptCommands {
		if !whole && i >= len(interruptions) {
			break
		}

		t.Run(fmt.Sprint(i, " ", c.command), func(t *testing.T) {
			t.Parallel()
			h := must(parseHistory(c.before + "backup takes: 10m\nafter 1h: " + c.command))
			undisturbed := play(h, options{})
			if code := undisturbed.Exits[len(h.events)]; undisturbed.Broken != "" || code != 0 {
				t.Fatalf("%v%v, with exit code %d; want 0, and no broken promise", h, undisturbed, code)
			}

			changes := max(undisturbed.Begun, 1)
			if !whole {
				playInterrupted(t, h, min(changes, 2), interruptions[i], undisturbed)
				return
			}

			t.Logf("%d points", changes*len(interruptions))
			for change := range changes {
				for _, interruption := range interruptions {
					playInterrupted(t, h, change+1, interruption, undisturbed)
				}
			}
		})
	}
}

// playInterrupted interrupts the last event of a history, and compares the result with the undisturbed one.
func playInterrupted(t *testing.T, h history, change int, with interruption, undisturbed result) {
	t.Helper()
	command := len(h.events)
	h.events = append(slices.Clone(h.events), must(parseEvent(fmt.Sprint("at change ", change), nameTargets(h, with.event))))
	r := play(h, options{})

	diff := cmp.Diff(undisturbed.Machines, r.Machines)
	isDone := diff == "" || with.changesMore
	isLeftCordoned := func(m machine) bool { return m.IsCordoned && !m.IsOutOfCluster }
	switch {
	case r.Broken != "":
		t.Errorf("%v%v", h, r)
	case with.isGlitch && diff != "" && !r.MeetsLongCall:
		t.Errorf("%vexit code %d, and the fault has changed the result (-undisturbed +interrupted):\n%s", h, r.Exits[command], diff)
	case r.Exits[command] == 0 && !isDone:
		t.Errorf("%vexit code 0, but the work is not done (-undisturbed +interrupted):\n%s", h, diff)
	case slices.ContainsFunc(r.Machines, func(m machine) bool { return m.Runs && m.Host != "" && !m.IsInJob }):
		t.Errorf("%va guest runs without a backup job: %+v", h, r.Machines)
	case slices.ContainsFunc(r.Machines, isLeftCordoned):
		t.Errorf("%va node stays cordoned: %+v", h, r.Machines)
	}
}

// nameTargets replaces the placeholders in an event that follows a history. A command without a guest stands for photos.
func nameTargets(h history, text string) string {
	entries := h.start.entries()
	i := max(0, slices.IndexFunc(entries, func(e *entry) bool { return e.name == h.events[len(h.events)-1].target }))
	neighbour := entries[1]
	if i == 1 {
		neighbour = entries[0]
	}
	return strings.NewReplacer("GUEST", entries[i].name, "NEIGHBOUR", neighbour.name, "HOST", entries[i].host).Replace(text)
}
