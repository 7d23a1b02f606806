package remediation

import (
	"slices"
	"strings"
)

// Command is a command of hlctl, without its arguments.
type Command string

// The commands that run a plan. Only the planner advises them, because only it knows whether it would refuse.
const (
	Apply            Command = "apply"
	Destroy          Command = "destroy"
	Start            Command = "guests start"
	Stop             Command = "guests stop"
	Restart          Command = "guests restart"
	Recreate         Command = "guests recreate"
	Delete           Command = "guests delete"
	Undo             Command = "guests undo"
	Adopt            Command = "guests adopt"
	Join             Command = "k3s join"
	Remove           Command = "k3s remove"
	Rejoin           Command = "k3s rejoin"
	Upgrade          Command = "k3s upgrade"
	Snapshot         Command = "k3s snapshot"
	Restore          Command = "k3s restore"
	Defrag           Command = "k3s defrag"
	RestoreFiles     Command = "volumes restore"
	TestVolumes      Command = "volumes test"
	ListBackups      Command = "volumes ls"
	CreateBackup     Command = "backup create"
	Drain            Command = "hosts drain"
	Undrain          Command = "hosts undrain"
	Update           Command = "update"
	RebootHost       Command = "hosts reboot"
	FetchImages      Command = "images fetch"
	PruneImages      Command = "images prune"
	NewCluster       Command = "apply --new-cluster"
	RecreateOutdated Command = "guests recreate --outdated"
	ClearOrphans     Command = "orphans --delete"
)

// The read-only commands.
const (
	Plan       Command = "plan"
	Status     Command = "status"
	Why        Command = "why"
	Guests     Command = "guests"
	GuestLogs  Command = "guests logs"
	Hosts      Command = "hosts"
	Orphans    Command = "orphans"
	K3sStatus  Command = "k3s status"
	K3sMembers Command = "k3s members"
	K3sLogs    Command = "k3s logs"
	Snapshots  Command = "k3s snapshot ls"
	Kubeconfig Command = "kubeconfig"
	FollowRun  Command = "runs follow"
	Runs       Command = "runs"
	ShowRun    Command = "runs show"
	ShowSpec   Command = "spec"
	Validate   Command = "validate"
	Version    Command = "version"
	Backups    Command = "backup ls"
	Trust      Command = "trust"
	Tokens     Command = "token ls"
	Sessions   Command = "dashboard sessions"
	NotifyURLs Command = "notify ls"
)

// The commands that change something without a plan.
const (
	Exec         Command = "exec"
	Resume       Command = "resume"
	AddHost      Command = "hosts add"
	RemoveHost   Command = "hosts remove"
	UpgradeHosts Command = "hosts upgrade"
	Selftest     Command = "selftest"
	Import       Command = "import"
	Recover      Command = "recover"
	Dashboard    Command = "dashboard"
	NotifyTest   Command = "notify test"
	AddNotifyURL Command = "notify add"
	CreateToken  Command = "token create"
	AddUser      Command = "trust add"
	RenewTrust   Command = "trust renew"
	Revoke       Command = "trust revoke"
	RotateCA     Command = "trust rotate-ca"
)

// IsReadOnly reports whether the command changes nothing.
func (c Command) IsReadOnly() bool {
	return slices.Contains([]Command{
		Plan, Status, Why, Guests, GuestLogs, Hosts, Orphans, K3sStatus, K3sMembers, K3sLogs, Snapshots, Kubeconfig, FollowRun,
		Runs, ShowRun, ShowSpec, Validate, Version, Backups, Trust, Tokens, Sessions, NotifyURLs, ListBackups,
	}, c)
}

// perSpecCommands are the commands that mean the default Spec unless they are told another. All others name a guest, or are about
// the whole fleet.
var perSpecCommands = []Command{
	Apply, Plan, Destroy, Update, FetchImages, PruneImages, RecreateOutdated, ClearOrphans, K3sStatus, K3sMembers, Upgrade, Snapshot, Restore, Kubeconfig, Defrag, K3sLogs,
	RestoreFiles, TestVolumes,
	ShowSpec, "k3s kubeconfig", Import,
}

// isAboutOneSpec reports whether the command is one of perSpecCommands, a subcommand or variant of one, or is for all guests.
func (w Fix) isAboutOneSpec() bool {
	return slices.Contains(w.Args, "--all") || slices.ContainsFunc(perSpecCommands, func(c Command) bool { return strings.HasPrefix(string(w.Command)+" ", string(c)+" ") })
}

// Names returns the arguments before the first flag: the guests, the host or the snapshot that a command is about.
func (w Fix) Names() []string {
	if i := slices.IndexFunc(w.Args, func(arg string) bool { return strings.HasPrefix(arg, "-") }); i >= 0 {
		return w.Args[:i]
	}
	return w.Args
}

// IsPlain reports whether the first step is that command, without a flag.
func (w Fix) IsPlain(c Command) bool { return w.Command == c && len(w.Names()) == len(w.Args) }

// Flag returns the arguments that follow each use of a flag.
func (w Fix) Flag(name string) (values []string) {
	for i, arg := range w.Args {
		if arg == name && i+1 < len(w.Args) {
			values = append(values, w.Args[i+1])
		}
	}
	return values
}
