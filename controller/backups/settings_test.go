package backups

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/pve/mark"
)

func TestChangedSettingsNeedABackup(t *testing.T) {
	key, err := mark.ParseKey([]byte(strings.Repeat("a", 42) + "A="))
	if err != nil {
		t.Fatal(err)
	}
	b := New(Config{Dir: t.TempDir(), Key: key}, nil)
	with := func(url string) *backup.Settings {
		return &backup.Settings{Notify: &backup.Notify{HeartbeatFile: "/a"}, Files: map[string][]byte{"/a": []byte(url)}}
	}
	present := with("new")
	for i, saved := range []*backup.Settings{nil, with("old"), present} {
		if b.hasSavedSettings(t.Context(), present) {
			t.Errorf("saved after %d backups", i)
		}
		name := backup.Name{Fleet: "home", At: time.Unix(int64(i), 0), Series: backup.NewSeries()}
		if err := b.own.Create(name.String(), func(w io.Writer) error { return backup.Write(w, key, backup.Contents{Settings: saved}) }); err != nil {
			t.Fatal(err)
		}
	}
	if !b.hasSavedSettings(t.Context(), present) {
		t.Error("they would be saved again")
	}
}
