package storage

import (
	"strings"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

func (v *Volume) dataset() string { return v.Store.get("pool") + "/" + v.Name }

// zvolReservation returns what a zvol without sparse takes, on a pool of one disk.
func zvolReservation(size int64) int64 { return size + size/64 + 2<<20 }

// zfs knows the holds of snapshots. The lab has no snapshot of ZFS without one.
func (r *Storages) zfs(args []string) error {
	if datasets, ok := strings.CutPrefix(strings.Join(args, " "), "list -Hp -r -t snapshot -o name,userrefs "); ok {
		for dataset := range strings.FieldsSeq(datasets) {
			if held := r.heldSnapshot(dataset); held != "" {
				r.Printf("%s\t1\n", held)
			}
		}
		return nil
	}

	if len(args) < 3 || (args[0] != "hold" && args[0] != "release") {
		return fail.NotSimulated("zfs %s", strings.Join(args, " "))
	}
	return r.Update(func(c *node.Config) {
		for _, snapshot := range args[2:] {
			c.Faults.Held = schema.Without(c.Faults.Held, snapshot)
			if args[0] == "hold" {
				c.Faults.Held = append(c.Faults.Held, snapshot)
			}
		}
	})
}

func (r *Storages) heldSnapshot(dataset string) string {
	for _, held := range r.Config().Faults.Held {
		if strings.HasPrefix(held, dataset+"@") {
			return held
		}
	}
	return ""
}
