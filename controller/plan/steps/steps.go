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
	decide.RollBack: rollBack,
	decide.Create:   createGuest,
	decide.RestoreVM: func(c *chain) {
		s := c.addStep(homelabv1.Action_ACTION_RESTORE_VM, c.Reason)
		s.VmRestore = c.VMRestore
		s.EarlierVmRestore = c.EarlierVMRestore
		markMove(c, s)
	},
	decide.Recreate:  recreateGuest,
	decide.Delete:    destroyGuest,
	decide.Undo:      undoRecreation,
	decide.Rename:    renameGuest,
	decide.Reclaim:   reclaimGuest,
	decide.Change:    changeSettings,
	decide.Protect:   changeSettings,
	decide.Mount:     mountDisks,
	decide.MoveFiles: moveFiles,
	decide.Attach:    returnDisks,
	decide.Restart:   restartGuest,
	decide.Migrate:   migrateGuest,
	decide.MoveOut:   stopForMove,
	decide.Retire:    func(c *chain) { markMove(c, c.addStep(homelabv1.Action_ACTION_RETIRE, c.Reason)) },

	decide.PlaceSnippet:  placeSnippet,
	decide.AllowSnippets: allowSnippets,

	decide.Start:      wakeRecipe(homelabv1.Action_ACTION_START),
	decide.Resume:     wakeRecipe(homelabv1.Action_ACTION_RESUME),
	decide.Reset:      wakeRecipe(homelabv1.Action_ACTION_RESET),
	decide.RestartK3s: wakeRecipe(homelabv1.Action_ACTION_RESTART),

	decide.Check:           checkInstall,
	decide.Join:            joinNode,
	decide.Remove:          removeFromCluster,
	decide.RemoveStaleNode: func(c *chain) { leaveCluster(c, func() {}) },
	decide.Clean:           cleanOldDisk,
	decide.Wipe:            wipeGuest,
	decide.Uninstall:       uninstallK3s,
	decide.SetAside:        setAside,
	decide.Update:          updateK3s,
	decide.Label:           labelNode,
	decide.Drain:           func(c *chain) { drainForRestart(c, c.Via) },
	decide.Uncordon:        func(c *chain) { uncordonNode(c, c.Via) },
	decide.FinishRestart:   func(c *chain) { uncordonNode(c, c.Via) },
	decide.Snapshot:        snapshotCluster,
	decide.Defrag:          func(c *chain) { c.addStep(homelabv1.Action_ACTION_DEFRAG, c.Reason).EtcdFull = c.EtcdFull },
	decide.Soak:            soakGuest,
	decide.Verify:          verifyGuest,
	decide.VerifyCluster:   verifyCluster,

	decide.AwaitWorkloads: awaitWorkloads,

	decide.BackUp: func(c *chain) {
		s := c.addNext(c.draftStep(c.Host, homelabv1.Action_ACTION_BACK_UP, c.Reason))
		s.Storage = c.Storage
		s.ProtectsArchive = c.ProtectsArchive
		markMove(c, s)
	},
	decide.Test: func(c *chain) {
		s := c.addStep(homelabv1.Action_ACTION_TEST, c.Reason)
		s.Files = c.Files
		s.Tests = c.Tests
		s.AcceptedLosses = c.AcceptedLosses
	},
	decide.CopyFiles:   func(c *chain) { c.addStep(homelabv1.Action_ACTION_COPY_FILES, c.Reason).Files = c.Files },
	decide.SwapFiles:   func(c *chain) { c.addStep(homelabv1.Action_ACTION_SWAP_FILES, c.Reason).Files = c.Files },
	decide.ReplacePods: func(c *chain) { c.addServerStep(c.Via, homelabv1.Action_ACTION_REPLACE_PODS, c.Reason).Files = c.Files },

	decide.Download:          func(c *chain) { c.addStep(homelabv1.Action_ACTION_DOWNLOAD, c.Reason).Packages = c.Packages },
	decide.Install:           installUpdates,
	decide.HostDownload:      hostStepRecipe(homelabv1.Action_ACTION_HOST_DOWNLOAD),
	decide.RemoveKernels:     func(c *chain) { c.addStep(homelabv1.Action_ACTION_REMOVE_KERNELS, c.Reason).Packages = c.Packages },
	decide.HostRemoveKernels: hostStepRecipe(homelabv1.Action_ACTION_HOST_REMOVE_KERNELS),
	decide.HostInstall:       hostStepRecipe(homelabv1.Action_ACTION_HOST_INSTALL),
	decide.Reboot:            hostStepRecipe(homelabv1.Action_ACTION_REBOOT),

	decide.Fetch:            fetchImage,
	decide.Template:         createTemplate,
	decide.Prune:            pruneImage,
	decide.FreeRetainedDisk: freeRetainedDisk,
	decide.FreeDataDisks:    freeDataDisks,
	decide.FreePlaceholder:  freePlaceholder,
	decide.RemoveHostKeys:   removeHostKeys,
	decide.SetBackupJob:     backupJobRecipe(homelabv1.Action_ACTION_SCHEDULE),
	decide.RemoveBackupJob:  backupJobRecipe(homelabv1.Action_ACTION_UNSCHEDULE),
	decide.PruneArchives:    pruneArchives,

	decide.Forget:        oneStepRecipe(homelabv1.Action_ACTION_DESTROY),
	decide.Adopt:         oneStepRecipe(homelabv1.Action_ACTION_ADOPT),
	decide.Boot:          awaitBoot,
	decide.Stop:          func(c *chain) { c.addStep(homelabv1.Action_ACTION_STOP, c.Reason).PausesCluster = c.PausesCluster },
	decide.DisarmAlarm:   oneStepRecipe(homelabv1.Action_ACTION_DISARM),
	decide.Init:          oneStepRecipe(homelabv1.Action_ACTION_INIT),
	decide.Restore:       oneStepRecipe(homelabv1.Action_ACTION_RESTORE),
	decide.AwaitReady:    oneStepRecipe(homelabv1.Action_ACTION_JOIN),
	decide.FollowAddress: oneStepRecipe(homelabv1.Action_ACTION_JOIN),
}

func oneStepRecipe(do homelabv1.Action) func(*chain) {
	return func(c *chain) { c.addStep(do, c.Reason) }
}

func backupJobRecipe(do homelabv1.Action) func(*chain) {
	return func(c *chain) {
		c.add(&homelabv1.Step{
			Id: action.Verb(do) + "/" + c.Host.Name, Action: do, Host: c.Host.Name, Reason: c.Reason, BackupJob: c.BackupJob, Pruning: c.ArchivePruning,
		})
	}
}

func pruneArchives(c *chain) {
	const do = homelabv1.Action_ACTION_PRUNE_ARCHIVES
	c.add(&homelabv1.Step{
		Id: action.Verb(do) + "/" + c.Host.Name + "/" + c.ArchivePruning.GetStorage(), Action: do, Host: c.Host.Name, Reason: c.Reason,
		Storage: c.ArchivePruning.GetStorage(), Pruning: c.ArchivePruning,
	})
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
		markPodTermination(c)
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
			first.After = append(first.After, chains[w.On].milestoneStepID(w.Until))
		}
		for _, move := range t.Despite {
			first.Despite = append(first.Despite, chains[move].stepIDsUntilMigration()...)
		}
		slices.Sort(first.After)
		first.After = slices.Compact(first.After)
	}

	steps = inRunOrder(b.entries, b.added)
	return steps, len(steps) == len(b.entries)
}
