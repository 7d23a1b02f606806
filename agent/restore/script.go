package restore

import (
	"cmp"
	"context"
	_ "embed"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/agent/filelist"
	"github.com/homeiac/homelab/agent/guest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/text/filename"
	"github.com/homeiac/homelab/internal/text/human"
)

var (
	//go:embed restore.sh
	restoreScript string
	//go:embed setaside.sh
	setAsideScript string
	//go:embed contents.py
	contentsScript string
	//go:embed additions.py
	additionsScript string
)

// Shell runs scripts as root in a guest.
type Shell interface {
	Run(ctx context.Context, script string, stdin io.Reader) (guest.Result, error)
	RunCommand(ctx context.Context, argv []string, stdin io.Reader, stdout, stderr io.Writer) (exit int, err error)
}

// verb is the first argument of restore.sh.
type verb string

const (
	verbCheck     verb = "check"
	verbCheckUndo verb = "check_undo"
	verbCopy      verb = "copy"
	verbScan      verb = "scan"
	verbSwap      verb = "swap"
	verbUndo      verb = "undo"
	verbDiscard   verb = "discard"

	// These are for a target that gets only its missing files.
	verbCheckPlace verb = "check_place"
	verbList       verb = "list"
	verbWant       verb = "want"
	verbGather     verb = "gather"
	verbAdd        verb = "add"
	verbUndoAdd    verb = "undo_add"
)

// exitRefused is the exit code of a refusal in restore.sh.
const exitRefused = 3

// locked precedes a script that must not run beside another. A script outlives its connection.
const locked = "flock /run/hl-restore.lock "

// scanLocked precedes a scan, which does not use the live disk. So the check for a plan does not wait for a test.
const scanLocked = "flock /run/hl-restore-scan.lock "

// ownMounts precedes a script that mounts a saved disk. A private namespace would keep the volumes of other pods mounted.
const ownMounts = "unshare -m --propagation slave "

const seeManualSteps = "to get files back by hand, see docs/reference/volumes.md#restore-files-without-homelab"

// target is a target in a guest.
type target struct {
	*homelabv1.RestoreTarget
	guest string
}

// additionVerbs take the place of other verbs for a target that gets only its missing files.
var additionVerbs = map[verb]verb{verbCheck: verbCheckPlace, verbCheckUndo: verbCheckPlace, verbSwap: verbAdd, verbUndo: verbUndoAdd}

// runScript runs a verb of restore.sh that needs no backup, and returns its output.
func runScript(ctx context.Context, shell Shell, v verb, t target) (string, error) {
	own := v
	if t.GetAddition() != nil {
		own = cmp.Or(additionVerbs[v], v)
	}

	res, err := shell.Run(ctx, locked+t.buildScript(own, ""), nil)
	if err != nil {
		return "", err
	}
	return strings.TrimSpace(string(res.Stdout)), t.checkResult(v, res)
}

// copyTarget copies a target from a saved disk into its entry.
func copyTarget(ctx context.Context, shell Shell, t target, disk savedDisk) error {
	return runMounted(ctx, shell, verbCopy, t, disk)
}

// runMounted runs a verb of restore.sh that copies from a saved disk.
func runMounted(ctx context.Context, shell Shell, v verb, t target, disk savedDisk) error {
	res, err := runWithDisk(ctx, shell, disk, locked+ownMounts+t.buildScript(v, contentsScript))
	if err != nil {
		return err
	}
	return t.checkResult(verbCopy, res)
}

// checkCanRead refuses a guest that cannot mount a saved disk.
func checkCanRead(ctx context.Context, shell *guest.Shell, name string) error {
	if err := shell.SSHError(); err != nil {
		return errdefs.Errorf(errdefs.ErrRefused, "%s can read a backup only over SSH, which fails: %v\n%s", name, err, seeManualSteps)
	}

	res, err := shell.Run(ctx, "command -v python3 && [ -e /dev/fuse ]", nil)
	if err == nil && res.Exit != 0 {
		return asUnsupported(errdefs.Errorf(errdefs.ErrRefused, "%s needs python3 and FUSE to read a backup\n%s", name, seeManualSteps))
	}
	return err
}

// asUnsupported marks a refusal that no later attempt can avoid. Its outermost kind stays ErrRefused.
func asUnsupported(refusal error) error {
	return errdefs.Errorf(errdefs.ErrRefused, "%w", errdefs.Errorf(errdefs.ErrUnsupported, "%w", refusal))
}

// buildScript returns the command for a verb. program is the Python script that the verb needs.
func (t target) buildScript(v verb, program string) string {
	additions := ""
	if v != verbScan { // a scan needs the room on its command line for the names of databases
		additions = additionsScript
	}

	args := []string{
		string(v), t.GetMount(), t.GetEntry(), t.GetVolume(), filename.Unquote(t.GetPath()), savedDiskFile, t.GetSource(), program,
		path.Join(t.GetVolume(), t.GetPath()), additions, strconv.Itoa(len(t.GetAddition().GetRead())), filelist.RecordFormat,
	}
	for _, name := range t.GetDatabases() {
		args = append(args, "/"+name)
	}
	return "sh -c " + sh.Quote(sh.WithArgs(restoreScript, args...))
}

// checkResult returns the refusal or the failure of restore.sh.
func (t target) checkResult(v verb, res guest.Result) error {
	switch {
	case res.Exit == exitRefused:
		kind, details, _ := strings.Cut(strings.TrimSuffix(string(res.Stdout), "\n"), "\n")
		return errdefs.Errorf(errdefs.ErrRefused, "%s: %v", t.GetName(), t.explainRefusal(kind, strings.Split(details+"\n", "\n")))
	case res.Exit != 0:
		cause := strings.ToValidUTF8(guest.Tail(res.Stderr, 3), "?")
		return errdefs.Errorf(errdefs.ErrRefused, "%s: the %s has failed, and no file is lost: %s", t.GetName(), v, cause)
	}
	return nil
}

// volumeName returns the name that a person would type for the target's whole volume.
func (t target) volumeName() string {
	return strings.TrimSuffix(strings.TrimSuffix(t.GetName(), t.GetPath()), "/")
}

// explainRefusal puts a refusal of restore.sh into words. details has at least two lines.
func (t target) explainRefusal(kind string, details []string) remediation.Text {
	older := remediation.Manual("no earlier backup has its volume")
	if archive := t.GetEarlierArchive(); archive != "" {
		older = remediation.RestoreFiles.To("to try the backup before this one", t.GetName(), "--from", path.Base(archive))
	}

	folder := t.volumeName() + filename.Quote(details[0])
	switch kind {
	case "missing":
		var names []string
		for _, name := range details[1:min(len(details), 1+maxEntries)] {
			names = append(names, filename.Quote(name[:min(len(name), maxEntryLength)]))
		}
		listing := cmp.Or(strings.TrimSpace(strings.Join(names, "\n  ")), "nothing")
		return remediation.Textf("the backup does not have that path; in %s, it has:\n  %s\nno file was changed\n%v", folder, listing, older)
	case "empty":
		return remediation.Textf("the volume is empty in that backup\n%v", older)
	case "link":
		return remediation.Textf("the path leads through %q, which is a link or a file; name the path that it stands for", details[0])
	case "open":
		programs := slices.DeleteFunc(details, func(name string) bool { return name == "" })
		return remediation.Textf("it is in use by %s, which would keep the old files\n%v", human.Enumerate(programs), t.stopOrReplaceFix())
	case "database":
		return remediation.Textf("it is part of a database, which is only valid with its journal and its other files\n%v",
			remediation.RestoreFiles.To("restore the whole database", append([]string{folder}, t.fromArgs()...)...))
	case "room":
		needed, _ := strconv.ParseInt(details[0], 10, 64)
		free, _ := strconv.ParseInt(details[1], 10, 64)
		return remediation.Textf("the copy needs %s beside the present files, but the disk has only %s free\n%v", human.Size(needed<<10), human.Size(free<<10),
			t.largerDiskFix())
	case "inodes":
		return remediation.Textf("the copy needs %s inodes beside the present files, but the disk has only %s free\n%v", details[0], details[1], t.largerDiskFix())
	case "set-aside-gone":
		return remediation.Textf("the files that the restore has set aside are gone, so it cannot be undone; no file was changed\n%v",
			remediation.ListBackups.To("to restore another version from a backup", t.GetName()))
	case "no-volume":
		return remediation.Textf("the volume's folder does not exist\n%v", remediation.RestoreFiles.To("restore the whole volume", t.volumeName()))
	case "unmounted":
		return remediation.Textf("no disk is mounted at %s in %s\n%v", t.GetMount(), t.guest, remediation.Status.See())
	}

	return remediation.Textf("%s", cmp.Or(map[string]string{
		"other-disk":  "it is on another file system than " + t.GetMount() + ", so it cannot be replaced by a rename",
		"no-fuse":     t.guest + " cannot mount a FUSE file system, which it needs to read a backup\n" + seeManualSteps,
		"file-system": "the disk in the backup has neither ext4 nor XFS\n" + seeManualSteps,
		"differs":     "the copy differs from the backup, so it was not used; check the guest's disk, and try again",
		"has-mount":   "another file system is mounted inside it; unmount that, or restore the folders beside it",
		"no-copy":     "the copy from the backup is gone, because it was interrupted; run the command again",
	}[kind], kind))
}

// fromArgs returns the arguments that take a folder back to the target's backup. An undo has no backup.
func (t target) fromArgs() []string {
	if t.GetArchive() == "" {
		return nil
	}
	return []string{"--from", path.Base(t.GetArchive())}
}

func (t target) largerDiskFix() remediation.Fix {
	return remediation.Edit("guests."+t.guest, "", "restore fewer files, or give the disk of "+t.guest+" a larger size in the Spec").Then(remediation.Apply)
}

func (t target) stopOrReplaceFix() remediation.Fix {
	const stop = "stop that program, and run the command again"
	if t.GetVolume() == t.GetMount() || strings.Contains(t.volumeName(), ":") {
		return remediation.Manual(stop)
	}
	return remediation.RestoreFiles.To(stop+"; or restore the whole claim, which replaces its pods", t.volumeName())
}

// ListSetAside returns what restores have left on the file systems at the mount points.
func ListSetAside(ctx context.Context, shell Shell, mounts []string) (all []*homelabv1.SetAsideFiles, err error) {
	res, err := shell.Run(ctx, sh.WithArgs(setAsideScript, mounts...), nil)
	if err != nil {
		return nil, err
	}

	for lines := range slices.Chunk(strings.Split(string(res.Stdout), "\n"), 4) {
		if len(lines) < 4 {
			break
		}
		one := &homelabv1.SetAsideFiles{Entry: lines[0], Target: lines[1], Undone: lines[2] == "undone", InUse: lines[3] == "yes"}
		if lines[2] != "" {
			one.Files = path.Join(lines[0], lines[2])
		}
		all = append(all, one)
	}
	return all, nil
}
