// Package steps is the last stage of the planner, and the only code that builds a Step. A recipe turns each task
// into a chain of steps for one guest. A recipe refuses nothing. It only skips steps that the guest's state makes
// unnecessary, such as the stop of a stopped VM.
package steps

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/controller/plan/rollout"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// recipes has the recipe of each kind of decision.
var recipes = map[decide.Kind]func(*chain){
	decide.RollBack:  rollBack,
	decide.Create:    create,
	decide.Recreate:  recreate,
	decide.Delete:    destroy,
	decide.Undo:      undo,
	decide.Rename:    rename,
	decide.TakeBack:  func(c *chain) { c.step(homelabv1.Action_ACTION_ADOPT, c.Reason).TakesBack = true },
	decide.Change:    changeSettings,
	decide.Protect:   changeSettings,
	decide.Mount:     mount,
	decide.MoveFiles: moveFiles,
	decide.Attach:    returnDisks,
	decide.Restart:   restart,
	decide.Migrate:   migrate,

	decide.PlaceSnippet:  placeSnippet,
	decide.AllowSnippets: allowSnippets,

	decide.Start:      wake(homelabv1.Action_ACTION_START),
	decide.Resume:     wake(homelabv1.Action_ACTION_RESUME),
	decide.Reset:      wake(homelabv1.Action_ACTION_RESET),
	decide.RestartK3s: wake(homelabv1.Action_ACTION_RESTART),

	decide.Check:         checkInstall,
	decide.Join:          join,
	decide.Remove:        remove,
	decide.Expel:         func(c *chain) { leave(c, func() {}) },
	decide.Clean:         cleanOldDisk,
	decide.Wipe:          wipe,
	decide.Uninstall:     uninstall,
	decide.SetAside:      setAside,
	decide.Update:        update,
	decide.Label:         label,
	decide.Drain:         func(c *chain) { drainForRestart(c, c.Via) },
	decide.Uncordon:      func(c *chain) { uncordon(c, c.Via) },
	decide.FinishRestart: func(c *chain) { uncordon(c, c.Via) },
	decide.Snapshot:      snapshotCluster,
	decide.Defrag:        func(c *chain) { c.step(homelabv1.Action_ACTION_DEFRAG, c.Reason).EtcdFull = c.EtcdFull },
	decide.Soak:          soak,
	decide.Verify:        verify,
	decide.VerifyCluster: verifyCluster,

	decide.AwaitWorkloads: awaitWorkloads,

	decide.Download:          func(c *chain) { c.step(homelabv1.Action_ACTION_DOWNLOAD, c.Reason).Packages = c.Packages },
	decide.Install:           install,
	decide.HostDownload:      onHost(homelabv1.Action_ACTION_HOST_DOWNLOAD),
	decide.RemoveKernels:     func(c *chain) { c.step(homelabv1.Action_ACTION_REMOVE_KERNELS, c.Reason).Packages = c.Packages },
	decide.HostRemoveKernels: onHost(homelabv1.Action_ACTION_HOST_REMOVE_KERNELS),
	decide.HostInstall:       onHost(homelabv1.Action_ACTION_HOST_INSTALL),
	decide.Reboot:            onHost(homelabv1.Action_ACTION_REBOOT),

	decide.Fetch:      fetch,
	decide.Template:   template,
	decide.Prune:      prune,
	decide.FreeKept:   freeKept,
	decide.FreeData:   freeData,
	decide.FreeHolder: freePlaceholder,
	decide.Sweep:      sweep,

	decide.Forget:     oneStep(homelabv1.Action_ACTION_DESTROY),
	decide.Adopt:      oneStep(homelabv1.Action_ACTION_ADOPT),
	decide.Boot:       awaitBoot,
	decide.Stop:       func(c *chain) { c.step(homelabv1.Action_ACTION_STOP, c.Reason).PausesCluster = c.PausesCluster },
	decide.Disarm:     oneStep(homelabv1.Action_ACTION_DISARM),
	decide.Init:       oneStep(homelabv1.Action_ACTION_INIT),
	decide.Restore:    oneStep(homelabv1.Action_ACTION_RESTORE),
	decide.AwaitReady: oneStep(homelabv1.Action_ACTION_JOIN),
	decide.Follow:     oneStep(homelabv1.Action_ACTION_JOIN),
}

func oneStep(do homelabv1.Action) func(*chain) {
	return func(c *chain) { c.step(do, c.Reason) }
}

// Build returns the steps of the tasks, in an order in which they can run one after the other. ok is false if
// the tasks wait for each other in a circle.
func Build(tasks []*rollout.Task) (steps []*homelabv1.Step, ok bool) {
	b := &builder{last: map[string]string{}, added: map[string]int{}, changes: map[string][]*homelabv1.Step{}}
	chains := map[*decide.Decision]*chain{}
	for _, t := range tasks {
		c := &chain{Task: t, builder: b, guest: t.Guest}
		chains[t.Decision] = c
		recipes[t.Kind](c)
		markPodEnd(c)
		for _, s := range c.steps {
			if action.Interrupts(s) {
				s.Safety = t.Safety
			}
		}
	}

	for _, t := range tasks {
		if len(t.After) == 0 {
			continue
		}
		first := chains[t.Decision].steps[0]
		for _, w := range t.After {
			first.After = append(first.After, chains[w.On].reached(w.Until))
		}
		for _, move := range t.Despite {
			first.Despite = append(first.Despite, chains[move].untilMoved()...)
		}
		slices.Sort(first.After)
		first.After = slices.Compact(first.After)
	}

	steps = inRunOrder(b.entries, b.added)
	return steps, len(steps) == len(b.entries)
}
