package storage

import (
	"crypto/sha1"
	"encoding/hex"
	"os"
	"path/filepath"

	"github.com/homeiac/homelab/lab/pve/schema"
)

// StorageEndpoints returns the paths of the API about storages.
func (r *Storages) StorageEndpoints() []schema.Endpoint {
	return []schema.Endpoint{
		{Method: "get", Pattern: "storage", Run: r.apiStorages},
		{Method: "get", Pattern: "storage/{storage}", Run: r.apiStorage},
		{Method: "get", Pattern: "nodes/{node}/storage", Run: r.apiNodeStorages},
		{Method: "get", Pattern: "nodes/{node}/storage/{storage}/status", Run: r.apiStorageStatus},
		{Method: "get", Pattern: "nodes/{node}/storage/{storage}/content", Options: schema.Schema{"content": schema.AnyText, "vmid": schema.AnyText}, Run: r.apiContent},
		{Method: "get", Pattern: "nodes/{node}/storage/{storage}/content/{volume}", Run: r.describeBackup},
		{
			Method: "set", Pattern: "nodes/{node}/storage/{storage}/content/{volume}", Run: r.changeBackup,
			Options: schema.Schema{"protected": schema.Flag, "notes": schema.AnyText},
		},
	}
}

func fileDigest(path string) string {
	data, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	sum := sha1.Sum(data)
	return hex.EncodeToString(sum[:])
}

// StorageResource returns the entry of a storage in cluster/resources.
func (r *Storages) StorageResource(s *Storage) map[string]any {
	st := r.StatusOf(s)
	status := "available"
	if !st.Active {
		status = "unknown"
	}
	return map[string]any{"id": "storage/" + r.Config().NodeName + "/" + s.ID, "node": r.Config().NodeName, "storage": s.ID, "type": "storage",
		"plugintype": s.Type, "content": s.get("content"), "shared": 0, "status": status, "disk": st.Used, "maxdisk": st.Total}
}

func (r *Storages) apiStorages(schema.Params) (any, error) {
	list, err := r.StorageList()
	if err != nil {
		return nil, err
	}
	out := []any{}
	for _, s := range list {
		out = append(out, r.storageConfig(s))
	}
	return out, nil
}

func (r *Storages) apiStorage(p schema.Params) (any, error) {
	s, err := r.FindStorage(p["storage"])
	if err != nil {
		return nil, err
	}
	return r.storageConfig(s), nil
}

func (r *Storages) storageConfig(s *Storage) map[string]any {
	m := map[string]any{"storage": s.ID, "type": s.Type, "digest": fileDigest(filepath.Join(r.Pmxcfs(), "storage.cfg"))}
	for k, v := range s.values {
		m[k] = v
	}
	if s.isDisabled() {
		m["disable"] = 1
	}
	return m
}

func (r *Storages) apiStorageStatus(p schema.Params) (any, error) {
	s, err := r.FindStorage(p["storage"])
	if err != nil {
		return nil, err
	}
	m := r.storageFigures(s)
	delete(m, "storage")
	delete(m, "used_fraction")
	return m, nil
}

func (r *Storages) apiNodeStorages(schema.Params) (any, error) {
	list, err := r.StorageList()
	if err != nil {
		return nil, err
	}
	out := []any{}
	for _, s := range list {
		out = append(out, r.storageFigures(s))
	}
	return out, nil
}

func (r *Storages) storageFigures(s *Storage) map[string]any {
	st := r.StatusOf(s)
	bit := map[bool]int{true: 1}
	m := map[string]any{"storage": s.ID, "type": s.Type, "content": s.get("content"), "shared": 0, "active": bit[st.Active],
		"enabled": bit[st.enabled], "total": st.Total, "used": st.Used, "avail": st.Free()}
	if st.Total > 0 {
		m["used_fraction"] = float64(st.Used) / float64(st.Total)
	}
	return m
}

func (r *Storages) apiContent(p schema.Params) (any, error) {
	s, err := r.UsableStorage(p["storage"])
	if err != nil {
		return nil, err
	}
	list, err := r.contents(s)
	if err != nil {
		return nil, err
	}

	out := []any{}
	for _, c := range list {
		if !c.matches(p) {
			continue
		}
		m := map[string]any{"volid": c.ID, "content": c.Content, "format": c.Format, "size": c.size, "ctime": c.ctime}
		if c.VMID != "" {
			m["vmid"] = schema.IntOr(c.VMID, 0)
		}
		switch c.Content {
		case "images":
			m["parent"] = nil
			m["used"] = c.used
		case "backup":
			r.describeArchive(c.Volume, m)
		}
		out = append(out, m)
	}
	return out, nil
}
