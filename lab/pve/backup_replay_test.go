package pve

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/lab/pve/node"
)

// varyingInBackups matches what differs between two runs, and the lines that only QEMU's own backup causes.
var varyingInBackups = regexp.MustCompile(`(?m)` + strings.Join([]string{
	`^.*INFO: (starting kvm to|stopping kvm after|starting backup via|started backup task|transferred| *\d+% ).*\n`,
	`^#.*\n`, `^\n`, `2027[-_]01[-_]04[- ][\d:_]{8}`, `\b[0-9A-F]{8}\b`, `file size: .*`, `\(00:00:\d\d\)`,
	`"(next-run|size|ctime)":\d+,`,
	`new backup job: vzdump[ \d]* --.*`, // Perl gives the options in no order
	`^(progress \d+%|total bytes read|CTIME:|CFG:|meta:|vmgenid:) .*\n`, `vzdumptmp\d+`, `uuid=[0-9a-f]{8}-[0-9a-f-]*[a-f][0-9a-f-]*`,
	`^update VM \d+: -delete .*\n`, // it comes after an error, because Perl buffers it
	`^Can't exec "udevadm".*\n`,    // the recorded host had no udev
}, "|"))

func TestBackupJobsBehaveAsRecorded(t *testing.T) {
	files, _ := filepath.Glob("testdata/backups/*.txt")
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			record, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			w := newWorld(t, func(c *node.Config) { c.Mounts = []string{"/mnt/nas"} })
			w.clock.now = time.Date(2027, 1, 4, 14, 30, 0, 0, time.Local)

			for _, entry := range strings.Split(string(record), "\n$ ")[1:] {
				command, want, _ := strings.Cut(entry+"\n", "\n")
				got := w.replayBackupCommand(splitQuoted(command))
				w.wantText(command, varyingInBackups.ReplaceAllString(got, ""), varyingInBackups.ReplaceAllString(want, ""))
			}
		})
	}
}

func splitQuoted(command string) []string {
	words := regexp.MustCompile(`'[^']*'|\S+`).FindAllString(command, -1)
	for i, word := range words {
		words[i] = strings.Trim(word, "'")
	}
	return words
}

// replayBackupCommand returns the output of one command of a record.
func (w *world) replayBackupCommand(argv []string) string {
	if i := slices.Index(argv, "$(newest-archive)"); i >= 0 {
		files, _ := filepath.Glob(w.Path("mnt/nas/dump/*.zst"))
		argv[i] = "nas:backup/" + filepath.Base(slices.Max(files))
	}

	switch argv[0] {
	case "cat":
		return w.read(argv[1])
	case "plant": // copies an archive to each of the given names
		for _, name := range argv[1:] {
			w.plantArchive(name)
		}
	case "archives":
		files, _ := filepath.Glob(w.Path("mnt/nas/dump/*.zst"))
		return strings.ReplaceAll(strings.Join(files, "\n"), w.Path("mnt/nas/dump")+"/", "") + "\n"
	case "run-jobs": // one round of pvescheduler, in which all jobs are due
		w.runNights(1)
	case "last-task":
		return w.lastBackupTask()
	case "last-task-log":
		log, _ := os.ReadFile(w.TaskLog(strings.Fields(w.lastBackupTask())[0]))
		return string(log)
	case "mount", "umount":
		if err := w.reopenHost().SetStorageOffline("nas", argv[0] == "umount"); err != nil {
			w.Fatal(err)
		}
	default:
		got := w.try(argv...)
		if got.code != 0 {
			got.stderr += fmt.Sprintf("[exit %d]\n", got.code)
		}
		return got.out + got.stderr
	}
	return ""
}

// plantArchive takes a name of the form VMID-TIME.
func (w *world) plantArchive(name string) {
	file := "/mnt/nas/dump/vzdump-qemu-" + name + ".vma.zst"
	w.write(file, "name: old\n")
	_, stamp, _ := strings.Cut(name, "-")
	made, _ := time.ParseInLocation("2006_01_02-15_04_05", stamp, time.Local)
	if err := os.Chtimes(w.Path(file), made, cmp.Or(made, w.Now())); err != nil {
		w.Fatal(err)
	}
}

func (w *world) lastBackupTask() string {
	for _, line := range slices.Backward(slices.Collect(strings.Lines(w.read("var/log/pve/tasks/index")))) {
		if strings.Contains(line, ":vzdump:") {
			return line
		}
	}
	return ""
}
