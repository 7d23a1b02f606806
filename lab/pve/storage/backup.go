package storage

import (
	"os"

	"github.com/homeiac/homelab/lab/pve/schema"
)

// protectedSuffix names the file that marks an archive as protected.
const protectedSuffix = ".protected"

// extractConfig implements pvesm extractconfig. The lab's archives contain only the configuration.
func (r *Storages) extractConfig(p schema.Params) error {
	v, err := r.ExistingVolume(p["volume"])
	if err != nil {
		return err
	}
	text, err := os.ReadFile(r.volumeFile(v))
	r.Printf("%s\n", text)
	return err
}

func (r *Storages) protectBackup(p schema.Params) (any, error) {
	v, err := r.ExistingVolume(p["volume"])
	if err != nil {
		return nil, err
	}
	if p.On("protected") {
		return nil, os.WriteFile(r.volumeFile(v)+protectedSuffix, nil, 0o644)
	}
	return nil, os.RemoveAll(r.volumeFile(v) + protectedSuffix)
}
