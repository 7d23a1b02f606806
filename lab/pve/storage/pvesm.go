package storage

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// PvesmCommands returns those of pvesm that the lab simulates, by name.
func (r *Storages) PvesmCommands() map[string]func(schema.Params) error {
	return map[string]func(schema.Params) error{
		"status": r.pvesmStatus, "list": r.pvesmList, "alloc": r.pvesmAlloc, "free": r.pvesmFree, "path": r.pvesmPath,
		"add": r.pvesmAdd, "set": r.pvesmSet, "remove": r.pvesmRemove, "extractconfig": r.extractConfig,
	}
}

// Status is qm's view of one storage.
type Status struct {
	*Storage
	Active, enabled bool
	Usage
}

// StatusOf probes a storage, and prints any error to stderr.
func (r *Storages) StatusOf(s *Storage) Status {
	st := Status{Storage: s, enabled: !s.isDisabled() && s.OnNode(r.Config().NodeName)}
	if !st.enabled {
		return st
	}
	if err := r.activate(s); err != nil {
		r.Warnf("%v\n", err)
		return st
	}
	if s.Type != "lvm" || r.hasDevices(s) {
		st.Active = true
		st.Usage = r.usage(s)
	}
	return st
}

// pvesmStatus implements pvesm status.
func (r *Storages) pvesmStatus(p schema.Params) error {
	list, err := r.StorageList()
	if err != nil {
		return err
	}
	if id := p["storage"]; id != "" && !slices.ContainsFunc(list, func(s *Storage) bool { return s.ID == id }) {
		return fail.BadParam(255, "storage", "No such storage.")
	}

	slices.SortFunc(list, func(a, b *Storage) int { return strings.Compare(a.ID, b.ID) })
	var rows [][]string
	for _, s := range list {
		// A storage of other nodes is shown as a disabled one, unless content is asked for.
		usable := !s.isDisabled() && s.OnNode(r.Config().NodeName)
		hasContent := usable && slices.ContainsFunc(schema.SplitList(p["content"]), s.SupportsContent)
		switch {
		case p["storage"] != "" && s.ID != p["storage"],
			p.On("enabled") && s.isDisabled(),
			p["content"] != "" && !hasContent:
			continue
		}

		st := r.StatusOf(s)
		state := "inactive"
		percent := "0.00%"
		switch {
		case st.Active:
			state = "active"
			if st.Total > 0 {
				percent = fmt.Sprintf("%.2f%%", float64(st.Used)*100/float64(st.Total))
			}
		case !st.enabled:
			state = "disabled"
			percent = "N/A"
		}
		kib := func(n int64) string { return strconv.FormatInt(n>>10, 10) }
		rows = append(rows, []string{s.ID, s.Type, state, kib(st.Total), kib(st.Used), kib(st.Free()), percent})
	}
	if len(rows) == 0 {
		return nil
	}

	width := 0
	for _, row := range rows {
		width = max(width, len(row[0])+1)
	}
	// PVE 8 printed the sizes without their unit.
	head := []string{"Name", "Type", "Status", "Total (KiB)", "Used (KiB)", "Available (KiB)", "%"}
	if strings.HasPrefix(r.Config().PVEVersion, "8.") {
		head[3] = "Total"
		head[4] = "Used"
		head[5] = "Available"
	}

	for _, row := range append([][]string{head}, rows...) {
		r.Printf("%-*s %10s %10s %15s %15s %15s %8s\n", width, row[0], row[1], row[2], row[3], row[4], row[5], row[6])
	}
	return nil
}

// content is one entry of a storage's contents.
type content struct {
	*Volume
	size  int64
	ctime int64
	used  int64
}

// contents lists what a storage holds, sorted by volume ID.
func (r *Storages) contents(s *Storage) ([]content, error) {
	var list []content
	add := func(v *Volume) {
		info, err := os.Stat(r.volumeFile(v))
		if err != nil {
			return
		}
		c := content{Volume: v, size: disk.ArchiveSize(r.volumeFile(v), info), ctime: info.ModTime().Unix(), used: allocatedBytes(info)}
		if began, ok := timeInName(v.Name); ok {
			c.ctime = began.Unix()
		}
		if v.Content == "images" {
			_, c.size, _ = disk.Info(r.volumeFile(v))
		}
		list = append(list, c)
	}

	if s.SupportsContent("images") {
		volumes, err := r.GuestVolumes(s, "")
		if err != nil {
			return nil, err
		}
		for _, v := range volumes {
			add(v)
		}
	}

	for typ := range contentFile {
		if !s.IsFileBased() || !s.SupportsContent(typ) {
			continue
		}
		entries, err := os.ReadDir(r.Path(s.contentDir(typ)))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			if v, err := s.Parse(typ + "/" + e.Name()); err == nil && e.Type().IsRegular() {
				add(v)
			}
		}
	}

	slices.SortFunc(list, func(a, b content) int { return strings.Compare(strings.ToLower(a.ID), strings.ToLower(b.ID)) })
	return list, nil
}

// belongsToVM reports whether the list of one VM's content includes the entry. That list has the VM's volumes and backups,
// and all content without an owner except ISO files and container templates.
func (c content) belongsToVM(vmid string) bool {
	switch c.Content {
	case "images", "backup":
		return c.VMID == vmid
	}
	return c.Content != "iso" && c.Content != "vztmpl"
}

// matches reports whether the entry passes the filters content and vmid.
func (c content) matches(p schema.Params) bool {
	return (p["content"] == "" || c.Content == p["content"]) && (p["vmid"] == "" || c.belongsToVM(p["vmid"]))
}

// pvesmList implements pvesm list.
func (r *Storages) pvesmList(p schema.Params) error {
	s, err := r.UsableStorage(p["storage"])
	if err != nil {
		return err
	}
	all, err := r.contents(s)
	if err != nil {
		return err
	}

	list := slices.DeleteFunc(all, func(c content) bool { return !c.matches(p) })
	// Volumes with an owner come first, the others by their format.
	slices.SortStableFunc(list, func(a, b content) int {
		switch {
		case a.VMID != "" && b.VMID != "":
			return 0
		case a.VMID != "" || b.VMID != "":
			return strings.Compare(b.VMID, a.VMID)
		}
		return strings.Compare(a.Format, b.Format)
	})

	// The width of Size is that of the values, not of its title.
	idWidth := len("Volid")
	sizeWidth := 0
	for _, c := range list {
		idWidth = max(idWidth, len(c.ID))
		sizeWidth = max(sizeWidth, len(strconv.FormatInt(c.size, 10)))
	}
	r.Printf("%-*s %-7s %-9s %*s %s\n", idWidth, "Volid", "Format", "Type", sizeWidth, "Size", "VMID")
	for _, c := range list {
		line := fmt.Sprintf("%-*s %-7s %-9s %*d %s", idWidth, c.ID, c.Format, c.Content, sizeWidth, c.size, c.VMID)
		r.Printf("%s\n", strings.TrimRight(line, " "))
	}
	return nil
}

var allocSize = regexp.MustCompile(`^\d+[MG]?$`)

// pvesmAlloc implements pvesm alloc. A size without unit is KiB.
func (r *Storages) pvesmAlloc(p schema.Params) error {
	if !allocSize.MatchString(p["size"]) {
		return fail.BadParam(2, "size", "value does not match the regex pattern")
	}

	size, _ := schema.ParseSize(p["size"])
	if !strings.ContainsAny(p["size"], "MG") {
		size <<= 10
	}
	format := p["format"]
	if ext := strings.TrimPrefix(filepath.Ext(p["filename"]), "."); format == "" && slices.Contains([]string{"raw", "qcow2", "vmdk"}, ext) {
		format = ext
	}

	v, err := r.AllocVolume(p["storage"], p["vmid"], format, p["filename"], size)
	if err != nil {
		return err
	}
	r.Printf("successfully created '%s'\n", v.ID)
	return nil
}

// pvesmFree implements pvesm free: freeing what is not there succeeds, and a failure of its task has exit code 0.
func (r *Storages) pvesmFree(p schema.Params) error {
	v, err := r.ParseVolume(p["volume"])
	if err != nil {
		return err
	}
	id := v.Store.ID
	if v.VMID != "" {
		id = v.VMID + "@" + v.Store.ID
	}

	err = r.RunAsTask("imgdel", id, func(t *node.Call) error {
		if err := New(t).FreeVolume(v.ID); err != nil {
			return err
		}
		t.Printf("Removed volume '%s'\n", v.ID)
		return nil
	})
	if err != nil {
		fmt.Fprintln(r.Stderr, err)
	}
	return nil
}

// pvesmPath implements pvesm path. The volume need not exist, and is not activated.
func (r *Storages) pvesmPath(p schema.Params) error {
	v, err := r.namedVolume(p["volume"])
	if err != nil {
		return err
	}
	if v.Store.isDisabled() {
		return fail.With(255, "storage '%s' is disabled", v.Store.ID)
	}
	r.Printf("%s\n", v.Path())
	return nil
}

// pvesmAdd implements pvesm add.
func (r *Storages) pvesmAdd(p schema.Params) error {
	kind, ok := storageTypes[p["type"]]
	if !ok {
		return fail.NotSimulated("storages of type %s", p["type"])
	}
	for _, need := range kind.need {
		if p[need] == "" {
			return fail.With(2, "missing value for required option '%s'", need)
		}
	}

	err := r.changeStorages(func(list []*Storage) ([]*Storage, error) {
		if slices.ContainsFunc(list, func(s *Storage) bool { return s.ID == p["storage"] }) {
			return nil, fail.With(255, "create storage failed: storage ID '%s' already defined", p["storage"])
		}

		s := &Storage{ID: p["storage"], Type: p["type"]}
		for _, k := range slices.Sorted(maps.Keys(p)) {
			if k != "type" && k != "storage" {
				s.set(k, p[k])
			}
		}
		if s.get("content") == "" {
			s.set("content", strings.ReplaceAll(kind.defaultContent, " ", ","))
		}
		s.unset("password") // Proxmox keeps it in a file of its own
		if s.isNAS() {
			s.set("path", s.baseDir())
			if err := os.MkdirAll(r.exportFolder(s), 0o755); err != nil {
				return nil, err
			}
		}

		if err := r.activate(s); err != nil {
			return nil, fail.With(255, "create storage failed: %v", err)
		}
		return append(list, s), nil
	})
	if err != nil {
		return err
	}
	return r.WriteMounts()
}

// pvesmSet implements pvesm set.
func (r *Storages) pvesmSet(p schema.Params) error {
	return r.changeStorages(func(list []*Storage) ([]*Storage, error) {
		i := slices.IndexFunc(list, func(s *Storage) bool { return s.ID == p["storage"] })
		if i < 0 {
			return nil, fail.With(255, "update storage failed: storage '%s' does not exist", p["storage"])
		}
		text, _ := os.ReadFile(r.Path("etc/pve/storage.cfg"))
		digest := fmt.Sprintf("%x", sha1.Sum(text))
		if p["digest"] != "" && p["digest"] != digest {
			return nil, fail.With(255, "update storage failed: detected modified configuration - file changed by other user? Try again.")
		}

		for k := range strings.FieldsFuncSeq(p["delete"], schema.IsListSeparator) {
			list[i].unset(k)
		}
		for _, k := range slices.Sorted(maps.Keys(p)) {
			switch {
			case k == "storage" || k == "delete" || k == "digest":
			case k == "disable" && !p.On(k):
				list[i].unset(k)
			case k == "disable":
				list[i].set(k, "")
			default:
				list[i].set(k, p[k])
			}
		}
		return list, nil
	})
}

// pvesmRemove implements pvesm remove. Its volumes stay.
func (r *Storages) pvesmRemove(p schema.Params) error {
	return r.changeStorages(func(list []*Storage) ([]*Storage, error) {
		i := slices.IndexFunc(list, func(s *Storage) bool { return s.ID == p["storage"] })
		if i < 0 {
			return nil, fail.With(255, "delete storage failed: storage '%s' does not exist", p["storage"])
		}
		return slices.Delete(list, i, i+1), nil
	})
}
