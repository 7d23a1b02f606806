// Package pods stops the pods of a node without a drain, as a kubelet would: each container gets its preStop hook, its
// stop signal and its grace period, and applications stop before their storage.
//
// It works through containerd alone, so it needs neither the API nor a kubelet. k3s must be stopped first, or its kubelet
// would start the containers again.
package pods

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/text/human"
)

//go:embed signal.sh
var signalScript string

// Shell runs scripts as root in a guest.
type Shell interface {
	Run(ctx context.Context, script string, stdin io.Reader) (guest.Result, error)
}

// Node is a guest that may have pods. Its methods are safe to repeat.
type Node struct {
	Shell    Shell
	Progress func(text string)
	// Warn is called for each container that did not stop gracefully.
	Warn func(text string)
}

// NewNode returns a Node that reports to a step.
func NewNode(shell Shell, e step.Emit, phase string) Node {
	return Node{Shell: shell, Progress: func(text string) { e.Progress(phase, text) }, Warn: e.Warn}
}

// SavePriorities saves what only the API knows of the node's pods, until its next boot. Call it before k3s stops. If the API
// does not answer, the previous file stays.
func (m Node) SavePriorities(ctx context.Context) {
	_, _ = m.Shell.Run(ctx, savePrioritiesScript, nil) // without the file, the pods' volumes decide the order
}

// MustStopBeforeShutdown reports whether the kubelet's shutdown would harm an application. It may ask for more time than the kubelet
// gives it. Or it has data in a hostPath: the kubelet marks the pods that it stops as failed, and their replacements start on
// other nodes. It saves the priorities first.
func (m Node) MustStopBeforeShutdown(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second) // the guest may be stopped because it hangs
	defer cancel()
	m.SavePriorities(ctx)

	running, _ := m.listPods(ctx, ifUp) // without containerd, there is no kubelet either
	for _, p := range running {
		if p.group == application && p.grace > k3s.ApplicationShutdownTime {
			return true
		}
	}
	return m.hasDataInHostPath(ctx)
}

// hasDataInHostPath judges by the saved pods, which include those whose containers are between two starts.
func (m Node) hasDataInHostPath(ctx context.Context) bool {
	saved, err := m.Shell.Run(ctx, "cat "+prioritiesPath, nil)
	if err != nil {
		return false
	}

	listed, _, _ := k3s.ParsePage[workload.Pod](saved.Stdout) // the pods may not have been saved
	return slices.ContainsFunc(listed, func(p workload.Pod) bool { return p.HostPathWithData() != "" })
}

// StopApplications stops the applications only. Those of other nodes may still need this node's storage.
func (m Node) StopApplications(ctx context.Context) error {
	err := m.stopByGroup(ctx, applicationPods)
	if errors.Is(err, errNoRuntime) {
		return nil // StopAll follows
	}
	return err
}

// StopAll stops all pods.
func (m Node) StopAll(ctx context.Context) error {
	err := m.stopByGroup(ctx, func(running []*pod) []*pod { return running })
	if !errors.Is(err, errNoRuntime) {
		return err
	}
	m.warnOfSignals(err)
	_, err = m.Shell.Run(ctx, mainProcessesScript+signalScript, nil)
	return err
}

// StopPods stops the pods with those uids, and the applications whose volumes they may serve. The caller checks what is left.
func (m Node) StopPods(ctx context.Context, uids []string) error {
	err := m.stopByGroup(ctx, func(running []*pod) []*pod { return withDependants(running, uids) })
	if errors.Is(err, errNoRuntime) {
		m.warnOfSignals(err)
		return nil
	}
	return err
}

// KillProcesses is the last resort for processes that containerd has not stopped. They get SIGTERM, and SIGKILL after 30 s.
func (m Node) KillProcesses(ctx context.Context, pids []string) error {
	_, err := m.Shell.Run(ctx, sh.WithArgs(signalScript, pids...), nil)
	return err
}

func (m Node) warnOfSignals(cause error) {
	m.Warn("all pods are terminated at once, with SIGTERM and a grace period of 30 s: " + cause.Error())
}

// stopAttempts is how often a group is stopped. The containerd of a k3s that has just stopped may exit during the first attempt.
const stopAttempts = 2

// stopByGroup stops the pods that pick chooses, one group after the other.
func (m Node) stopByGroup(ctx context.Context, pick func(running []*pod) []*pod) error {
	running, err := m.listPods(ctx, startIfDown)
	if running == nil && err == nil {
		return nil
	}
	defer m.releaseRuntime(ctx)

	tried := map[group]int{}
	for err == nil {
		next := firstGroup(pick(running))
		if len(next) == 0 {
			return nil
		}
		tried[next[0].group]++
		if tried[next[0].group] > stopAttempts {
			return fmt.Errorf("%w: %s is still running", errNoRuntime, next[0].name)
		}
		if err := m.stopGroup(ctx, next); err != nil {
			return err
		}
		running, err = m.listPods(ctx, startIfDown)
	}
	return err
}

// stopGroup stops the pods of one group, which are sorted by their grace periods.
func (m Node) stopGroup(ctx context.Context, pods []*pod) error {
	slowest := pods[0]
	m.Progress(fmt.Sprintf("stopping %s (%d); %s may take %s", slowest.group, len(pods), slowest.name, human.Span(slowest.grace)))
	for _, p := range pods {
		if err := m.findAddress(ctx, p); err != nil {
			return err
		}
	}
	res, err := m.Shell.Run(ctx, stopScript(pods), nil)
	for line := range strings.Lines(string(res.Stdout)) {
		m.Warn(strings.TrimSpace(line))
	}
	return err
}
