package controller

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/homeiac/homelab/controller/publish/portal"
	"github.com/homeiac/homelab/internal/backup"
)

func TestBackupGetsOnlyFilesWithWhichAControllerStarts(t *testing.T) {
	file := filepath.Join(t.TempDir(), "heartbeat")
	cfg := Config{Web: portal.Config{Address: "127.0.0.1:1", Cert: file + ".missing", Key: file + ".missing"}}
	cfg.Notify.HeartbeatFile = file
	settings := newSavedSettings(cfg)

	for _, c := range []struct{ written, saved string }{
		{"http://127.0.0.1/a", "http://127.0.0.1/a"}, {"http://127.0.0.1/b", "http://127.0.0.1/b"}, {"broken", "http://127.0.0.1/b"},
	} {
		if err := os.WriteFile(file, []byte(c.written), 0o600); err != nil {
			t.Fatal(err)
		}

		got := settings.read()
		if got.Notify == nil {
			t.Errorf("after %q: got.Notify is missing", c.written)
		}
		if string(got.Files[file]) != c.saved {
			t.Errorf("after %q: got.Files[file] = %v, want %v", c.written, string(got.Files[file]), c.saved)
		}
		if got.Web != nil {
			t.Errorf("a dashboard without its certificate: got.Web = %v, want nil", got.Web)
		}
		if got.Skipped[backup.SectionWeb] == "" {
			t.Error("a dashboard without its certificate: got.LeftOut[backup.SectionWeb] is empty, want a value")
		}
	}
}
