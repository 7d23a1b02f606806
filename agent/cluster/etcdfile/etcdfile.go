// Package etcdfile carries the status of replicated workloads from the database file of a stopped etcd into a snapshot.
//
// An operator records in that status which instance is the primary. A restore does not roll the instances' disks back. With the
// snapshot's status, the operator would promote an instance that is behind, and erase the newer rows from the others.
package etcdfile

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// Statuses has the status of some objects as JSON, by the object's uid.
type Statuses map[string]json.RawMessage

// ReadStatuses returns the status of each custom resource that has replicated claims, and the revision of the data. file is a
// member's database or a snapshot.
func ReadStatuses(file string) (found Statuses, revision int64, err error) {
	found = Statuses{}
	err = withWrites(file, true, func(writes *bbolt.Bucket) error {
		if last, _ := writes.Cursor().Last(); last != nil {
			revision = int64(binary.BigEndian.Uint64(last))
		}

		var owners ownership
		if err := forEachValue(writes, func(_ []byte, kv *mvccpb.KeyValue) error { return owners.add(kv) }); err != nil {
			return err
		}

		replicated := owners.replicated()
		return forEachValue(writes, func(_ []byte, kv *mvccpb.KeyValue) error {
			if r := parseCustomResource(kv); replicated[r.Metadata.UID] && r.Status != nil {
				found[r.Metadata.UID] = r.Status
			}
			return nil
		})
	})
	return found, revision, err
}

// WriteStatuses gives the objects in a snapshot these statuses, and returns their names as NAMESPACE/NAME. After an error, the
// file is useless.
func WriteStatuses(snapshot string, statuses Statuses) (names []string, err error) {
	if err := dropChecksum(snapshot); err != nil {
		return nil, err
	}

	err = withWrites(snapshot, false, func(writes *bbolt.Bucket) error {
		edited := map[string][]byte{} // by revision; a bucket must not change under its cursor
		err := forEachValue(writes, func(revision []byte, kv *mvccpb.KeyValue) (err error) {
			r := parseCustomResource(kv)
			if status := statuses[r.Metadata.UID]; status != nil {
				names = append(names, r.path())
				edited[string(revision)], err = encodeWithStatus(kv, status)
			}
			return err
		})

		for revision, value := range edited {
			err = errors.Join(err, writes.Put([]byte(revision), value))
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	slices.Sort(names)
	return names, appendChecksum(snapshot)
}

// encodeWithStatus returns a write of a custom resource with another status.
func encodeWithStatus(kv *mvccpb.KeyValue, status []byte) ([]byte, error) {
	var fields map[string]json.RawMessage
	err := json.Unmarshal(kv.GetValue(), &fields)
	if err != nil {
		return nil, err
	}

	fields["status"] = status
	if kv.Value, err = json.Marshal(fields); err != nil {
		return nil, err
	}
	return proto.Marshal(kv)
}

// withWrites calls use in one transaction, with the bucket that has all of etcd's writes by their revision.
func withWrites(file string, readOnly bool, use func(writes *bbolt.Bucket) error) (err error) {
	// bbolt panics on a damaged file, or reads outside its memory map.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if recover() != nil {
			err = errors.New("the database is damaged")
		}
	}()

	db, err := bbolt.Open(file, 0o600, &bbolt.Options{ReadOnly: readOnly, NoFreelistSync: true, Timeout: time.Second})
	if err != nil {
		return err
	}
	defer db.Close()

	transact := db.Update
	if readOnly {
		transact = db.View
	}
	return transact(func(tx *bbolt.Tx) error {
		writes := tx.Bucket([]byte("key"))
		if writes == nil {
			return errors.New("the database has no etcd data")
		}
		return use(writes)
	})
}

// revisionBytes is the length of a write's key in the bucket. That of a deletion has one more byte.
const revisionBytes = 17

// forEachValue calls visit with the latest write of each key that was not deleted.
func forEachValue(writes *bbolt.Bucket, visit func(revision []byte, kv *mvccpb.KeyValue) error) error {
	seen := map[string]bool{}
	cursor := writes.Cursor()
	for revision, value := cursor.Last(); revision != nil; revision, value = cursor.Prev() {
		kv := &mvccpb.KeyValue{}
		if err := proto.Unmarshal(value, kv); err != nil {
			return err
		}

		isCurrent := !seen[string(kv.GetKey())] && len(revision) == revisionBytes
		seen[string(kv.GetKey())] = true
		if !isCurrent {
			continue
		}
		if err := visit(revision, kv); err != nil {
			return fmt.Errorf("%s: %w", kv.GetKey(), err)
		}
	}
	return nil
}

// A snapshot is a database, followed by its SHA-256. etcd checks that in a restore.

func dropChecksum(snapshot string) error {
	info, err := os.Stat(snapshot)
	if err != nil {
		return err
	}
	return os.Truncate(snapshot, info.Size()-sha256.Size)
}

func appendChecksum(database string) error {
	f, err := os.OpenFile(database, os.O_RDWR, 0)
	if err != nil {
		return err
	}

	sum := sha256.New()
	if _, err = io.Copy(sum, f); err == nil {
		_, err = f.Write(sum.Sum(nil))
	}
	return errors.Join(err, f.Close())
}
