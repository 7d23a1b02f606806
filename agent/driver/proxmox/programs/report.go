package programs

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/text/redact"
)

// phaseOf returns the progress phase for a call.
func phaseOf(call args.Call) string {
	switch {
	case len(call.Args) == 0:
	case call.Program == "vzdump":
		return "backing up"
	case slices.Contains(call.Args, "--archive"):
		return "restoring"
	case call.Args[0] == "create", call.Args[0] == "clone", call.Args[0] == "template":
		return "creating"
	case call.Args[0] == "start", call.Args[0] == "resume":
		return "starting"
	case call.Args[0] == "stop", call.Args[0] == "shutdown":
		return "stopping"
	case call.Args[0] == "destroy", call.Args[0] == "unlock", call.Args[0] == "free":
		return "destroying"
	case call.Args[0] == "disk" && call.Other != 0:
		return "moving"
	case call.Args[0] == "disk":
		return "resizing"
	}
	return call.Program
}

// reportCall emits the event for one call, even if the program failed to start or is still running.
func reportCall(call args.Call, out Output, err error, report func(*homelabv1.Event)) {
	e := &homelabv1.Event{
		Time: timestamppb.Now(),
		Kind: homelabv1.EventKind_EVENT_KIND_CALL,
		Call: &homelabv1.Call{
			Program: call.Program, Args: call.Masked(), Exit: int32(out.Exit),
			Took: durationpb.New(out.took), Mutating: call.IsMutating(),
		},
	}
	if err != nil {
		e.Call.Error = err.Error()
		e.Evidence = []*homelabv1.Evidence{{Title: "output of " + call.Command(), Text: redact.Log(redact.Tail(out.Stdout + out.Stderr))}}
	}
	report(e)
}

// Progress returns a progress event. limit is how long the step may still take, or 0 for no limit.
func Progress(phase, text string, limit time.Duration) *homelabv1.Event {
	e := &homelabv1.Event{
		Time: timestamppb.Now(), Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Phase: phase, Text: text,
	}
	if limit > 0 {
		e.Limit = durationpb.New(limit)
	}
	return e
}

// lastProgress returns the latest progress of a disk copy from an output file. The text is empty if there is none.
func lastProgress(path string) (text string, percent float64) {
	lines := strings.Split(strings.TrimRight(readEnd(path, 4096), "\n"), "\n")
	for _, line := range slices.Backward(lines) {
		if done, whole, percent, ok := parse.Progress(line); ok {
			return fmt.Sprintf("copied %s of %s (%.0f%%)", done, whole, percent), percent
		}
		if bytes, percent, ok := parse.RestoreProgress(line); ok {
			return fmt.Sprintf("restored %s (%d%%)", human.Size(bytes), percent), float64(percent)
		}
	}
	return "", 0
}

// readEnd returns at most the last limit bytes of an output file.
func readEnd(path string, limit int64) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > limit {
		_, _ = f.Seek(-limit, 2)
	}
	var b bytes.Buffer
	if _, err := b.ReadFrom(f); err != nil && !errors.Is(err, os.ErrClosed) {
		return ""
	}
	return b.String()
}
