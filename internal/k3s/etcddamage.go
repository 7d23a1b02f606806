package k3s

import (
	"slices"
	"strings"
)

// etcdDamageTexts are the errors of etcd for files that it cannot read, in lower case.
var etcdDamageTexts = []string{
	// The write-ahead log, and its records.
	"crc mismatch", "failed to read wal", "failed to repair wal", "wal: file not found", "wal: snapshot not found",
	"wal: slice bounds out of range", "wal: max entry size limit exceeded", "exceeds the last wal entry index",
	"invalid wire-format data", "illegal wiretype", "wrong wiretype", "illegal tag",
	// The database.
	"failed to get all reachable pages", "invalid freelist page", "page expected to be", "invalid database", "checksum error",
	"snapshot file doesn't exist", "failed to recover v3 backend from snapshot", "of the backend is missing",
}

// exitTexts mark the lines with which k3s exits. etcd also logs the damage that it can repair.
var exitTexts = []string{"fatal", "panic", "shutdown request received", "failed to start etcd"}

// HasDamagedEtcd reports whether k3s is down because etcd cannot read its files. After an automatic restart the start before
// counts too, because the latest may not have got that far yet.
func (n Needs) HasDamagedEtcd() bool {
	starts := splitByStart(n.Log)
	first := len(starts) - 1
	if n.Restarts > 0 && first > 0 {
		first--
	}

	for _, line := range slices.Backward(slices.Concat(starts[first:]...)) {
		lower := strings.ToLower(line)
		has := func(text string) bool { return strings.Contains(lower, text) }
		switch {
		case strings.HasPrefix(line, "Started "): // systemd has seen k3s become ready
			return false
		case slices.ContainsFunc(exitTexts, has) && slices.ContainsFunc(etcdDamageTexts, has):
			return true
		}
	}
	return false
}
