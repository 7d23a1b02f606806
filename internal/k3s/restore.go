package k3s

import "fmt"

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
	return kubectl + fmt.Sprintf(`if [ ! -e /var/lib/rancher/k3s/server/db/reset-flag ]; then
	K3S_TOKEN=$(cat %[1]s) || exit 1
	export K3S_TOKEN
	timeout -k 5 600 k3s server --cluster-reset --etcd-s3=false --cluster-reset-restore-path=%[2]s || exit 1
fi
printf %%s %[3]s >%[4]s && rm -f %[2]s
`, TokenPath, SnapshotPath, quote(id), restoredPath)
}

// ForgetPasswordsScript deletes the passwords of all Nodes but one. The guests that had them may be made
// again, and would be refused with others.
func ForgetPasswordsScript(node string) string {
	return kubectl + fmt.Sprintf(`names=$(timeout -k 1 20 k3s kubectl -n kube-system get secrets -o name --request-timeout=15s) || exit 1
for name in $names; do
	case $name in
	secret/%s) ;;
	secret/*.node-password.k3s) timeout -k 1 20 k3s kubectl -n kube-system delete "$name" --ignore-not-found --timeout=15s || exit 1 ;;
	esac
done
`, NodePasswordSecret(node))
}
