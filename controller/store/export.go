package store

import (
	"context"
	"maps"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// maxTxnBytes bounds the values of one transaction. etcd takes 1.5 MiB in one request.
const maxTxnBytes = 1 << 20

// isExportedKey reports whether a key belongs into a backup. A lock ends with its process. Sessions and enrolment tokens
// must not become valid again after they were revoked or used. A goal may have ended long ago, and a workload be back.
// Evidence is too large.
func isExportedKey(key string) bool {
	isLock := key == lockKey || key == selftestKey || strings.HasPrefix(key, activePrefix)
	passing := isGoalKey(key) || isWorkloadsKey(key) || strings.HasPrefix(key, evidencePrefix)
	return !isLock && !passing && !strings.HasPrefix(key, sessionsPrefix) && !strings.HasPrefix(key, tokensPrefix)
}

// Owner is a Spec other than the first, with its guests.
type Owner struct {
	ID     SpecID
	Guests []string
}

// Has reports whether a key is that of a record of the Spec, or of one of its guests.
func (o Owner) Has(key string) bool {
	kind, name, _ := strings.Cut(key, "/")
	if slices.Contains([]string{"guests", "generations", "history", "why"}, kind) {
		guest, _, _ := strings.Cut(name, "/")
		return slices.Contains(o.Guests, guest)
	}
	return name == string(o.ID) || strings.HasSuffix(kind, "."+string(o.ID))
}

// Export returns the fleet's records at one revision, by key.
func (s *Store) Export(ctx context.Context) (map[string][]byte, error) {
	values, _, err := s.db.list(ctx, "")
	records := make(map[string][]byte, len(values))
	for _, v := range values {
		if isExportedKey(v.key) {
			records[v.key] = v.data
		}
	}
	return records, err
}

// Import replaces the fleet's records with those of Export. It never lowers the epoch. It takes several transactions,
// so nothing else may use the store until it has succeeded; after a crash, call it again. It migrates the records,
// and returns ErrUnsupported, before any change, for records with a higher Format.
func (s *Store) Import(ctx context.Context, records map[string][]byte) error {
	if err := checkFormat("the backup", value{key: formatKey, data: records[formatKey]}); err != nil {
		return err
	}

	present, _, err := s.db.list(ctx, "", clientv3.WithKeysOnly())
	if err != nil {
		return err
	}

	var ops []clientv3.Op
	for _, v := range present {
		_, stays := records[v.key]
		if replaced := !stays && isExportedKey(v.key) && v.key != "epoch"; replaced || isGoalKey(v.key) || strings.HasPrefix(v.key, evidencePrefix) {
			ops = append(ops, s.db.delete(v.key))
		}
	}

	epoch, err := s.Epoch.Get(ctx)
	if err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(records)) {
		if key == "epoch" {
			if n, err := parseInt(value{key: key, data: records[key]}); err != nil || n < epoch {
				continue
			}
		}
		if isExportedKey(key) {
			ops = append(ops, s.db.put(key, records[key]))
		}
	}

	for len(ops) > 0 {
		n := fitInTransaction(ops)
		if _, err := s.db.commit(ctx, "import records", nil, ops[:n]...); err != nil {
			return err
		}
		ops = ops[n:]
	}
	return s.db.migrate(ctx)
}

// fitInTransaction returns how many of the first operations fit into one transaction, at least one.
func fitInTransaction(ops []clientv3.Op) int {
	size := 0
	for n, op := range ops {
		size += len(op.ValueBytes())
		if n == maxTxnOps || size > maxTxnBytes {
			return max(n, 1)
		}
	}
	return len(ops)
}
