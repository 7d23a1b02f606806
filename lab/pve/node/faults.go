package node

import (
	"os"
	"syscall"
	"time"

	"github.com/homeiac/homelab/lab/pve/fail"
)

// Faults are the injected faults of a host that its files do not show.
type Faults struct {
	// Hang blocks every program, and pvestatd too, until the fault is switched off.
	Hang bool `json:"hang,omitempty"`
	// Fail lists the commands of qm that fail at once ("destroy", "disk move"). "*" means all commands that change a VM.
	Fail []string `json:"fail,omitempty"`
	// Die names a point (see DieIfAt) at which the next program is killed. The fault applies only once.
	Die string `json:"die,omitempty"`
	// Pause names a point (see PauseIfAt) at which programs wait, until the fault is switched off.
	Pause string `json:"pause,omitempty"`
	// StorageOff lists the storages that are offline.
	StorageOff []string `json:"storageOff,omitempty"`
	// MetadataFull are storages whose thin pool has used up its metadata.
	MetadataFull []string `json:"metadataFull,omitempty"`
	// NoDelete are storages that do not permit the deletion of an archive.
	NoDelete []string `json:"noDelete,omitempty"`
	// Held are snapshots of ZFS that have a hold: tank/vm-200-disk-0@repl.
	Held []string `json:"held,omitempty"`
	// NoNodeSSH keeps the other nodes from reaching this one by SSH.
	NoNodeSSH bool `json:"noNodeSSH,omitempty"`
	// OtherCPU gives the host a processor of another maker than the other hosts have.
	OtherCPU bool `json:"otherCPU,omitempty"`
	// ClockSkew is how far the host's clock is ahead.
	ClockSkew time.Duration `json:"clockSkew,omitempty"`
}

// hangPoll is how often a hung program checks whether it may go on.
const hangPoll = 50 * time.Millisecond

// injectedFailure returns the refusal of a command that is to fail. All commands that change a VM
// take its lock first, so this is what a host says whose /run is full.
func (r *Call) injectedFailure(lock string) error {
	for _, f := range r.cfg.Faults.Fail {
		if f == "*" || f == r.Verb {
			return fail.With(28, "can't lock file '%s' - can't open file - No space left on device", lock)
		}
	}
	return nil
}

// DieIfAt kills the program, as kill -9 would, if Faults.Die names this point.
func (r *Call) DieIfAt(point string) {
	if r.cfg.Faults.Die != point {
		return
	}
	_ = r.Update(func(c *Config) { c.Faults.Die = "" })
	_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	select {} // the signal is on its way
}

// PauseIfAt blocks while Faults.Pause names this point.
func (r *Call) PauseIfAt(point string) error {
	return r.waitWhile(func() bool { return r.cfg.Faults.Pause == point })
}

// WaitWhileHung blocks while the host's programs hang.
func (r *Call) WaitWhileHung() error {
	return r.waitWhile(func() bool { return r.cfg.Faults.Hang })
}

// waitWhile blocks during a fault. It then has read the host again, which may have changed meanwhile.
func (r *Call) waitWhile(faulty func() bool) error {
	for faulty() {
		if err := r.Sleep(hangPoll); err != nil {
			return err
		}
		fresh, err := Open(r.dir)
		if err != nil {
			return err
		}
		r.cfg = fresh.cfg
	}
	return nil
}
