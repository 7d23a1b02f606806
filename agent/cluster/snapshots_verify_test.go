package cluster

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// snapshotWithRotatedToken returns a snapshot of a cluster whose token was rotated from "old" to password.
func snapshotWithRotatedToken(t *testing.T, password string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(file, 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}

	err = db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket([]byte("key"))
		for i, write := range [][2]string{{"old", ""}, {password, ""}, {"old", "t"}} {
			value, _ := proto.Marshal(&mvccpb.KeyValue{Key: fmt.Appendf(nil, "/bootstrap/%.6x", sha256.Sum256([]byte(write[0])))})
			if err == nil {
				err = b.Put(fmt.Appendf(nil, "%017d%s", i, write[1]), value)
			}
		}
		return err
	})
	if err != nil {
		t.Fatalf("Update: %v", err)
	}
	if got := db.Close(); got != nil {
		t.Fatalf("error of Close = %v, want none", got)
	}

	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return withChecksum(string(data))
}

func TestSnapshotIsVerifiedByChecksumAndToken(t *testing.T) {
	k := &Snapshots{Dir: t.TempDir()}
	data := snapshotWithRotatedToken(t, "new")
	for name, tc := range map[string]struct{ password, data, want string }{
		"good":    {"new", data, ""},
		"rotated": {"old", data, "cannot decrypt the snapshot"},
		"damaged": {"new", "\xff" + data[1:], "is damaged"},
	} {
		snap := &homelabv1.Snapshot{Name: name, At: timestamppb.Now()}
		if err := k.store(snap, strings.NewReader(data), k3s.Tokens{Server: k3s.NewSecret("K10" + strings.Repeat("ab", 32) + "::server:" + tc.password)}, 0); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(snap.GetPath(), []byte(tc.data), 0o600); err != nil {
			t.Fatal(err)
		}

		if err := k.Verify(name); (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: Verify = %v, want the error %q", name, err, tc.want)
		}
	}
}

func TestVerifyCachedReadsASnapshotOnlyAfterAChange(t *testing.T) {
	k := &Snapshots{Dir: t.TempDir()}
	data := snapshotWithRotatedToken(t, "new")
	snap := &homelabv1.Snapshot{Name: "a", At: timestamppb.Now()}
	if err := k.store(snap, strings.NewReader(data), k3s.Tokens{Server: k3s.NewSecret("K10" + strings.Repeat("ab", 32) + "::server:new")}, 0); err != nil {
		t.Fatal(err)
	}

	for _, stage := range []struct {
		name, file, content string
		changed             int64
		wantUsable          bool
	}{
		{"intact", snap.GetPath(), data, 1, true},
		{"same size and time", snap.GetPath(), "\xff" + data[1:], 1, true},
		{"new time", snap.GetPath(), "\xff" + data[1:], 2, false},
		{"repaired", snap.GetPath(), data, 3, true},
		{"damaged agent token", k.agentTokenPath(snap), "K1", 4, false},
	} {
		at := time.Unix(stage.changed, 0)
		if err := errors.Join(os.WriteFile(stage.file, []byte(stage.content), 0o600), os.Chtimes(stage.file, at, at)); err != nil {
			t.Fatal(err)
		}
		if err := k.VerifyCached("a"); (err == nil) != stage.wantUsable {
			t.Errorf("%s: VerifyCached = %v, want usable = %v", stage.name, err, stage.wantUsable)
		}
	}
}
