package problem

// clusterKinds are the kinds about the cluster and its volumes.
var clusterKinds = []KindInfo{
	{
		Kind: ClusterDown, Check: CheckCluster, Topic: TopicQuorum, Severity: Critical,
		Meaning: "etcd has no quorum, or [is damaged](outages.md#etcd-is-damaged). Pods keep running, but the cluster cannot be changed",
	},
	{
		Kind: ClusterLost, Check: CheckCluster, Topic: TopicQuorum, Severity: Critical,
		Meaning: "Too few servers remain for a quorum, so you must [restore a snapshot](k3s.md#restore-the-cluster-from-a-snapshot)",
	},
	{
		Kind: ConversionFailed, Check: CheckCluster, Topic: TopicQuorum, Severity: Critical, Delay: shortDelay,
		Meaning: "The conversion from SQLite has left an incomplete etcd. To keep that etcd anyway, rename `state.db`",
	},
	{
		Kind: ClusterSplit, Check: CheckCluster, Topic: TopicQuorum, Severity: Critical,
		Meaning: "The servers belong to different etcd clusters. Inspect each with `hlctl exec NAME -- sudo k3s kubectl get all -A` before you discard one",
	},
	{
		Kind: OtherCluster, Check: CheckCluster, Severity: Critical,
		Meaning: "The servers run a different cluster than the recorded one, so no node joins or leaves, and no snapshot is taken",
	},
	{
		Kind: ClusterUnreachable, Check: CheckCluster, Topic: TopicQuorum, Severity: Critical, Delay: shortDelay,
		Meaning: "Enough servers are running, but the Kubernetes API or etcd does not respond",
	},
	{
		Kind: ClusterUnknown, Check: CheckCluster, Topic: TopicQuorum, Severity: Warning, Delay: longDelay,
		Meaning: "No server can be checked",
	},
	{
		Kind: QuorumAtRisk, Check: CheckCluster, Severity: Warning, Delay: longDelay,
		Meaning: "Kubernetes stops if one more server fails",
	},
	{
		Kind: ServersOnOneHost, Check: CheckCluster, Severity: Warning, Delay: longDelay,
		Meaning: "etcd would lose its quorum if one particular host failed",
	},
	{
		Kind: EtcdFull, Check: CheckCluster, Topic: TopicEtcd, Severity: Critical,
		Meaning: "etcd has reached its quota (alarm NOSPACE), and rejects writes",
	},
	{
		Kind: EtcdFilling, Check: CheckCluster, Topic: TopicEtcd, Severity: Warning,
		Meaning: "The etcd database has reached 80 % of its quota",
	},
	{
		Kind: EtcdCorrupt, Check: CheckCluster, Topic: TopicEtcd, Severity: Critical,
		Meaning: "The etcd members have inconsistent data (alarm CORRUPT)",
	},
	{
		Kind: EtcdSlow, Check: CheckCluster, Severity: Warning,
		Meaning: "The slowest 1 % of etcd's writes have taken more than 500 ms for ten minutes, so k3s can exit",
	},
	{
		Kind: VIPUnreachable, Check: CheckCluster, Severity: Critical, Delay: shortDelay,
		Meaning: "The servers respond, but not at the virtual IP (`k3s.endpoint.vip`)",
	},
	{
		Kind: NoCNI, Check: CheckCluster, Severity: Warning, Delay: longDelay,
		Meaning: "With `flannel-backend: none`, the nodes are waiting for [a CNI](add-ons.md#cilium)",
	},
	{
		Kind: NodeCordoned, Check: CheckCluster, Severity: Warning, Delay: longDelay,
		Meaning: "A user, another tool or an interrupted run has made a node unschedulable",
	},
	{
		Kind: SnapshotOverdue, Check: CheckCluster, Severity: Warning,
		Meaning: "The periodic etcd snapshot is late, or has failed",
	},
	{
		Kind: RestoreUnfinished, Check: CheckCluster, Severity: Critical, Delay: shortDelay,
		Meaning: "A restore was interrupted",
	},
	{
		Kind: RestoreBlocked, Check: CheckRestore, Severity: Warning, Delay: longDelay,
		Meaning: "A restore of the newest etcd snapshot would be refused",
	},
	{
		Kind: RestoreLimited, Check: CheckRestore, Severity: Info,
		Meaning: "homelab cannot restore this cluster by itself at present, for example because it uses SQLite or has no snapshot. Reported only by `doctor`",
	},
	{
		Kind: GhostNode, Check: CheckCluster, Severity: Warning, Delay: longDelay,
		Meaning: "A node is not Ready, and does not belong to any guest",
	},
	{
		Kind: GhostEtcdMember, Check: CheckCluster, Severity: Warning, Delay: longDelay,
		Meaning: "An etcd member does not belong to any guest, but counts towards the quorum",
	},
	{
		Kind: NodeDiffers, Check: CheckCluster, Severity: Warning, Delay: longDelay,
		Meaning: "A node's version, role, address, token or flags differ from the Spec, or a guest is running without its data disks",
	},
	{
		Kind: WorkloadNotBack, Check: CheckCluster, Severity: Warning,
		Meaning: "A workload has not recovered from a drain, so [no other node is interrupted](workloads.md#waiting-for-workloads)",
	},
	{
		Kind: PodReleased, Check: CheckCluster, Severity: Warning, Delay: shortDelay,
		Meaning: "A drain has detached a pod from its Deployment, and has not deleted the pod yet",
	},
	{
		Kind: PodsStuck, Check: CheckCluster, Severity: Warning, Delay: shortDelay,
		Meaning: "A host is unreachable, and Kubernetes does not move the volumes of its pods to another node",
	},
	{
		Kind: NodePressure, Check: CheckCluster, Severity: Warning, Delay: shortDelay,
		Meaning: "A node is short of disk space or memory, so it evicts pods and rejects new ones",
	},
	{
		Kind: VolumeMissing, Check: CheckCluster, Severity: Warning, Delay: shortDelay,
		Meaning: "The node or the folder of a [local volume](../guide/volumes.md) no longer exists",
	},
	{
		Kind: VolumeUnclaimed, Check: CheckCluster, Severity: Info,
		Meaning: "A volume's folder contains files but has no PersistentVolumeClaim",
	},
	{
		Kind: VolumesNotCovered, Check: CheckVolumes, Severity: Info,
		Meaning: "Some volumes or data disks have no known Proxmox backup on another machine. Reported only by `doctor`",
	},
	{
		Kind: FilesSetAside, Check: CheckVolumes, Severity: Info,
		Meaning: "`hlctl volumes restore` has [set files aside](volumes.md#restore-files), which use space on the disk and in its backups",
	},
	{
		Kind: FilesRestoreUnfinished, Check: CheckVolumes, Severity: Warning, Delay: shortDelay,
		Meaning: "After an interrupted restore, pods still write to the files that were set aside",
	},
	{
		Kind: RestoreLeftover, Check: CheckVolumes, Severity: Warning, Delay: longDelay,
		Meaning: "An interrupted restore has left an incomplete VM or copy behind",
	},
	{
		Kind: DataNotBackedUp, Check: CheckVolumes, Severity: Warning, Delay: longDelay,
		Meaning: "No enabled backup job selects a volume or a data disk, although other data has a backup",
	},
	{
		Kind: BackupJobDiffers, Check: CheckVolumes, Severity: Warning, Delay: longDelay,
		Meaning: "[The backup job](volumes.md#the-backup-job) in Proxmox is missing, disabled or different from the Spec",
	},
	{
		Kind: VMBackupFailed, Check: CheckVolumes, Severity: Warning,
		Meaning: "The last attempt of a Proxmox backup job has failed for some guests",
	},
	{
		Kind: BackupStorageFull, Check: CheckVolumes, Severity: Warning, Delay: longDelay,
		Meaning: "A storage has no room for the next backups, or for the retention. For a Proxmox Backup Server, less than 5 % is free",
	},
	{
		Kind: PruningFailed, Check: CheckVolumes, Severity: Warning,
		Meaning: "homelab could not delete the archives that [the retention](volumes.md#retention) does not keep, or could not write [a hold](volumes.md#holds)",
	},
	{
		Kind: ArchivesUnpruned, Check: CheckVolumes, Severity: Info,
		Meaning: "Some archives of present or deleted guests are never pruned. Reported only by `doctor`",
	},
	{
		Kind: ArchivesLarge, Check: CheckVolumes, Severity: Info,
		Meaning: "The retention keeps more than 1 TB of full copies. Reported only by `doctor`",
	},
	{
		Kind: VMBackupsStopped, Check: CheckVolumes, Severity: Warning,
		Meaning: "The regular backups of a guest's volumes are overdue or gone",
	},
	{
		Kind: VMBackupOld, Check: CheckVolumes, Severity: Info,
		Meaning: "A volume's only backup is old, or you have dismissed `vm-backups-stopped`",
	},
	{
		Kind: FilesLost, Check: CheckVolumes, Severity: Warning,
		Meaning: "A volume [has lost more than half](volumes.md#lost-files) of the files or bytes that an earlier backup has",
	},
	{
		Kind: StaleArchives, Check: CheckVolumes, Severity: Warning,
		Meaning: "[An old copy](volumes.md#two-copies-of-a-vm) of the guest's VM is being backed up to the same storage",
	},
	{
		Kind: BackupTestFailed, Check: CheckVolumes, Severity: Warning,
		Meaning: "[A test](volumes.md#test-the-backups) has found a damaged database in a volume's backup, or most of its files are gone",
	},
	{
		Kind: BackupTestOverdue, Check: CheckVolumes, Severity: Warning,
		Meaning: "A test that `backups.test` asks for is more than two days late",
	},
	{
		Kind: BackupUntested, Check: CheckVolumes, Severity: Info,
		Meaning: "The test cannot read a volume's backup. Reported only by `doctor`",
	},
	{
		Kind: BackupKeyOnHost, Check: CheckBackups, Severity: Info,
		Meaning: "Backups of volumes are encrypted with a key that is stored on the host. Reported only by `doctor`",
	},
	{
		Kind: DataDiskFull, Check: CheckGuests, Severity: Warning, Delay: longDelay,
		Meaning: "A mounted data disk has less than 10 % and less than 50 GiB free",
	},
	{
		Kind: ComponentDown, Check: CheckCluster, Severity: Warning,
		Meaning: "A component of k3s, such as CoreDNS, has had no Ready pod for five minutes, or its installation keeps failing",
	},
	{
		Kind: ComponentsUnknown, Check: CheckCluster, Severity: Info,
		Meaning: "Components, applications and manifests could not be checked. Reported only by `doctor`",
	},
	{
		Kind: ManifestRejected, Check: CheckCluster, Severity: Warning,
		Meaning: "Kubernetes keeps rejecting a manifest in `k3s.manifests`",
	},
	{
		Kind: ChartFailed, Check: CheckCluster, Severity: Warning, Delay: shortDelay,
		Meaning: "the last Helm release of a chart in `k3s.manifests` has failed",
	},
	{
		// The delay includes the next check, which finds the other applications that have failed at the same time.
		Kind: ApplicationDown, Check: CheckCluster, Severity: Warning, Delay: 2 * shortDelay,
		Meaning: "A Deployment or StatefulSet has had no Ready pod for five minutes. If you no longer need it, scale it to zero",
	},
}
