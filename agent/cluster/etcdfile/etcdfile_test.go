package etcdfile

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/test/expect"
)

// write is a change of a key below /registry. An empty value deletes the key.
type write struct{ key, value string }

func field(number protowire.Number, value string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value))
}

// builtIn returns an object as Kubernetes stores it. Its controller is its second owner.
func builtIn(resource, uid, controller, spec string) write {
	metadata := field(1, uid) + field(5, uid) + field(13, field(4, "other")) + field(13, field(4, controller)+"\x30\x01")
	return write{resource + "/db/" + uid, "k8s\x00" + field(1, field(1, "v1")) + field(2, field(1, metadata)+field(2, spec))}
}

func claim(uid, owner string) write { return builtIn("persistentvolumeclaims", uid, owner, "") }

func pod(uid, owner string, source protowire.Number) write {
	return builtIn("pods", uid, owner, field(1, field(1, "data")+field(2, field(source, ""))))
}

func database(uid, primary string) write {
	return write{"example.org/clusters/db/main", fmt.Sprintf(`{"metadata":{"uid":%q,"namespace":"db","name":"main"},"status":%q}`, uid, primary)}
}

func snapshotOf(t *testing.T, writes ...write) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(file, 0o600, &bbolt.Options{NoSync: true})
	expect.NoError(t, "Open", err)

	expect.NoError(t, "Update", db.Update(func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucket([]byte("key"))
		for i, w := range writes {
			revision := make([]byte, revisionBytes)
			revision[7] = byte(i + 1)
			if w.value == "" {
				revision = append(revision, 't')
			}
			value, _ := proto.Marshal(&mvccpb.KeyValue{Key: []byte("/registry/" + w.key), Value: []byte(w.value)})
			expect.NoError(t, "Put", bucket.Put(revision, value))
		}
		return err
	}))
	expect.NoError(t, "Close", db.Close())
	expect.NoError(t, "appendChecksum", appendChecksum(file))
	return file
}

func TestOnlyOwnersOfReplicatedClaimsKeepTheirStatus(t *testing.T) {
	const emptyDir = 2
	for name, c := range map[string]struct {
		writes []write
		want   string
	}{
		"two claims":          {[]write{claim("a", "u"), claim("b", "u")}, `"new"`},
		"two pods":            {[]write{pod("a", "u", sourceClaim), pod("b", "u", sourceClaim)}, `"new"`},
		"a StatefulSet":       {[]write{builtIn("statefulsets", "s", "u", ""), pod("a", "s", sourceClaim), pod("b", "s", sourceClaim)}, `"new"`},
		"one instance":        {[]write{claim("a", "u"), claim("a", "u"), pod("a", "u", sourceClaim)}, ""},
		"pods without claims": {[]write{pod("a", "u", emptyDir), pod("b", "u", emptyDir)}, ""},
		"a deleted claim":     {[]write{claim("a", "u"), claim("b", "u"), {key: claim("b", "u").key}}, ""},
	} {
		found, revision, err := ReadStatuses(snapshotOf(t, append(c.writes, database("u", "old"), database("u", "new"))...))
		expect.NoError(t, name, err)
		expect.Equal(t, "the status with "+name, string(found["u"]), c.want)
		expect.Equal(t, "the revision with "+name, revision, int64(len(c.writes)+2))
	}
}

func TestAnotherObjectOfTheSameNameKeepsTheStatusInTheSnapshot(t *testing.T) {
	names, err := WriteStatuses(snapshotOf(t, database("earlier", "old")), Statuses{"u": []byte(`"new"`)})
	expect.NoError(t, "WriteStatuses", err)
	expect.None(t, "changed objects", names)
}

func TestUnreadableDataIsAnError(t *testing.T) {
	_, _, err := ReadStatuses(snapshotOf(t, write{"pods/db/a", "k8s:enc:aescbc:v1:key:..."}))
	expect.ErrorText(t, "an encrypted pod", err, "encrypted")

	damaged := snapshotOf(t, write{"large", string(make([]byte, 1<<16))})
	data, err := os.ReadFile(damaged)
	expect.NoError(t, "ReadFile", err)
	clear(data[2*os.Getpagesize():]) // all but the two pages of the header
	expect.NoError(t, "WriteFile", os.WriteFile(damaged, data, 0o600))
	_, _, err = ReadStatuses(damaged)
	expect.ErrorText(t, "a damaged file", err, "damaged")
}

func TestNodeAnnotationIsReadFromTheNodesThatExist(t *testing.T) {
	node := func(name, args string) write {
		metadata := field(12, field(1, "other")+field(2, "x")) + field(12, field(1, "args")+field(2, args))
		return write{"minions/" + name, "k8s\x00" + field(2, field(1, metadata))}
	}
	file := snapshotOf(t,
		node("a", "old"), node("a", "new"), node("deleted", "gone"), write{"minions/deleted", ""},
		write{"minions/json", `{"metadata": {"annotations": {"args": "plain"}}}`}, write{"minions/encrypted", "k8s:enc:aescbc"})

	values, err := ReadNodeAnnotation(file, "args")
	expect.NoError(t, "ReadNodeAnnotation", err)
	expect.DeepEqual(t, "values", values, []string{"", "plain", "new"})
}
