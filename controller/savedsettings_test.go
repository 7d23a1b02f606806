package controller

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/homeiac/homelab/controller/publish/portal"
	"github.com/homeiac/homelab/internal/backup"
)

func TestABackupGetsOnlyFilesWithWhichAControllerStarts(t *testing.T) {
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
		if got.Notify == nil || string(got.Files[file]) != c.saved {
			t.Errorf("after %q: %q", c.written, got.Files)
		}
		if got.Web != nil || got.LeftOut[backup.SectionWeb] == "" {
			t.Errorf("a dashboard without its certificate: %+v", got)
		}
	}
}
