package k3s

import (
	_ "embed"

	"github.com/homeiac/homelab/internal/sys/sh"
)

// SnapshotPath is the guest file that holds an etcd snapshot until k3s has restored it.
const SnapshotPath = "/var/lib/hl/etcd-snapshot.db"

// SavedDatabase is the database of a server's etcd member, once a restore has moved the server's data aside.
const SavedDatabase = OldServerDir + "/db/etcd/member/snap/db"

// SavedDatabaseTimeScript prints when SavedDatabase was last written, in Unix seconds, or nothing if there is no such file.
const SavedDatabaseTimeScript = "[ ! -e " + SavedDatabase + " ] || stat -c %Y " + SavedDatabase

// restoredPath holds the id of the last restore in this guest.
const restoredPath = "/var/lib/hl/restored"

// RestoreCheckScript succeeds if the restore with this id has already completed in the guest.
func RestoreCheckScript(id string) string {
	return "[ \"$(cat " + restoredPath + " 2>/dev/null)\" = " + quote(id) + " ]\n"
}

// RestoreScript restores k3s's data from the snapshot at SnapshotPath. k3s must be installed and
// stopped.
//
// k3s needs the token of the snapshot's cluster, and reads it only from the environment. Only a reset
// that exits with 0 counts. k3s writes its reset-flag before it has finished, and refuses another
// reset while that is there, so the script removes it. It disables etcd-s3, or k3s would look for
// the file in the bucket. The script reads Installation.ExportedEnv from standard input, because it runs outside the unit.
func RestoreScript(id string) string {
	return readInput + `eval "$input"` + "\n" + scriptEnv + sh.WithArgs(restoreSh, id, SnapshotPath, TokenPath, restoredPath)
}

//go:embed scripts/restore.sh
var restoreSh string
