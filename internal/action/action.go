// Package action describes every action that a plan step can have, in one table. The planner, the
// controller, the agent and hlctl read the table. A new action needs a row here, its code in the
// agent, a rule in the planner, and a test.
package action

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// Subject is the kind of object that a step acts on.
type Subject int

const (
	// VM steps act on a guest's VM, or on k3s inside it.
	VM Subject = iota
	// Image steps act on an image or its template on a host. They have no guest.
	Image
	// OldDisk steps act on a retained system disk. The disk's guest may no longer exist.
	OldDisk
	// Cluster steps remove or change a guest's Node and etcd member. They go through another
	// server, so the agent on that server's host runs them.
	Cluster
	// Etcd steps read the cluster's data through a server. They may have no guest.
	Etcd
	// Host steps act on files or storages of a host. They have no guest.
	Host
)

// Check is the precondition that the controller verifies against a fresh observation right before a
// step.
type Check int

const (
	// NoCheck is for steps that stop or destroy nothing.
	NoCheck Check = iota
	// MayChange checks that nothing else is operating on the VM.
	MayChange
	// MayMigrate checks that the guest can be migrated.
	MayMigrate
	// MayStop checks that the reason for stopping or draining the machine still holds.
	MayStop
	// MayRecreateOrDelete checks that the guest can still be recreated or deleted.
	MayRecreateOrDelete
	// MayDestroy is like MayRecreateOrDelete, but accepts a VM that is already gone.
	MayDestroy
	// MayLeave checks that the cluster keeps its quorum without the guest.
	MayLeave
)

// Load describes when a step for a new guest puts load on the host's CPUs and disks.
type Load int

// LoadWhile lasts as long as the step runs. LoadFrom starts with the step, and lasts until the
// guest's LoadUntil step ends.
const (
	NoLoad Load = iota
	LoadWhile
	LoadFrom
	LoadUntil
)

// Info describes one action. It is a row of the table.
type Info struct {
	Subject Subject
	// Sentence is the format that describes a step to the user; %s is the guest or image. OldDiskSentence
	// replaces it for a step on a retained system disk.
	Sentence, OldDiskSentence string
	// Phase is the status shown while the step runs. ShortPhase replaces a long Phase in narrow
	// columns. ContinuingPhase names the activity that the guest continues after the run stops waiting.
	Phase, ShortPhase, ContinuingPhase string
	// PlanName is the action's name in a plan, if it differs from Verb. Done is the text for a
	// finished step.
	PlanName, Done string
	// Mark is the action's prefix in a plan: + creates, ~ changes, ! removes. Sum follows the
	// number of guests in a plan's summary; it defaults to "to" and the action's name. If the guests
	// are not what the action is done to, Sum is a format, and %s is "2 guests" or "2 hosts". Minor steps are
	// omitted from a guest's result if more important steps ran.
	Mark, Sum string
	Minor     bool
	// Routine steps appear in a plan only with --verbose, if they just follow from what else happens to the guest.
	Routine bool
	// Repair names an action that can repair a guest in place, such as "a reset". The controller counts its attempts.
	Repair string
	// Loss describes the damage of an action that destroys less than a whole VM.
	Loss string
	// Check is the precondition that must still hold when the step begins. Disruptive steps stop or
	// remove something.
	Check      Check
	Disruptive bool
	// MaxObservationAge is the maximum age of the observation that Check uses.
	MaxObservationAge time.Duration
	// AlwaysDestroys marks an action as destructive even when Step.destroys is not set.
	AlwaysDestroys bool
	// StopsVM and StopsK3s mark actions that stop the VM or k3s. Starts marks actions that leave
	// the VM running.
	StopsVM, StopsK3s, Starts bool
	// Joins marks actions that make the guest a cluster node.
	Joins bool
	Load  Load
	// NeedsPlaceholder marks actions whose step names a placeholder VM, which only stores disks.
	NeedsPlaceholder bool
	// ToleratesFailures marks actions that also run if the steps that they wait for have failed.
	ToleratesFailures bool
	// OnlyWaits marks actions that wait and change nothing.
	OnlyWaits bool
	// Long marks actions that wait for the backup storage, which can take hours. Such a step claims its guest, and runs without the
	// fleet's lock. It must not follow a step that needs the lock.
	Long bool
	// GivesWay marks long actions that end when another run repairs their guest, and pruning, which ends for any other run. Such a step
	// lasts only as long as its call to the host agent. Cancellable marks those that Ctrl-C and a pause end too.
	GivesWay, Cancellable bool
	// Timeout is the step's timeout. ExtraTime, if set, is added to it.
	Timeout   time.Duration
	ExtraTime func(req *agentv1.RunRequest) time.Duration
}

// NotNeededNote is the note of the event for a step that is skipped, because its guest does not restart after all.
const NotNeededNote = "needless"

// NotDownloaded is the default reason of a fetch step.
const NotDownloaded = "the image is not downloaded yet"

// TimeoutMargin is the time that a step gets on top of its own waits: for connecting, a final check,
// stopping a unit and reading its log.
const TimeoutMargin = 2 * time.Minute

// table lists the actions in display order. Steps also run in this order, as far as their
// dependencies allow.
var table = []struct {
	Action homelabv1.Action
	Info
}{
	{homelabv1.Action_ACTION_ALLOW, Info{
		Subject: Host, Mark: "~", Sentence: "enable snippets on storage %s", Phase: "allowing snippets", ShortPhase: "allowing", Done: "snippets enabled",
		Sum: "storage to change", Timeout: 5 * time.Minute,
	}},
	{homelabv1.Action_ACTION_FETCH, Info{
		Subject: Image, Mark: "+", Minor: true, Sentence: "fetch %s", Phase: "fetching", Done: "fetched",
		Timeout: 30 * 24 * time.Hour, // a connection can be slow; a stall ends the step
	}},
	{homelabv1.Action_ACTION_ROLLBACK, Info{
		Mark: "!", Sentence: "remove the incomplete VM of %s", Phase: "undoing", PlanName: "roll back", Done: "rolled back",
		Loss: "destroys the incomplete VM", AlwaysDestroys: true, Timeout: 10 * time.Minute,
	}},
	{homelabv1.Action_ACTION_TEMPLATE, Info{
		Subject: Image, Mark: "+", Minor: true, Sentence: "create a template of %s", Phase: "creating a template", ShortPhase: "creating", Done: "created",
		Timeout: time.Hour, // the image is copied onto a slow disk
	}},
	{homelabv1.Action_ACTION_CHANGE, Info{
		Mark: "~", Minor: true, Sentence: "change settings of %s", Phase: "changing", Done: "changed",
		// A 10 s old observation is accepted, so that changing many guests does not observe all
		// hosts once per guest.
		Check: MayChange, MaxObservationAge: 10 * time.Second, Timeout: lockTimeout, ExtraTime: packagesTimeout,
	}},
	{homelabv1.Action_ACTION_SNAPSHOT, Info{
		Subject: Etcd, Mark: "+", Minor: true, Sentence: "take an etcd snapshot before %s changes,", Phase: "taking a snapshot", ShortPhase: "snapshot",
		Done: "snapshot taken", Sum: "snapshot to take",
		Timeout: 15 * time.Minute, // gigabytes at most, from a small VM's disk
	}},
	{homelabv1.Action_ACTION_CHECK, Info{
		Mark: "+", Minor: true, Routine: true, Sentence: "run the k3s preflight checks for %s", Phase: "checking", Done: "checked", OnlyWaits: true,
		Timeout: 30 * time.Minute, // the release may be copied through the guest agent
	}},
	{homelabv1.Action_ACTION_DOWNLOAD, Info{
		Mark: "+", Minor: true, Sentence: "download the updates of %s", Phase: "downloading", ShortPhase: "download", Done: "updates downloaded",
		Sum: "updates to download in %s", Timeout: downloadTimeout,
	}},
	{homelabv1.Action_ACTION_HOST_DOWNLOAD, Info{
		Subject: Host, Mark: "+", Minor: true, Sentence: "download updates%s", Phase: "downloading", ShortPhase: "download", PlanName: "download",
		Done: "updates downloaded", Sum: "updates to download on %s", Timeout: downloadTimeout,
	}},
	{homelabv1.Action_ACTION_HOST_INSTALL, Info{
		Subject: Host, Mark: "~", Sentence: "install updates%s", Phase: "installing", PlanName: "update", Done: "updated", Sum: "%s to update", Timeout: installTimeout,
	}},
	{homelabv1.Action_ACTION_INSTALL, Info{
		Mark: "~", Sentence: "install the updates of %s", Phase: "installing", PlanName: "update", Done: "updated", Check: MayChange, Disruptive: true, Timeout: installTimeout,
	}},
	{homelabv1.Action_ACTION_DEFRAG, Info{
		Mark: "~", Sentence: "defragment etcd in %s", Phase: "defragmenting", ShortPhase: "defrag", Done: "defragmented", Sum: "etcd to defragment on %s",
		Check: MayChange, Timeout: 15 * time.Minute, // gigabytes at most, on a small VM's disk
	}},
	{homelabv1.Action_ACTION_DISARM, Info{
		Mark: "~", Minor: true, Sentence: "check that etcd accepts writes in %s", Phase: "checking", PlanName: "check etcd", Done: "etcd accepts writes",
		Sum: "etcd to check on %s", Timeout: 5 * time.Minute,
	}},
	{homelabv1.Action_ACTION_SAVE, Info{
		Mark: "+", Minor: true, Routine: true, Sentence: "save the configuration of %s", Phase: "saving", Done: "configuration saved",
		Timeout: time.Hour, // a compressed image is unpacked completely
	}},
	{homelabv1.Action_ACTION_DRAIN, Info{
		Subject: Cluster, Mark: "~", Minor: true, Sentence: "drain %s", Phase: "draining", ContinuingPhase: "running", Done: "drained",
		Check: MayStop, Timeout: TimeoutMargin, ExtraTime: drainStepTimeout,
	}},
	{homelabv1.Action_ACTION_HALT, Info{
		Mark: "~", Sentence: "stop k3s in %s", Phase: "stopping k3s", ShortPhase: "stopping", PlanName: "stop k3s", Done: "k3s stopped", Sum: "k3s to stop on %s",
		Check: MayRecreateOrDelete, Disruptive: true, StopsK3s: true, Timeout: 5*time.Minute + StopPodsTimeout,
	}},
	{homelabv1.Action_ACTION_TAKEOVER, Info{
		Mark: "~", Sentence: "take over k3s in %s", Phase: "taking over k3s", ShortPhase: "takeover", PlanName: "take over", Done: "k3s taken over", Sum: "k3s to take over on %s",
		Check: MayStop, Disruptive: true, StopsK3s: true, Timeout: 5 * TimeoutMargin,
		ExtraTime: func(req *agentv1.RunRequest) time.Duration { return joinStepTimeout(req) + req.GetSoak().AsDuration() },
	}},
	{homelabv1.Action_ACTION_UPDATE, Info{
		Mark: "~", Sentence: "update k3s in %s", Phase: "updating k3s", ShortPhase: "updating", PlanName: "update k3s", Done: "k3s updated", Sum: "k3s to update on %s",
		Check: MayStop, Disruptive: true, StopsK3s: true, Timeout: 5 * TimeoutMargin,
		ExtraTime: func(req *agentv1.RunRequest) time.Duration { return joinStepTimeout(req) + req.GetSoak().AsDuration() },
	}},
	{homelabv1.Action_ACTION_STOP, Info{
		Mark: "~", Sentence: "stop %s", Phase: "stopping", Done: "stopped",
		Check: MayStop, Disruptive: true, StopsVM: true, StopsK3s: true, Timeout: GracefulStopTimeout + StopPodsTimeout + 2*TimeoutMargin, ExtraTime: shutdownStepTimeout,
	}},
	{homelabv1.Action_ACTION_REBOOT, Info{
		Subject: Host, Mark: "~", Sentence: "start the reboot%s", Phase: "rebooting", Done: "reboot started", Sum: "%s to reboot", Check: MayStop, Timeout: TimeoutMargin,
	}},
	{homelabv1.Action_ACTION_LEAVE, Info{
		Subject: Cluster, Mark: "!", Sentence: "remove %s from the cluster", Phase: "leaving", Done: "left the cluster", Sum: "to leave the cluster",
		Check: MayLeave, Disruptive: true, Timeout: 5*time.Minute + WebhookTimeout,
	}},
	{homelabv1.Action_ACTION_CLEAN, Info{
		Mark: "!", Sentence: "remove the k3s state from %s", Phase: "cleaning", PlanName: "clean k3s", Done: "k3s state removed",
		Sum: "k3s state to remove from %s", Timeout: 10*time.Minute + StopPodsTimeout,
	}},
	{homelabv1.Action_ACTION_DETACH, Info{
		Mark: "~", Sentence: "move the data disks of %s to a placeholder VM", OldDiskSentence: "retain the system disk of %s",
		Phase: "moving disks", ShortPhase: "detaching", Done: "disks detached", Sum: "data disks to detach from %s",
		Check: MayRecreateOrDelete, Disruptive: true, NeedsPlaceholder: true, Timeout: lockTimeout,
	}},
	{homelabv1.Action_ACTION_DESTROY, Info{
		Mark: "!", Sentence: "destroy %s", Phase: "destroying", Done: "destroyed", Check: MayDestroy, Disruptive: true, Timeout: lockTimeout,
	}},
	{homelabv1.Action_ACTION_MIGRATE, Info{
		Mark: "~", Sentence: "migrate %s", Phase: "migrating", Done: "migrated", Check: MayMigrate, Timeout: 24 * time.Hour, // large disks, slow network
	}},
	{homelabv1.Action_ACTION_SNIPPET, Info{
		Mark: "~", Minor: true, Sentence: "update the cloud-init snippet of %s", Phase: "snippet", Done: "snippet updated", Sum: "snippets to update for %s", Timeout: TimeoutMargin,
	}},
	{homelabv1.Action_ACTION_RETIRE, Info{
		Mark: "~", Sentence: "retire a VM of %s", Phase: "retiring", Done: "VM retired", Sum: "VM of %s to retire", Check: MayChange, Timeout: lockTimeout,
	}},
	{homelabv1.Action_ACTION_ADOPT, Info{Mark: "+", Sentence: "adopt %s", Phase: "adopting", Done: "adopted", Timeout: TimeoutMargin}},
	{homelabv1.Action_ACTION_RESTORE_VM, Info{
		Mark: "+", Sentence: "restore the VM of %s", Load: LoadWhile, Phase: "restoring", PlanName: "restore VM", Done: "VM restored", Sum: "%s to restore",
		Long: true, Timeout: 48 * time.Hour, // terabytes are unpacked
	}},
	{homelabv1.Action_ACTION_CREATE, Info{
		Mark: "+", Sentence: "create %s", Load: LoadWhile, Phase: "creating", Done: "created",
		Timeout: time.Hour, // the image is copied onto a slow disk
	}},
	{homelabv1.Action_ACTION_ATTACH, Info{
		Mark: "~", Sentence: "reattach the data disks of %s", OldDiskSentence: "restore the old system disk of %s",
		Phase: "moving disks", ShortPhase: "attaching", Done: "disks attached", Sum: "data disks to attach to %s", NeedsPlaceholder: true, Timeout: lockTimeout,
	}},
	{homelabv1.Action_ACTION_RESUME, Info{Mark: "~", Sentence: "resume %s", Phase: "resuming", Done: "resumed", Repair: "a resume", Starts: true, Timeout: TimeoutMargin}},
	{homelabv1.Action_ACTION_RESET, Info{
		Mark: "~", Sentence: "reset %s", Phase: "resetting", Done: "reset", Repair: "a reset", Check: MayChange, Disruptive: true, Timeout: TimeoutMargin,
	}},
	{homelabv1.Action_ACTION_RESTART, Info{
		Mark: "~", Sentence: "restart k3s in %s", Phase: "restarting", PlanName: "restart k3s", Done: "k3s restarted", Sum: "k3s to restart on %s",
		Repair: "a restart of k3s", Check: MayChange, Disruptive: true, Timeout: TimeoutMargin,
	}},
	{homelabv1.Action_ACTION_START, Info{
		Mark: "~", Routine: true, Sentence: "start %s", Load: LoadFrom, Phase: "starting", Done: "started", Repair: "a start", Starts: true, Timeout: 10 * time.Minute,
	}},
	{homelabv1.Action_ACTION_BOOT, Info{
		Mark: "~", Routine: true, Sentence: "boot %s", Load: LoadUntil, Phase: "booting", Done: "booted", OnlyWaits: true, Timeout: TimeoutMargin,
		ExtraTime: func(req *agentv1.RunRequest) time.Duration {
			return BootTimeout(req.GetWant()) + CloudInitTimeout(req.GetWant())
		},
	}},
	{homelabv1.Action_ACTION_MOUNT, Info{
		Mark: "~", Minor: true, Sentence: "set up the data disks of %s", Phase: "mounting", Done: "mounts set up", Sum: "mounts to set up in %s",
		Timeout: 15 * time.Minute, // a large disk is discarded when it is formatted
	}},
	{homelabv1.Action_ACTION_MOVE, Info{
		Mark: "~", Sentence: "move files of %s onto its data disk", Phase: "moving files", ShortPhase: "moving", PlanName: "move files", Done: "files moved", Sum: "files to move in %s",
		Check: MayStop, Disruptive: true, StopsK3s: true, Timeout: 48 * time.Hour, // terabytes are copied, and read twice
	}},
	{homelabv1.Action_ACTION_INIT, Info{
		Mark: "+", Sentence: "create the cluster with %s", Phase: "joining", PlanName: "new cluster", Done: "created the cluster", Sum: "cluster to create", Joins: true,
		Timeout: 2 * TimeoutMargin, ExtraTime: joinStepTimeout,
	}},
	{homelabv1.Action_ACTION_RESTORE, Info{
		Mark: "+", Sentence: "restore the cluster with %s", Phase: "restoring", PlanName: "restore", Done: "restored the cluster", Sum: "cluster to restore", Joins: true,
		Timeout: 15 * time.Minute, ExtraTime: joinStepTimeout, // gigabytes at most, onto a small VM's disk
	}},
	{homelabv1.Action_ACTION_ADMIT, Info{
		Subject: Cluster, Mark: "~", Minor: true, Routine: true, Sentence: "check the node password of %s", Phase: "joining", Done: "password checked", Timeout: TimeoutMargin + WebhookTimeout,
	}},
	{homelabv1.Action_ACTION_JOIN, Info{Mark: "+", Routine: true, Sentence: "join %s", Phase: "joining", Done: "joined", Joins: true, Timeout: 2 * TimeoutMargin, ExtraTime: joinStepTimeout}},
	{homelabv1.Action_ACTION_UNCORDON, Info{
		Subject: Cluster, Mark: "~", Minor: true, Routine: true, Sentence: "uncordon %s", Phase: "uncordoning", ShortPhase: "uncordon", Done: "uncordoned",
		Timeout: TimeoutMargin,
	}},
	{homelabv1.Action_ACTION_SETTLE, Info{
		Subject: Cluster, Mark: "~", Minor: true, Sentence: "finish moving pods for %s", Phase: "draining", Done: "pods moved", Timeout: TimeoutMargin, ExtraTime: drainStepTimeout,
	}},
	{homelabv1.Action_ACTION_LABEL, Info{
		Subject: Cluster, Mark: "~", Minor: true, Sentence: "set labels of %s", Phase: "labelling", Done: "labels set", Sum: "labels to change on %s", Timeout: TimeoutMargin,
	}},
	{homelabv1.Action_ACTION_SOAK, Info{
		Mark: "~", Minor: true, Routine: true, Sentence: "check that %s stays healthy", Phase: "soaking", ContinuingPhase: "running", Done: "stayed healthy", Sum: "health of %s to monitor",
		OnlyWaits: true, Timeout: wait.UnreachableTimeout + TimeoutMargin,
		ExtraTime: func(req *agentv1.RunRequest) time.Duration { return req.GetSoak().AsDuration() },
	}},
	{homelabv1.Action_ACTION_AWAIT, Info{
		Mark: "~", Minor: true, Routine: true, Sentence: "wait for the workloads of %s", Phase: "waiting for workloads", ShortPhase: "workloads", ContinuingPhase: "running",
		PlanName: "workloads", Done: "workloads ready", Sum: "workloads of %s to wait for", OnlyWaits: true, Timeout: TimeoutMargin,
	}},
	{homelabv1.Action_ACTION_VERIFY, Info{
		Mark: "~", Minor: true, Sentence: "verify %s", Phase: "verifying", Done: "verified", Timeout: verifyTimeout,
		ExtraTime: func(req *agentv1.RunRequest) time.Duration { return req.GetWant().GetVerifyTimeout().AsDuration() },
	}},
	{homelabv1.Action_ACTION_VERIFY_CLUSTER, Info{
		Subject: Cluster, Mark: "~", Minor: true, Sentence: "verify the cluster for %s", Phase: "verifying", PlanName: "k3s.verify", Done: "cluster verified",
		Sum: "cluster to verify for %s", Timeout: verifyTimeout,
		ExtraTime: func(req *agentv1.RunRequest) time.Duration { return req.GetThrough().GetVerifyTimeout().AsDuration() },
	}},
	{homelabv1.Action_ACTION_REMOVE_KERNELS, Info{
		Mark: "~", Minor: true, Sentence: "remove the old kernels of %s", Phase: "removing", PlanName: "clean up", Done: "cleaned up",
		Sum: "old kernels to remove in %s", Timeout: lockTimeout,
	}},
	{homelabv1.Action_ACTION_HOST_REMOVE_KERNELS, Info{
		Subject: Host, Mark: "~", Minor: true, Sentence: "remove old kernels%s", Phase: "removing", PlanName: "clean up", Done: "cleaned up",
		Sum: "old kernels to remove on %s", Timeout: lockTimeout,
	}},
	{homelabv1.Action_ACTION_FREE, Info{
		Subject: OldDisk, Mark: "!", Minor: true, Sentence: "destroy the data disks of %s", OldDiskSentence: "delete the old system disk of %s",
		Phase: "freeing", Done: "disks deleted", Sum: "retained disks of %s to destroy", AlwaysDestroys: true, NeedsPlaceholder: true, Timeout: lockTimeout,
	}},
	{homelabv1.Action_ACTION_PRUNE, Info{
		Subject: Image, Mark: "!", Sentence: "remove %s", Phase: "removing", PlanName: "remove", Done: "removed", AlwaysDestroys: true, Timeout: lockTimeout,
	}},
	{homelabv1.Action_ACTION_SWEEP, Info{
		Subject: Host, Mark: "!", Sentence: "remove snippets and host keys%s", Phase: "removing snippets", ShortPhase: "removing", PlanName: "remove", Done: "snippets removed", Sum: "snippets and keys to remove on %s",
		Timeout: 5 * TimeoutMargin,
	}},
	{homelabv1.Action_ACTION_COPY_FILES, Info{
		Mark: "+", Minor: true, Sentence: "copy files from a backup into %s", Phase: "copying files", ShortPhase: "copying", PlanName: "copy", Done: "files copied",
		Sum: "backup to read for %s", Long: true, GivesWay: true, Cancellable: true, Timeout: 48 * time.Hour, // terabytes are read and copied
	}},
	{homelabv1.Action_ACTION_TEST, Info{
		Mark: "~", Sentence: "test the backup of %s", Phase: "testing", Done: "tested", ToleratesFailures: true,
		Long: true, GivesWay: true, Cancellable: true, Timeout: 48 * time.Hour,
	}},
	{homelabv1.Action_ACTION_BACK_UP, Info{
		Mark: "+", Sentence: "back up %s", Phase: "backing up", PlanName: "back up", Done: "backed up", ToleratesFailures: true,
		Long: true, GivesWay: true, Timeout: 24 * time.Hour,
	}},
	{homelabv1.Action_ACTION_SWAP_FILES, Info{
		Mark: "~", Sentence: "swap files in %s", Phase: "swapping files", ShortPhase: "swapping", PlanName: "restore", Done: "files restored",
		Sum: "%s with files to restore", Timeout: lockTimeout,
	}},
	{homelabv1.Action_ACTION_REPLACE_PODS, Info{
		Subject: Cluster, Mark: "~", Minor: true, Sentence: "replace pods on %s", Phase: "replacing pods", ShortPhase: "pods", PlanName: "new pods", Done: "pods replaced",
		Sum: "pods to replace on %s", Timeout: ReplacePodsTimeout + TimeoutMargin,
	}},
	{homelabv1.Action_ACTION_SCHEDULE, Info{
		Subject: Host, Mark: "~", Sentence: "set the backup job%s", Phase: "setting the backup job", ShortPhase: "scheduling", PlanName: "backup job", Done: "backup job set",
		Sum: "backup job to set on %s", ToleratesFailures: true, Timeout: 2 * TimeoutMargin,
	}},
	{homelabv1.Action_ACTION_UNSCHEDULE, Info{
		Subject: Host, Mark: "~", Sentence: "remove the backup job%s", Phase: "removing the backup job", ShortPhase: "removing", PlanName: "remove", Done: "backup job removed",
		Sum: "backup job to remove on %s", Timeout: 2 * TimeoutMargin,
	}},
	{homelabv1.Action_ACTION_PRUNE_ARCHIVES, Info{
		Subject: Host, Mark: "!", Sentence: "prune the archives in storage %s", Phase: "pruning", PlanName: "prune", Done: "archives pruned",
		Sum: "archives to prune on %s", AlwaysDestroys: true, Long: true, GivesWay: true, Cancellable: true, Timeout: lockTimeout,
	}},
}

// ByWeight ranks the actions by how well they summarize what happens to a guest. Destructive
// actions come first.
var ByWeight = []homelabv1.Action{
	homelabv1.Action_ACTION_DESTROY, homelabv1.Action_ACTION_ROLLBACK, homelabv1.Action_ACTION_MIGRATE, homelabv1.Action_ACTION_ADOPT,
	homelabv1.Action_ACTION_RESTORE_VM, homelabv1.Action_ACTION_CREATE, homelabv1.Action_ACTION_LEAVE, homelabv1.Action_ACTION_INSTALL, homelabv1.Action_ACTION_HOST_INSTALL,
	homelabv1.Action_ACTION_REBOOT, homelabv1.Action_ACTION_STOP, homelabv1.Action_ACTION_RESET,
	homelabv1.Action_ACTION_RESUME, homelabv1.Action_ACTION_START, homelabv1.Action_ACTION_RESTART, homelabv1.Action_ACTION_ATTACH,
	homelabv1.Action_ACTION_RESTORE, homelabv1.Action_ACTION_INIT,
	homelabv1.Action_ACTION_MOVE, homelabv1.Action_ACTION_JOIN, homelabv1.Action_ACTION_CLEAN, homelabv1.Action_ACTION_UPDATE,
	homelabv1.Action_ACTION_TAKEOVER, homelabv1.Action_ACTION_HALT, homelabv1.Action_ACTION_BOOT,
	homelabv1.Action_ACTION_DEFRAG, homelabv1.Action_ACTION_DISARM,
	homelabv1.Action_ACTION_VERIFY, homelabv1.Action_ACTION_VERIFY_CLUSTER, homelabv1.Action_ACTION_SNAPSHOT, homelabv1.Action_ACTION_SOAK, homelabv1.Action_ACTION_DETACH,
	homelabv1.Action_ACTION_SAVE, homelabv1.Action_ACTION_CHECK, homelabv1.Action_ACTION_CHANGE, homelabv1.Action_ACTION_MOUNT, homelabv1.Action_ACTION_LABEL, homelabv1.Action_ACTION_UNCORDON, homelabv1.Action_ACTION_DRAIN,
	homelabv1.Action_ACTION_AWAIT, homelabv1.Action_ACTION_SNIPPET, homelabv1.Action_ACTION_FREE, homelabv1.Action_ACTION_PRUNE, homelabv1.Action_ACTION_SWEEP, homelabv1.Action_ACTION_FETCH, homelabv1.Action_ACTION_TEMPLATE,
	homelabv1.Action_ACTION_ADMIT, homelabv1.Action_ACTION_SETTLE, homelabv1.Action_ACTION_ALLOW, homelabv1.Action_ACTION_DOWNLOAD, homelabv1.Action_ACTION_HOST_DOWNLOAD,
	homelabv1.Action_ACTION_REMOVE_KERNELS, homelabv1.Action_ACTION_HOST_REMOVE_KERNELS, homelabv1.Action_ACTION_SCHEDULE, homelabv1.Action_ACTION_UNSCHEDULE,
	homelabv1.Action_ACTION_PRUNE_ARCHIVES, homelabv1.Action_ACTION_TEST, homelabv1.Action_ACTION_BACK_UP,
	homelabv1.Action_ACTION_SWAP_FILES, homelabv1.Action_ACTION_REPLACE_PODS, homelabv1.Action_ACTION_COPY_FILES, homelabv1.Action_ACTION_RETIRE,
}

// StopPodsTimeout is how long all pods of a node may take to stop without a drain.
const StopPodsTimeout = 30 * time.Minute

// ReplacePodsTimeout is how long the pods of a restored claim may take to end, and their successors to become Ready.
const ReplacePodsTimeout = 10 * time.Minute

// WebhookTimeout is how long a step waits for an admission webhook whose pods are down.
const WebhookTimeout = 3 * time.Minute

// lockTimeout is the timeout of quick steps that may have to wait for a Proxmox lock.
const lockTimeout = 15 * time.Minute

const (
	downloadTimeout = 3 * time.Hour    // gigabytes over a slow line
	installTimeout  = 2 * time.Hour    // kernel modules may be compiled
	verifyTimeout   = 10 * time.Minute // for the last attempt
)

func joinStepTimeout(req *agentv1.RunRequest) time.Duration { return JoinTimeout(req.GetWant()) }

var order = func() map[homelabv1.Action]int {
	m := make(map[homelabv1.Action]int, len(table))
	for i, row := range table {
		m[row.Action] = i
	}
	return m
}()

// Of returns an action's row, or the zero Info if this version does not know the action.
func Of(a homelabv1.Action) Info {
	if i, ok := order[a]; ok {
		return table[i].Info
	}
	return Info{}
}

// Order compares two actions by their position in a plan.
func Order(a, b homelabv1.Action) int { return order[a] - order[b] }

// Verb returns the prefix of an action's step ids, such as "create".
func Verb(a homelabv1.Action) string {
	if verb, ok := verbs[a]; ok {
		return verb
	}
	return a.String()
}

var verbs = func() map[homelabv1.Action]string {
	m := map[homelabv1.Action]string{}
	for number, name := range homelabv1.Action_name {
		m[homelabv1.Action(number)] = strings.ToLower(strings.TrimPrefix(name, "ACTION_"))
	}
	return m
}()

// Name returns the name of an action in a plan.
func Name(a homelabv1.Action) string {
	if i := Of(a); i.PlanName != "" {
		return i.PlanName
	}
	return Verb(a)
}

// Describe describes a step for the user: "create k3s-2 on pve2".
func Describe(s *homelabv1.Step) string {
	i := Of(s.GetAction())
	what := s.GetGuest()
	format := i.Sentence
	switch {
	case i.Subject == Image && i.AlwaysDestroys && s.GetVmid() != 0:
		what = fmt.Sprintf("template %d of image %s", s.GetVmid(), s.GetImage())
	case i.Subject == Image:
		what = "image " + s.GetImage()
	case i.Subject == Host:
		what = s.GetStorage()
	case i.Subject == Etcd && (what == "" || what == s.GetThrough()):
		return fmt.Sprintf("take an etcd snapshot through %s on %s", s.GetThrough(), s.GetHost())
	case VariantOf(s).OnRetainedDisk() && i.OldDiskSentence != "":
		format = i.OldDiskSentence
	}

	text := fmt.Sprintf(format, what)
	if s.GetThrough() != "" {
		text += " through " + s.GetThrough()
	}
	return text + " on " + s.GetHost()
}

// Destroys reports whether a step destroys something permanently. The rollback of a half-built VM and the removal of
// an image always do, even if the step's flag is not set.
func Destroys(s *homelabv1.Step) bool { return s.GetDestroys() || Of(s.GetAction()).AlwaysDestroys }

// DeletesObjects reports whether a step makes k3s delete Kubernetes objects.
func DeletesObjects(s *homelabv1.Step) bool { return len(s.GetDeletes()) > 0 }

// ThroughServer reports whether the step acts on the cluster through one of its servers.
func (i Info) ThroughServer() bool { return i.Subject == Cluster || i.Subject == Etcd }

// ColumnPhase returns the phase for a narrow column.
func (i Info) ColumnPhase() string {
	if i.ShortPhase != "" {
		return i.ShortPhase
	}
	return i.Phase
}

// weights has the position of each action in ByWeight, counted from the end.
var weights = func() map[homelabv1.Action]int {
	all := map[homelabv1.Action]int{}
	for i, a := range ByWeight {
		all[a] = len(ByWeight) - i
	}
	return all
}()

// MostSignificant returns the action that describes a guest best: the step's action, or else soFar. A step that only changes
// settings ranks below all other steps.
func MostSignificant(soFar homelabv1.Action, s *homelabv1.Step) homelabv1.Action {
	switch next := s.GetAction(); {
	case OnlyChangesSettings(s):
		return cmp.Or(soFar, homelabv1.Action_ACTION_CHANGE)
	case soFar == homelabv1.Action_ACTION_CHANGE, weights[next] > weights[soFar]:
		return next
	}
	return soFar
}

// OnlyChangesSettings reports whether a step changes settings, and restarts nothing.
func OnlyChangesSettings(s *homelabv1.Step) bool { return len(s.GetChanges()) > 0 && !s.GetRestarts() }

// Interrupts reports whether a step drains a Node, or stops a VM, a k3s or a host. Such a step passes the safety check just before it
// runs. That includes every Disruptive action that is not listed as an exception here.
func Interrupts(s *homelabv1.Step) bool {
	switch s.GetAction() {
	case homelabv1.Action_ACTION_DRAIN, homelabv1.Action_ACTION_REBOOT:
		return true
	case homelabv1.Action_ACTION_INSTALL, homelabv1.Action_ACTION_LEAVE, homelabv1.Action_ACTION_DETACH, homelabv1.Action_ACTION_DESTROY:
		return false // another step stops the guest
	case homelabv1.Action_ACTION_UPDATE, homelabv1.Action_ACTION_MOVE:
		return s.GetRestarts()
	default:
		return Of(s.GetAction()).Disruptive
	}
}

// IsLong reports whether a step has a Long action.
func IsLong(s *homelabv1.Step) bool { return Of(s.GetAction()).Long }

// GivesWay reports whether a step has an action that gives way.
func GivesWay(s *homelabv1.Step) bool { return Of(s.GetAction()).GivesWay }

// RestoredGuests returns the guests whose lost VMs a plan restores from their backups.
func RestoredGuests(p *homelabv1.Plan) (guests []string) {
	for _, s := range p.GetSteps() {
		if s.GetAction() == homelabv1.Action_ACTION_RESTORE_VM && !IsOfMove(s) {
			guests = append(guests, s.GetGuest())
		}
	}
	return guests
}
