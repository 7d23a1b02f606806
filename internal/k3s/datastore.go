package k3s

import (
	_ "embed"
	"errors"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/sys/sh"
)

// SQLiteMember is the id of the etcd member that stands for an SQLite database, and the end of its name.
const SQLiteMember = "sqlite"

// SQLiteLimits is what a status says about a cluster on SQLite.
const SQLiteLimits = "The cluster uses SQLite, so it has one server and no etcd snapshots."

// ErrSQLite is the result of asking a server on SQLite for its etcd.
var ErrSQLite = errors.New("the server uses SQLite, and has no etcd")

// BrokenConversionReleases lists the releases of May 2025, whose conversion from SQLite is broken or suspect (k3s issue 12478).
var BrokenConversionReleases = []string{"v1.30.13", "v1.31.9", "v1.32.5", "v1.33.1"}

// UsesSQLite reports whether a server or a cluster is known to use SQLite.
func UsesSQLite(of interface{ GetDatastore() homelabv1.Datastore }) bool {
	return of.GetDatastore() == homelabv1.Datastore_DATASTORE_SQLITE
}

// readDatastore chooses as k3s does: etcd's data wins over every setting. in may be nil.
func readDatastore(found map[string]Reading[bool], in *Installation) homelabv1.Datastore {
	switch {
	case !found[EtcdMember].Known, in != nil && in.Role == Agent:
	case found[EtcdMember].Value:
		return homelabv1.Datastore_DATASTORE_ETCD
	case in != nil && in.settings.Get("datastore-endpoint") != "":
		return homelabv1.Datastore_DATASTORE_EXTERNAL
	case found[SQLite].Value:
		return homelabv1.Datastore_DATASTORE_SQLITE
	}
	return homelabv1.Datastore_DATASTORE_UNSPECIFIED
}

// SQLiteCopyPath returns the folder that has the database as it was before the upgrade from a version.
func SQLiteCopyPath(version string) string { return serverDir + "db-" + version }

// CopySQLiteScript copies the database of a server that runs this version. It stops k3s, and starts it again even if the copy fails.
func CopySQLiteScript(version string) string {
	return scriptEnv + sh.WithArgs(copySQLiteSh, Server.Unit(), SQLiteCopyPath(version))
}

//go:embed scripts/copy-sqlite.sh
var copySQLiteSh string

// copySQLiteCommand returns a line for sh -e that stops k3s and copies the database with its -wal file. On a server without
// that database, as after a conversion, the line fails before it changes anything.
func copySQLiteCommand(unit string) string {
	return "cd /var/lib/rancher/k3s/server; ls db/state.db; systemctl stop " + unit + "; cp -a db db-$(date +%s)"
}

// PrepareConversionCommand is like copySQLiteCommand, and also makes the next start convert the database. k3s would prefer the etcd
// data of an earlier attempt, so only the copy keeps that data.
func PrepareConversionCommand(unit string) string {
	return copySQLiteCommand(unit) + "; rm -rf db/etcd; mkdir -p " + ConfigPath + ".d; echo cluster-init: true >" + conversionDropIn
}

// UndoConversionCommand is like copySQLiteCommand, and also makes the next start use the database again.
func UndoConversionCommand(unit string) string {
	return copySQLiteCommand(unit) + "; rm -rf db/etcd " + conversionDropIn
}

const conversionDropIn = ConfigPath + ".d/zz-etcd.yaml"
