//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"strings"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
)

// mustDecodeAllRecords reads a copy of the stopped controller's store with the current code. No command shows every
// field of a record, and encoding/json drops an unknown one in silence. Records that are protos are left to buf.
func (l *releasedLab) mustDecodeAllRecords() {
	l.t.Helper()
	ctx := l.t.Context()
	dir := l.t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(l.path("controllers", "controller-1", "state", "store"))); err != nil {
		l.t.Fatal(err)
	}
	s, err := store.Open(ctx, store.Config{Dir: dir, Fleet: "homelab", Controller: "reader", NoSync: true, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		l.t.Fatal(err)
	}
	defer s.Close()

	written, err := s.Export(ctx)
	if err != nil {
		l.t.Fatalf("Export: %v", err)
	}
	if written["guests/k3s-1"] == nil {
		l.t.Fatal("record of k3s-1 is missing")
	}

	images := func(ctx context.Context) (map[string]records.Image, error) { return s.Images.All(ctx, store.FirstSpec) }
	tables := map[string]doc{
		"guests": table(l, s.Guests.All), "images": table(l, images), "hosts": table(l, s.Hosts.All),
		"history": table(l, s.Histories.All), "drains": table(l, s.Drains.All), "storage-use": table(l, s.StorageUse.All),
	}
	if cluster, err := s.Cluster.Get(ctx, "aside"); l.aside != "" && cluster.GetFirstGuest() != "aside-1" {
		l.t.Errorf("the Spec that was set aside has the cluster %v: %v", cluster, err)
	}

	for key, data := range written {
		prefix, name, _ := strings.Cut(key, "/")
		if tables[prefix] == nil {
			continue
		}
		var was any
		if err := json.Unmarshal(data, &was); err != nil {
			l.t.Fatalf("record %s is not JSON: %v", key, err)
		}
		if lost := lostFields(key, was, tables[prefix][name], nil); len(lost) > 0 {
			l.t.Errorf("the current controller does not read all of %s:\n  %s", data, strings.Join(lost, "\n  "))
		}
	}
}

// table returns records by name, as the current controller would write them back.
func table[T any](l *releasedLab, all func(context.Context) (map[string]T, error)) (records doc) {
	l.t.Helper()
	typed, err := all(l.t.Context())
	if err != nil {
		l.t.Fatal(err)
	}
	data, err := json.Marshal(typed)
	if err == nil {
		err = json.Unmarshal(data, &records)
	}
	if err != nil {
		l.t.Fatal(err)
	}
	return records
}
