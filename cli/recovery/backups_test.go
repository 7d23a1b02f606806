package recovery

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/pve/mark"
)

func TestNewestBackupThatOpensIsChosen(t *testing.T) {
	keyOf := func(b byte) mark.Key {
		key, err := mark.NewKey(bytes.Repeat([]byte{b}, mark.KeySize))
		if err != nil {
			t.Fatal(err)
		}
		return key
	}
	dir := t.TempDir()
	write := func(day int, key mark.Key) string {
		name := backup.Name{Fleet: "home", At: time.Date(2026, 1, day, 0, 0, 0, 0, time.UTC), Series: backup.NewSeries()}
		if err := backup.Folder(dir).Create(name.String(), func(w io.Writer) error {
			return backup.Write(w, key, backup.Contents{Fleet: "home", Written: name.At}, nil)
		}); err != nil {
			t.Fatal(err)
		}
		return name.String()
	}

	write(1, keyOf(1))
	good := write(2, keyOf(1))
	cut := write(3, keyOf(1))
	write(4, keyOf(2))
	if err := os.Truncate(filepath.Join(dir, cut), 400); err != nil {
		t.Fatal(err)
	}

	choose := func(key mark.Key) (*backups, error) {
		b := &backups{key: key, dir: t.TempDir(), listed: map[string]bool{}}
		if err := b.addFromDestination(t.Context(), dir, ""); err != nil {
			t.Fatal(err)
		}
		return b, b.downloadNewest(t.Context())
	}

	b, err := choose(keyOf(1))
	if err != nil {
		t.Fatalf("choose: %v", err)
	}
	if b.chosen.Name != good {
		t.Errorf("chosen backup = %v, want %v", b.chosen.Name, good)
	}
	if len(b.skipped) != 1 || !strings.HasPrefix(b.skipped[0], cut) {
		t.Errorf("skipped = %q, want only %s", b.skipped, cut)
	}

	if _, err := choose(keyOf(3)); err == nil || !strings.Contains(err.Error(), "--fleet-key") {
		t.Errorf("choose with a wrong key = %v, want an error that names --fleet-key", err)
	}
}

func TestNewControllerDoesNotShareANameWithOneElsewhere(t *testing.T) {
	earlier := map[string]string{"192.0.2.11:8401": "pve2", "192.0.2.13:8401": "pve2-2"}
	for want, next := range map[string]replacementController{
		"pve2":       {address: "192.0.2.11:8401", host: "pve1"},
		"pve2-3":     {address: "192.0.2.12:8401", host: "pve2"},
		"pve4":       {address: "192.0.2.14:8401", host: "pve4"},
		"controller": {address: "192.0.2.15:8401"},
	} {
		if got := newControllerName(next, earlier); got != want {
			t.Errorf("%+v is named %s, want %s", next, got, want)
		}
	}
}
