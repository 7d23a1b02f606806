// Package filelist lists the files of a guest's volumes when Proxmox begins a backup of its VM, and searches those lists.
//
// A list is only a hint. It is made shortly after the backup's snapshot, and its content comes from a guest, which is not trusted.
// Without a list, every answer is unknown.
//
// A list is the compressed output of find. It ends with a record for each folder that find has listed without an error.
package filelist

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Host is the Proxmox host.
type Host interface {
	Path(elem ...string) string
	RootSpace() (used, all int64, ok bool)
	IsBackupRunning() bool
}

// Lists has the file lists of one host.
type Lists struct {
	Dir  string
	Host Host
	// Run runs a command as root in a guest, and streams its output.
	Run func(ctx context.Context, want *homelabv1.GuestWant, argv []string, stdout io.Writer) (exit int, err error)
	// Locate returns the file of an archive, or "" if the archive is not in a folder.
	Locate func(volid string) string
	Now    func() time.Time
	Log    *slog.Logger

	guests sync.Map // a trackedGuest for each VMID
	ended  sync.Map // for each VMID, the first line in the log of the last backup whose listing has ended
	counts sync.Map // a *count for each list that is being counted
}

const (
	// RecordFormat makes find print the type, the size, the times of the content and of the inode, and the path. Only NUL cannot be part of a path.
	RecordFormat = `%y %s %Ts %Cs %p\0`
	printRecord  = `-printf '` + RecordFormat + `'`
	// completeType is the type of a record that says that all of a folder was listed. find has no such type.
	completeType = 'r'
	folderType   = 'd'

	listVolumesScript = `exec nice -n 19 ionice -c 3 find "$@" -xdev -ignore_readdir_race ` + printRecord
	listFolderScript  = `[ -e "$1" ] || [ -L "$1" ] || exit 0; exec find "$1" -maxdepth 1 -ignore_readdir_race ` + printRecord
)

// runFind runs a script for absolute paths in a guest, and returns its records. The caller must close them, and end ctx.
func (l *Lists) runFind(ctx context.Context, want *homelabv1.GuestWant, script string, paths ...string) io.ReadCloser {
	return l.RunnerOf(want).streamRecords(ctx, script, paths)
}

// Runner runs a command as root in one guest, and streams its output.
type Runner func(ctx context.Context, argv []string, stdout io.Writer) (exit int, err error)

// RunnerOf returns the Runner of a guest.
func (l *Lists) RunnerOf(want *homelabv1.GuestWant) Runner {
	return func(ctx context.Context, argv []string, stdout io.Writer) (int, error) {
		return l.Run(ctx, want, argv, stdout)
	}
}

// streamRecords returns the output of a script. If the script succeeds, the records say that its paths are complete.
func (run Runner) streamRecords(ctx context.Context, script string, paths []string) io.ReadCloser {
	records, out := io.Pipe()
	go func() {
		exit, err := run(ctx, append([]string{"sh", "-c", script, "sh"}, paths...), out)
		if err == nil && exit == 0 {
			for _, path := range paths {
				fmt.Fprintf(out, "%c 0 0 0 %s\x00", completeType, path)
			}
		}
		out.CloseWithError(err)
	}()
	return records
}
