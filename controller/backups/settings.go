package backups

import (
	"bytes"
	"context"
	"encoding/json"

	"github.com/homeiac/homelab/internal/backup"
)

// hasSavedSettings reports whether this controller's newest backup has these settings. They are not part of the digest, which all
// controllers share: each would replace the other's backup at every check.
func (b *Backups) hasSavedSettings(ctx context.Context, settings *backup.Settings) bool {
	files, _ := b.own.List(ctx)
	if len(files) == 0 {
		return len(settings.Enabled()) == 0
	}
	f, err := b.own.Get(ctx, files[0].Name)
	if err != nil {
		return false
	}
	defer f.Close()
	saved, err := backup.Peek(f, b.cfg.Key)
	before, _ := json.Marshal(saved.Settings) // plain data cannot fail
	now, _ := json.Marshal(settings)
	return err == nil && bytes.Equal(before, now)
}
