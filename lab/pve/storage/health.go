package storage

import (
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
)

// zpool has the commands status and clear. As the real status can, it hangs while the pool is suspended.
func (r *Storages) zpool(args []string) error {
	if len(args) < 2 || (args[0] != "status" && args[0] != "clear") {
		return fail.NotSimulated("zpool %s", strings.Join(args, " "))
	}
	pool := args[len(args)-1]
	for {
		state, err := os.ReadFile(r.Path(node.PoolStateFile(pool)))
		switch {
		case err != nil:
			return fail.With(1, "cannot open '%s': no such pool", pool)
		case args[0] == "clear":
			return r.SetPool(pool, node.PoolHealthy)
		case string(state) != "SUSPENDED\n":
			return r.printFile(node.PoolStatuses, pool)
		}
		if err := r.Sleep(time.Second); err != nil {
			return err
		}
	}
}

// smartctl prints the JSON of a disk, whatever the options.
func (r *Storages) smartctl(args []string) error {
	if len(args) == 0 {
		return fail.NotSimulated("smartctl")
	}
	return r.printFile(node.DiskReports, filepath.Base(args[len(args)-1]))
}

func (r *Storages) printFile(path ...string) error {
	text, err := os.ReadFile(r.Path(path...))
	r.Printf("%s", text)
	return err
}
