package oracle

// Exception is a sentence of the manual that limits a promise. A test checks that the page still has the sentence.
type Exception struct {
	// Page is below docs.
	Page, Sentence string
}

// These exceptions let a guest be off.
var (
	StoppedOnPurpose = Exception{"reference/repair.md",
		"A guest is stopped **on purpose** only after `guests stop`, `hosts drain`, `state: stopped`, or a shutdown in Proxmox."}
	HealOff = Exception{"reference/repair.md",
		"homelab repairs a guest that has crashed or hangs when you run `apply`, or by itself with `heal: auto`."}
	ReportPolicy = Exception{"reference/repair.md", "The default is `repair`, or `report` for an adopted VM outside the cluster."}
	LeftCluster  = Exception{"reference/repair.md", "repair a guest that you stopped with `hlctl`, shut down in Proxmox, or removed from the cluster"}
	Paused       = Exception{"guide/maintenance.md", "Do not use `hlctl pause`, which also stops automatic repair."}
	LostVM       = Exception{"reference/guests.md", "Automatic repair restores nothing."}
	Recovered    = Exception{"guide/recovery.md", "Apply the file of each Spec. Until then, automatic repair is suspended"}
	LeftoverLock = Exception{"reference/outages.md", "An interrupted Proxmox task can leave its lock on a VM, and homelab does not remove such a lock."}
	NoRollback   = Exception{"reference/runs.md",
		"A change cannot be rolled back once a node has left the cluster, its disks were moved, their destruction has begun, or a restore has stopped k3s."}
)

// These exceptions limit the other promises.
var (
	// RepairInProgress lets the repair of a second crash take longer.
	RepairInProgress = Exception{"reference/repair.md",
		"homelab tries the next action only if the guest has not recovered within `timeouts.boot` and `timeouts.join`."}
	// MaintenanceWindow lets a VM change on a quiet day.
	MaintenanceWindow = Exception{"reference/os-updates.md", "the controller runs `hlctl update` for the Spec's guests once per window."}
	// FewServers, ServersOnOneHost and EmergencyStop let a command interrupt the quorum.
	FewServers       = Exception{"reference/safety-checks.md", "With one or two servers, the Kubernetes API is unavailable while a server restarts."}
	ServersOnOneHost = Exception{"reference/safety-checks.md", "It is also unavailable while a host with most of the servers reboots."}
	EmergencyStop    = Exception{"reference/safety-checks.md", "**`guests stop`, a reset, a restore and `destroy` only warn,**"}
	// ManualArchives lets the retention apply to a fourth archive of `backup create`.
	ManualArchives = Exception{"guide/volumes.md", "A guest's newest three such archives are held for 14 days."}
	// ProtectedByHomelab makes the owner change the notes of an archive that is protected already.
	ProtectedByHomelab = Exception{"reference/volumes.md", "so change the notes to keep such an archive."}
	// SmallLoss and AcceptedLoss let the retention apply to the last archive with deleted files.
	SmallLoss    = Exception{"reference/volumes.md", "A loss is all files, more than half and at least 20 of them"}
	AcceptedLoss = Exception{"reference/volumes.md", "The volume then has a loss only below half of the accepted totals"}
	// SleepingNAS lets the status miss a change of the archives, which is why only doctor is judged.
	SleepingNAS = Exception{"reference/volumes.md", "otherwise every 12 hours, which can wake a NAS. `hlctl volumes` and `hlctl doctor` list them at once."}
)

// Exceptions lists all exceptions.
var Exceptions = []Exception{
	StoppedOnPurpose, HealOff, ReportPolicy, LeftCluster, Paused, LostVM, Recovered, LeftoverLock, NoRollback, RepairInProgress,
	MaintenanceWindow, FewServers, ServersOnOneHost, EmergencyStop, ManualArchives, ProtectedByHomelab, SmallLoss, AcceptedLoss, SleepingNAS,
}
