package agent

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

func (w *world) listSnapshots() []*homelabv1.Snapshot {
	w.t.Helper()
	r, err := w.svc.ListSnapshots(w.t.Context(), &agentv1.ListSnapshotsRequest{})
	if err != nil {
		w.t.Fatal(err)
	}
	return r.GetSnapshots()
}

func TestSnapshotIsStoredWithTokenOutsideGuest(t *testing.T) {
	w := newWorld(t)
	if got := w.listSnapshots(); len(got) != 0 {
		t.Errorf("listed = %v, want none", got)
	}

	c := newCluster(t, w, 1)
	req := w.request(snapshotStep)
	req.Through = w.want()
	req.Want = nil
	req.Step.Guest = ""
	req.Step.Through = "k3s-1"
	s, err := w.runStep(req)
	if err != nil {
		t.Fatal(err)
	}

	snap := s.result.GetLearned().GetSnapshot()
	data, err := os.ReadFile(snap.GetPath())
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(data)
	if got, want := hex.EncodeToString(sum[:]), snap.GetSha256(); got != want {
		t.Errorf("SHA-256 = %v, want %v", got, want)
	}
	if got, want := int64(len(data)), snap.GetBytes(); got != want {
		t.Errorf("length of data = %v, want %v", got, want)
	}
	if got := snap.GetHost(); got != "pve1" {
		t.Errorf("host = %q, want pve1", got)
	}
	if got := snap.GetGuest(); got != "k3s-1" {
		t.Errorf("guest = %q, want k3s-1", got)
	}
	if got := snap.GetK3SVersion(); got != release {
		t.Errorf("k3s version = %v, want %v", got, release)
	}
	body := sha256.Sum256(data[:len(data)-sha256.Size])
	if !slices.Equal(body[:], data[len(data)-sha256.Size:]) {
		t.Error("its own sum does not fit")
	}

	token, err := os.ReadFile(strings.TrimSuffix(snap.GetPath(), ".db") + ".token")
	if err != nil {
		t.Fatalf("token file: %v", err)
	}
	if want := fullToken + "\n"; string(token) != want {
		t.Errorf("token file: token = %q, want %q", string(token), want)
	}
	err = filepath.WalkDir(w.cfg.State, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		st, err := d.Info()
		if err != nil {
			t.Fatalf("%s: Info: %v", path, err)
		}
		if got := st.Mode().Perm(); got != 0o600 {
			t.Errorf("%s: mode = %#o, want %#o", path, got, 0o600)
		}
		if data, err := os.ReadFile(path); err == nil && strings.Contains(string(data), "hunter2") && !strings.HasSuffix(path, "token") {
			t.Errorf("the token is in %s", path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	expect.None(t, "calls", s.calls())
	if !slices.ContainsFunc(s.events, func(e *homelabv1.Event) bool {
		return e.GetCall().GetProgram() == "etcd" && e.GetCall().GetArgs()[0] == "snapshot"
	}) {
		t.Errorf("events = %v, want the call of etcd snapshot among them", s.events)
	}
	for _, e := range s.events {
		if strings.Contains(e.String(), "hunter2") {
			t.Errorf("the token is in an event: %v", e)
		}
	}

	got := w.listSnapshots()
	if len(got) != 1 {
		t.Fatalf("listed = %v, want 1", got)
	}
	if have, want := got[0].GetName(), snap.GetName(); have != want {
		t.Errorf("name = %v, want %v", have, want)
	}
	if have, want := got[0].GetSha256(), snap.GetSha256(); have != want {
		t.Errorf("sha256 = %v, want %v", have, want)
	}
	if have, want := got[0].GetPath(), snap.GetPath(); have != want {
		t.Errorf("path = %v, want %v", have, want)
	}

	// Repeating the step takes a second snapshot. A short token cannot restore a snapshot.
	_, err = w.runStep(req)
	if err != nil {
		t.Fatalf("again: %v", err)
	}
	if got := w.listSnapshots(); len(got) != 2 {
		t.Errorf("again: listed = %v, want 2 of them", got)
	}

	c.token = "hunter2"
	_, err = w.runStep(req)
	if !errors.Is(err, errdefs.ErrUnavailable) {
		t.Fatalf("a short token: got %v, want ErrUnavailable", err)
	}
	if got := err.Error(); strings.Contains(got, "hunter2") {
		t.Errorf("a short token: error = %q, want it without hunter2", got)
	}
	if got := w.listSnapshots(); len(got) != 2 {
		t.Errorf("a short token: listed = %v, want 2 of them", got)
	}

	w.setUUID("other")
	if _, err = w.runStep(req); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("through another VM: %v", err)
	}
}
