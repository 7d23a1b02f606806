package filelist

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

const (
	checkEvery = time.Second
	// maxDelay is how long after the start of its backup a list may begin. Proxmox wakes the storage before it writes its log.
	maxDelay    = 2 * time.Minute
	listTimeout = 30 * time.Minute
)

// trackedGuest is a guest with the folders that a restore can name.
type trackedGuest struct {
	want    *homelabv1.GuestWant
	folders []string
}

// Track remembers a guest's volumes from a probe, for its next backup.
func (l *Lists) Track(want *homelabv1.GuestWant, probe *homelabv1.GuestLook) {
	if probe.GetMountsKnown() {
		l.guests.Store(want.GetIdentity().GetVmid(), trackedGuest{want, findVolumeFolders(probe)})
	}
}

// findVolumeFolders returns the mount points of the data disks, and the volumes on the system disk.
func findVolumeFolders(probe *homelabv1.GuestLook) []string {
	var mounts []string
	for _, m := range probe.GetMounts() {
		if m.GetMounted() {
			mounts = append(mounts, m.GetPath())
		}
	}
	for _, m := range probe.GetK3S().GetSystem().GetMounts() {
		mounts = append(mounts, m.GetPath())
	}

	folders := slices.Clone(mounts)
	for folder := range probe.GetVolumeFolders().GetDisks() {
		if !slices.ContainsFunc(mounts, func(mount string) bool { return isWithin(folder, mount) }) {
			folders = append(folders, folder)
		}
	}

	folders = slices.DeleteFunc(folders, func(folder string) bool { return !path.IsAbs(folder) }) // find would read it as an option
	slices.Sort(folders)
	return slices.Compact(folders)
}

// isWithin reports whether a path is a folder itself, or below it.
func isWithin(name, folder string) bool {
	rest, ok := strings.CutPrefix(name, folder)
	return ok && (rest == "" || rest[0] == '/')
}

// Watch makes a list whenever the backup of a tracked guest begins, until ctx ends. Between backups, it reads only files of the host.
func (l *Lists) Watch(ctx context.Context) error {
	_ = durable.RemoveTemp(l.Dir, time.Now()) // the next start tries again

	var listing sync.WaitGroup
	defer listing.Wait()

	firstLines := map[int32]string{}
	for sleep.Idle(ctx, checkEvery) {
		for _, value := range l.guests.Range {
			g, _ := value.(trackedGuest)
			vmid := g.want.GetIdentity().GetVmid()
			line, began := l.readRecentLog(vmid)
			if line == "" || line == firstLines[vmid] || len(g.folders) == 0 {
				continue
			}

			firstLines[vmid] = line
			l.ended.Store(vmid, "")
			listing.Go(func() {
				defer l.ended.Store(vmid, line)
				if err := l.create(ctx, g, began); err != nil {
					l.Log.Warn("files of a backup not listed", "guest", g.want.GetIdentity().GetGuest(), "error", err)
				}
			})
		}
	}
	return nil
}

// isListing reports whether the list of a VM's latest backup is being made, or is about to be.
func (l *Lists) isListing(vmid int32) bool {
	tracked, _ := l.guests.Load(vmid)
	g, _ := tracked.(trackedGuest)
	line, _ := l.readRecentLog(vmid)
	ended, _ := l.ended.Load(vmid)
	return ended == "" || (line != "" && ended != line && len(g.folders) > 0)
}

// logPath returns the log that vzdump begins anew for each backup of a VM.
func (l *Lists) logPath(vmid int32) string {
	return l.Host.Path("var/log/vzdump", fmt.Sprintf("qemu-%d.log", vmid))
}

// readRecentLog returns the first line of a log that has just been written, and the time of that write. The line has a time, and so
// identifies the backup. The line with the archive's name may stay in vzdump's buffer until the backup ends.
func (l *Lists) readRecentLog(vmid int32) (firstLine string, written time.Time) {
	info, err := os.Stat(l.logPath(vmid))
	if err != nil || l.Now().Sub(info.ModTime()) > maxDelay {
		return "", time.Time{}
	}
	log, err := os.Open(l.logPath(vmid))
	if err != nil {
		return "", time.Time{}
	}
	defer log.Close()

	firstLine, err = bufio.NewReader(io.LimitReader(log, 1<<10)).ReadString('\n')
	if err != nil {
		return "", time.Time{}
	}
	return firstLine, info.ModTime()
}

// create lists a guest's volumes, for the backup that has begun at that time.
func (l *Lists) create(ctx context.Context, g trackedGuest, began time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()

	records := l.runFind(ctx, g.want, listVolumesScript, g.folders...)
	defer records.Close()
	return l.store(g.want.GetIdentity().GetVmid(), began, records)
}
