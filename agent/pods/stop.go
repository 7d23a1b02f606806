package pods

import (
	_ "embed"
	"fmt"
	"strings"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/internal/sys/sh"
)

//go:embed stop.sh
var stopSh string

// maxParallelStops is how many pods stop at a time. Each container needs its own crictl, and a hundred would fill a small
// guest's memory.
const maxParallelStops = 8

// stopScript returns a script that stops the pods, and prints warnings. It then flushes what the pods have written, while
// their storage still runs.
func stopScript(pods []*pod) string {
	var script strings.Builder
	script.WriteString(guest.LocalPath + "\n" + stopSh)
	for lane := range min(maxParallelStops, len(pods)) {
		script.WriteString("(\n")
		for i := lane; i < len(pods); i += maxParallelStops {
			p := pods[i]
			fmt.Fprintf(&script, "begin_pod %.0f\n", p.grace.Seconds())
			script.WriteString(stopContainersScript(p, p.containers))
			script.WriteString(stopContainersScript(p, p.sidecars))
		}
		script.WriteString(") &\n")
	}
	return script.String() + "wait\ntimeout -k 1 120 sync >/dev/null 2>&1\n"
}

func stopContainersScript(p *pod, containers []container) string {
	var lines strings.Builder
	for _, c := range containers {
		args := append([]string{c.ID, "container " + c.Metadata.Name + " of " + p.name}, c.hookCommand(p)...)
		lines.WriteString("stop " + sh.Line(args) + " &\n")
	}
	return lines.String() + "wait\n"
}
