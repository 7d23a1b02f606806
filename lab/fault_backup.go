package lab

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/homeiac/homelab/lab/pve"
)

// backupsOf returns the folder with the backup of a guest, which is in its subfolder HOST/VMID.
func (l *Lab) backupsOf(guest string) string {
	return filepath.Join(l.Dir, "vzdump", filepath.Base(guest))
}

func (l *Lab) faultVzdump(target string, values []string) error {
	host, vmid, err := l.findGuest(target)
	if err := cmp.Or(checkNoValue(values), err); err != nil {
		return err
	}
	h, err := pve.Open(l.hostDir(host))
	if err != nil {
		return err
	}

	if err := os.RemoveAll(l.backupsOf(target)); err != nil {
		return err
	}
	// The product sees this copy. The one below survives the loss of the host, and needs no storage.
	l.runAs(context.Background(), "admin", host, "vzdump", []string{strconv.Itoa(vmid)}, nil, io.Discard, io.Discard)
	return h.Dump(strconv.Itoa(vmid), filepath.Join(l.backupsOf(target), host, strconv.Itoa(vmid)))
}

func (l *Lab) faultBackupJob(target string, values []string) error {
	nights := 1
	if len(values) > 0 {
		nights, _ = strconv.Atoi(values[0])
	}
	lastAgo := 0
	var err error
	if len(values) > 1 {
		lastAgo, err = strconv.Atoi(values[1])
	}
	if nights < 1 || err != nil || lastAgo < 0 || len(values) > 2 {
		return fmt.Errorf("takes a positive number of nights, and how many days ago the last one was, got %q", values)
	}
	if err := l.checkHostRunning(target, nil); err != nil {
		return err
	}

	h, err := pve.Open(l.hostDir(target))
	if err != nil {
		return err
	}
	return h.RunBackupJobs(nights, lastAgo)
}

// faultQMRestore restores a backup under its VMID: on the host that has that VMID now, or else on the one that had it.
func (l *Lab) faultQMRestore(target string, values []string) error {
	if err := checkNoValue(values); err != nil {
		return err
	}
	found, _ := filepath.Glob(filepath.Join(l.backupsOf(target), "*", "*")) // a bad pattern finds nothing
	if len(found) == 0 {
		return fmt.Errorf("there is no backup of it; hl-lab fault --dir %s vzdump %s", l.Dir, target)
	}

	host := filepath.Base(filepath.Dir(found[0]))
	vmid := filepath.Base(found[0])
	hasVMID := func(h string) bool { return exists(filepath.Join(l.confDir(h), vmid+".conf")) }
	if i := slices.IndexFunc(l.HostNames(), hasVMID); i >= 0 {
		host = l.HostNames()[i]
		l.QM(context.Background(), host, []string{"stop", vmid}, nil, io.Discard, io.Discard) // Restore refuses a VM that still runs
	}

	h, err := pve.Open(l.hostDir(host))
	if err != nil {
		return err
	}
	return h.Restore(vmid, found[0])
}
