package cluster

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

// validSnapshot returns a snapshot with the given content, followed by its checksum.
func validSnapshot(content string) string {
	return withChecksum(content + strings.Repeat("x", etcdPageBytes-len(content)))
}

func withChecksum(body string) string {
	sum := sha256.Sum256([]byte(body))
	return body + string(sum[:])
}

func TestSnapshotsKeepOnlyCompleteAndNewest(t *testing.T) {
	k := &Snapshots{Dir: filepath.Join(t.TempDir(), "snapshots"), Host: "pve1"}
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	keep := func(name, content string) error {
		at = at.Add(time.Minute)
		return k.store(&homelabv1.Snapshot{Name: name, At: timestamppb.New(at)}, strings.NewReader(content), k3s.Tokens{Server: k3s.NewSecret("hunter2")}, 0)
	}

	for name, content := range map[string]string{
		"empty": "", "only a sum": validSnapshot("a")[etcdPageBytes:], "cut off": validSnapshot("a")[:etcdPageBytes], "cut off later": validSnapshot("a")[:etcdPageBytes+31], "too long": validSnapshot("a") + "y",
		"another": "b" + validSnapshot("a")[1:],
	} {
		if err := keep("a", content); !errors.Is(err, errdefs.ErrUnavailable) {
			t.Errorf("%s: got %v, want ErrUnavailable", name, err)
		}
	}
	if left, _ := os.ReadDir(k.Dir); len(left) != 0 {
		t.Errorf("left = %v, want none", left)
	}

	for i := range defaultSnapshotCount + 3 {
		if err := keep("s"+string(rune('a'+i)), validSnapshot("a")); err != nil {
			t.Fatal(err)
		}
	}
	list, err := k.List()
	if err != nil {
		t.Fatalf("List: %v", err)
	}
	if len(list) != defaultSnapshotCount {
		t.Fatalf("list = %v, want %d of them", list, defaultSnapshotCount)
	}
	if got := list[0].GetName(); got != "sm" {
		t.Errorf("list[0] name = %q, want sm", got)
	}
	if got := list[defaultSnapshotCount-1].GetName(); got != "sd" {
		t.Errorf("list[keptSnapshots-1] name = %q, want sd", got)
	}
	if files, _ := os.ReadDir(k.Dir); len(files) != 4*defaultSnapshotCount {
		t.Errorf("files = %v, want %d of them", files, 4*defaultSnapshotCount)
	}

	// The files that a killed agent left are not listed, and are removed with the next snapshot.
	for _, name := range []string{".tmp-1", "half.db", "half.token", "half.agent-token"} {
		if err := os.WriteFile(filepath.Join(k.Dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Truncate(filepath.Join(k.Dir, "sm.db"), 1); err != nil {
		t.Fatal(err)
	}
	list, _ = k.List()
	if len(list) != defaultSnapshotCount-1 {
		t.Fatalf("with a truncated file: list = %v, want %d of them", list, defaultSnapshotCount-1)
	}
	if got := list[0].GetName(); got != "sl" {
		t.Errorf("with a truncated file: list[0] name = %q, want sl", got)
	}

	if err := keep("z", validSnapshot("z")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{".tmp-1", "half.db", "half.token", "half.agent-token"} {
		if _, err := os.Stat(filepath.Join(k.Dir, name)); !os.IsNotExist(err) {
			t.Errorf("%s is still there", name)
		}
	}
}

func TestSnapshotIsCopiedCompletelyWithToken(t *testing.T) {
	ca := "K10" + strings.Repeat("ab", 32)
	tokens := k3s.Tokens{Server: k3s.NewSecret(ca + "::server:hunter2"), Agent: k3s.NewSecret(ca + "::node:hunter3")}
	from := &Snapshots{Dir: t.TempDir(), Host: "pve1"}
	to := &Snapshots{Dir: t.TempDir(), Host: "pve2"}
	snap := &homelabv1.Snapshot{Name: "a", At: timestamppb.Now()}
	data := snapshotWithRotatedToken(t, "hunter2")
	if err := from.store(snap, strings.NewReader(data), tokens, 0); err != nil {
		t.Fatal(err)
	}

	pulls := 0
	to.Pull = func(_ context.Context, _ *agentv1.ImagePeer, req *agentv1.PullRequest) (io.ReadCloser, k3s.Tokens, error) {
		f, token, err := from.Open(req.GetSha256())
		pulls++
		if pulls == 1 { // truncated, without an error
			err = os.Truncate(snap.GetPath(), etcdPageBytes)
		}
		return f, token, err
	}

	peers := []*agentv1.ImagePeer{{Host: "pve1"}}
	_, err := to.get(t.Context(), snap, peers, 0)
	if !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("a file that was cut: got %v, want ErrUnavailable", err)
	}
	if got := to.find("a"); got != nil {
		t.Errorf("a file that was cut: copy = %v, want none", got)
	}

	if err := os.WriteFile(snap.GetPath(), []byte(data), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := to.get(t.Context(), snap, peers, 0); err != nil {
			t.Fatal(err)
		}
	}
	got, err := to.readTokens(to.find("a"))
	if err != nil {
		t.Fatalf("token: %v", err)
	}
	if have, want := got.Server.Reveal()+got.Agent.Reveal(), tokens.Server.Reveal()+tokens.Agent.Reveal(); have != want {
		t.Errorf("token = %v, want %v", have, want)
	}
	if pulls != 2 {
		t.Errorf("pulls = %v, want 2", pulls)
	}

	other := proto.CloneOf(snap)
	other.Sha256 = strings.Repeat("0", 64)
	if _, err := to.get(t.Context(), other, peers, 0); !errors.Is(err, errdefs.ErrExists) {
		t.Errorf("another snapshot of that name: %v", err)
	}
}

func TestNamedSnapshotsAndTheLastGoodOneStay(t *testing.T) {
	k := &Snapshots{Dir: t.TempDir()}
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	keep := func(name string, named bool) {
		at = at.Add(time.Minute)
		if err := k.store(&homelabv1.Snapshot{Name: name, Named: named, At: timestamppb.New(at)}, strings.NewReader(validSnapshot(name)), k3s.Tokens{Server: k3s.NewSecret("x")}, 1); err != nil {
			t.Fatal(err)
		}
	}

	keep("before-upgrade", true)
	keep("a", false)
	keep("b", false)
	if k.find("before-upgrade") == nil {
		t.Error("the named snapshot is gone, want it kept")
	}
	if got := k.find("a"); got != nil {
		t.Errorf("older snapshot = %v, want none", got)
	}
	if k.find("b") == nil {
		t.Error("the newest snapshot is gone, want it kept")
	}

	if err := os.WriteFile(k.find("b").GetPath(), make([]byte, etcdPageBytes+sha256.Size), 0o600); err != nil {
		t.Fatal(err)
	}
	keep("c", true)
	err := k.prune("", 1)
	if err != nil {
		t.Fatalf("prune: %v", err)
	}
	if k.find("b") == nil {
		t.Error("the only unnamed snapshot is gone, want it kept")
	}

	at = at.Add(-time.Hour)
	err = k.store(&homelabv1.Snapshot{Name: "older", At: timestamppb.New(at)}, strings.NewReader(validSnapshot("o")), k3s.Tokens{Server: k3s.NewSecret("x")}, 1)
	if err == nil {
		t.Error("store beside a damaged snapshot: got no error, want one")
	}
	if k.find("older") == nil {
		t.Error("the only good snapshot is gone, want it kept")
	}
}

func TestEachClusterKeepsItsOwnSnapshots(t *testing.T) {
	k := &Snapshots{Dir: t.TempDir()}
	home := strings.Repeat("a", 64)
	trial := strings.Repeat("b", 64)
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	keep := func(name, cluster, ca string, most int) {
		at = at.Add(time.Minute)
		snap := &homelabv1.Snapshot{Name: name, Cluster: cluster, At: timestamppb.New(at)}
		if err := k.store(snap, strings.NewReader(validSnapshot(name)), k3s.Tokens{Server: k3s.NewSecret("K10" + ca + "::server:x")}, most); err != nil {
			t.Fatal(err)
		}
	}

	// asReleased leaves the cluster out of a description, as earlier versions did.
	asReleased := func(name string) {
		snap := k.find(name)
		snap.Cluster = ""
		if err := os.WriteFile(filepath.Join(k.Dir, name+".json"), []byte(protojson.Format(snap)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	wantList := func(want string) {
		t.Helper()
		all, err := k.List()
		var got []string
		for _, s := range all {
			got = append(got, fmt.Sprintf("%s:%.1s", s.GetName(), s.GetCluster()))
		}
		if err != nil {
			t.Fatalf("List: %v", err)
		}
		if have := strings.Join(got, " "); have != want {
			t.Errorf("snapshots = %v, want %v", have, want)
		}
	}

	for _, name := range []string{"lost", "home1", "home2"} {
		keep(name, "", home, 9)
		asReleased(name)
	}
	if err := os.Remove(filepath.Join(k.Dir, "lost.token")); err != nil {
		t.Fatal(err)
	}

	for _, n := range []string{"1", "2"} {
		keep("trial"+n, "", trial, 1) // the controller does not know the cluster yet
		keep("copy"+n, "c", home, 1)  // a cluster that was restored from a snapshot of home
	}
	wantList("copy2:c trial2:b home2:a home1:a lost:")
	keep("home3", home, trial, 2) // with a new CA
	wantList("home3:a copy2:c trial2:b home2:a lost:")

	sum := k.find("trial2").GetSha256()
	for _, name := range []string{"home2", "trial2", "trial2"} {
		if err := k.Delete(name, sum); err != nil {
			t.Fatal(err)
		}
	}
	wantList("home3:a copy2:c home2:a lost:")
	if left, _ := filepath.Glob(filepath.Join(k.Dir, "trial*")); len(left) > 0 {
		t.Errorf("left = %v, want none", left)
	}
}
