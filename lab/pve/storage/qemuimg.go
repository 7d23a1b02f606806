package storage

import (
	"strings"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
)

// qemuImg knows the conversion of a disk into a qcow2 file. Like the real one, it activates no volume.
func (r *Storages) qemuImg(args []string) error {
	if len(args) != 7 || strings.Join(args[:5], " ") != "convert -f "+args[2]+" -O qcow2" {
		return fail.NotSimulated("qemu-img %s", strings.Join(args, " "))
	}
	from, to := args[5], args[6]
	if _, _, err := disk.Info(r.Path(from)); err != nil {
		return fail.With(1, "qemu-img: Could not open '%s': No such file or directory", from)
	}
	if err := disk.Convert(r.Context(), r.Path(to), r.Path(from)); err != nil {
		return fail.With(1, "qemu-img: error while writing: %v", err)
	}
	return nil
}
