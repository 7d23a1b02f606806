package proxmox

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// archiveCache has what was read from the archives of one storage. Reading one takes a second, and a Proxmox Backup Server may have
// thousands. Losing the cache's file costs only time.
type archiveCache struct {
	path    string
	entries map[string]*homelabv1.Archive
	changed bool
}

// cacheVersion is raised when an entry gets a further field, so that each archive is read again once.
const cacheVersion = "2 "

func cacheKey(b parse.ListedBackup) string {
	return fmt.Sprint(cacheVersion, b.Volid, " ", b.Began, " ", b.Size)
}

// openArchiveCache reads the cache of a storage, and drops the archives that the storage no longer lists.
func (d *Driver) openArchiveCache(storage string, listed []parse.ListedBackup) *archiveCache {
	c := &archiveCache{path: filepath.Join(d.state, "archives", storage+".json"), entries: map[string]*homelabv1.Archive{}}
	var stored map[string]*homelabv1.Archive
	if text, err := os.ReadFile(c.path); err != nil || json.Unmarshal(text, &stored) != nil {
		return c
	}

	for _, b := range listed {
		if a := stored[cacheKey(b)]; a != nil {
			c.entries[cacheKey(b)] = a
		}
	}
	c.changed = len(c.entries) != len(stored)
	return c
}

func (c *archiveCache) get(b parse.ListedBackup) *homelabv1.Archive { return c.entries[cacheKey(b)] }

// put adds an archive, unless it could not be read.
func (c *archiveCache) put(b parse.ListedBackup, a *homelabv1.Archive) {
	if a.GetUnreadable() == "" {
		c.entries[cacheKey(b)] = a
		c.changed = true
	}
}

// save writes the cache if it has changed. After a failure, the next listing reads the archives again.
func (c *archiveCache) save() {
	if !c.changed {
		return
	}
	text, err := json.Marshal(c.entries)
	if err == nil && os.MkdirAll(filepath.Dir(c.path), 0o700) == nil {
		_ = durable.Write(c.path, text)
	}
}
