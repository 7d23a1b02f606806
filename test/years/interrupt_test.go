package years

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

const (
	plainGuests  = "hosts: standalone\nservers: 0\n"
	quickStart   = "hosts: one\nservers: 1\n"
	threeServers = "hosts: cluster\nservers: 3\n"
	twoHosts     = "hosts: standalone\nservers: 1\n"
)

// interruptedCommands are the commands that stop or cordon a guest, each with a start. Nothing repairs by itself there.
var interruptedCommands = []struct{ start, command string }{
	{twoHosts, "move photos"},
	{quickStart, "restart photos"},
	{quickStart, "resize photos"},
	{quickStart, "update photos"},
	{quickStart, "reboot pve1"},
	{quickStart, "update-hosts"},
	{quickStart, "new-k3s"},
	{plainGuests, "move photos"},
	{plainGuests, "recreate photos"},
	{plainGuests, "backup photos"},
	{threeServers, "move photos"},
	{threeServers, "restart server-2"},
	{threeServers, "rejoin server-2"},
	{threeServers, "drain pve2 for 1h"},
}

var interruptions = []string{"kill-controller for 2m", "pause for 10m", "ctrl-c", "update NEIGHBOUR", "apply home"}

// make sweep interrupts each command at each of its changes, and CI tries one point of the first commands.
func TestSweepOfInterruptionsLeavesNoGuestOff(t *testing.T) {
	whole := os.Getenv("SWEEP") == "all"
	for i, c := range interruptedCommands {
		if !whole && i >= len(interruptions) {
			break
		}

		t.Run(c.command, func(t *testing.T) {
			t.Parallel()
			text := c.start + "backup takes: 10m\nafter 10m: " + c.command + "\n"
			if !whole {
				playInterrupted(t, text, 2, interruptions[i])
				return
			}

			undisturbed := play(must(parseHistory(text)), options{})
			if undisturbed.Broken != "" || undisturbed.Begun == 0 {
				t.Fatalf("%s%v, with %d changes; want some, and no broken promise", text, undisturbed, undisturbed.Begun)
			}
			t.Logf("%d points", undisturbed.Begun*len(interruptions))
			for change := range undisturbed.Begun {
				for _, interruption := range interruptions {
					playInterrupted(t, text, change+1, interruption)
				}
			}
		})
	}
}

func playInterrupted(t *testing.T, text string, change int, interruption string) {
	t.Helper()
	h := must(parseHistory(fmt.Sprintf("%sat change %d: %s\n", text, change, interruption)))
	h.events[1].target = strings.Replace(h.events[1].target, "NEIGHBOUR", h.start.entries()[1].name, 1)
	if r := play(h, options{}); r.Broken != "" {
		t.Errorf("%v%v", h, r)
	}
}
