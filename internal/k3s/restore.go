package k3s

import (
	_ "embed"

	"github.com/homeiac/homelab/internal/sh"
)

// SnapshotPath is where an etcd snapshot is in a guest until k3s has restored it.
const SnapshotPath = "/var/lib/hl/etcd-snapshot.db"

// restoredPath holds the id of the last restoration in this guest.
const restoredPath = "/var/lib/hl/restored"

// IsRestoredScript succeeds when k3s has the data of this restoration already.
func IsRestoredScript(id string) string {
	return "[ \"$(cat " + restoredPath + " 2>/dev/null)\" = " + quote(id) + " ]\n"
}

// RestoreScript makes the data of k3s from the snapshot at SnapshotPath. k3s is installed and does not run.
// It opens the data only with the token of the cluster that the snapshot is of, and only from the
// environment. It refuses a second reset before its next start, so an attempt that was cut off after the
// reset counts as done. With etcd-s3 in its configuration it would look for the file in the bucket.
func RestoreScript(id string) string {
	return kubectl + sh.WithArgs(restoreSh, id, SnapshotPath, TokenPath, restoredPath)
}

//go:embed scripts/restore.sh
var restoreSh string

// ForgetPasswordsScript deletes the passwords of all Nodes but one. The guests that had them may be made
// again, and would be refused with others.
func ForgetPasswordsScript(node string) string {
	return kubectl + sh.WithArgs(forgetPasswordsSh, NodePasswordSecret(node))
}

//go:embed scripts/forget-passwords.sh
var forgetPasswordsSh string
