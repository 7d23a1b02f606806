package years

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	"github.com/homeiac/homelab/cli"
	"github.com/homeiac/homelab/test/years/oracle"
)

// user is what the user wants, and what the user has typed.
type user struct {
	entries   []*entry
	retention oracle.Retention // zero without the key
	k3sPatch  int
	userKey   string

	// commands are those that run.
	commands []*command
	// askedForReboot is when the user last typed a command that reboots a host.
	askedForReboot  time.Time
	askedForRestore bool
	// givenUp has the VMs that the user destroys because homelab has said so.
	givenUp     map[*memorytest.VM]bool
	hasLostHost bool
	typed       time.Time
	isPaused    bool
	// awaitsApply has the Specs that were not applied since a recovery.
	awaitsApply map[string]bool
}

// command is a running hlctl.
type command struct {
	line       string
	pressCtrlC context.CancelFunc
}

// outcome is how a command has ended.
type outcome struct {
	code   int
	output string
}

func (w *world) initUser() {
	w.user = user{entries: w.start.entries(), userKey: w.sshd.publicKey(), awaitsApply: map[string]bool{}, givenUp: map[*memorytest.VM]bool{}}
	for _, e := range w.entries {
		retention := defaultRetention
		if w.start.has(ownRetention) && (w.start.hosts == proxmoxCluster || e.host == "pve1") {
			retention = storageRetention
		}
		w.oracle.AddGuest(e.name, retention)
	}
}

// findEntry returns nil if no Spec has that guest.
func (w *world) findEntry(name string) *entry {
	if i := slices.IndexFunc(w.entries, func(e *entry) bool { return e.name == name }); i >= 0 {
		return w.entries[i]
	}
	return nil
}

// hlctl runs a command. It waits.
func (w *world) hlctl(line string) outcome {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	running := &command{line, cancel}
	shown := strings.ReplaceAll(line, w.Dir+"/", "")
	firstOfEvent := 0
	w.withLock(func() {
		if _, isLater := w.result.Exits[w.result.Events]; !isLater {
			firstOfEvent = w.result.Events
			w.result.Exits[firstOfEvent] = -1
		}
		w.commands = append(w.commands, running)
		w.typed = time.Now()
		w.disturbed = w.typed
		w.notef("$ hlctl %s", shown)
	})

	terminal := must(os.CreateTemp(w.Dir, "terminal"))
	code := cli.Main(ctx, append([]string{"--config", w.Path("hlctl.yaml")}, strings.Fields(line)...), terminal, terminal, terminal)
	output := string(must(os.ReadFile(terminal.Name())))
	check(terminal.Close())
	check(os.Remove(terminal.Name()))

	defer w.lock()()
	w.commands = slices.DeleteFunc(w.commands, func(other *command) bool { return other == running })
	w.result.Exits[firstOfEvent] = code
	w.notef("exit %d of hlctl %s", code, shown)
	if w.Verbose {
		for text := range strings.Lines(output) {
			w.result.Trace = append(w.result.Trace, strings.Repeat(" ", 17)+"| "+strings.TrimRight(text, "\n"))
		}
	}
	return outcome{code, output}
}

// typef runs a command in the background.
func (w *world) typef(format string, args ...any) { go w.hlctl(fmt.Sprintf(format, args...)) }

// apply applies a Spec as the user wants it now. It gives up only a lost guest that has no archive. It waits.
func (w *world) apply(spec string) outcome {
	var line string
	var retention oracle.Retention
	w.withLock(func() {
		retention = w.retention
		line = w.applyLine(spec)
		for _, e := range w.entries {
			if _, hasVM := w.findCurrentVM(e.name); e.spec == spec && !hasVM && e.mount != "" && w.oracle.IsBeyondRescue(e.name) {
				line += " --destroy " + e.name
				w.oracle.GiveUp(e.name)
			}
		}
	})

	ended := w.hlctl(line)
	defer w.lock()()
	if ended.code != 0 {
		return ended
	}

	delete(w.awaitsApply, spec)
	if spec == mainSpec {
		w.later(callTime, func() { w.confirmRetention(retention) }) // Proxmox finishes a deletion that it has begun
	}
	return ended
}

// confirmRetention says that an apply has set a retention, unless the user has asked for another one since.
func (w *world) confirmRetention(retention oracle.Retention) {
	for _, e := range w.entries {
		if e.spec == mainSpec && retention == w.retention {
			w.oracle.ConfirmRetention(e.name)
		}
	}
}

// applyLine writes the file of a Spec, and returns the command that applies it. After lost records, any Spec may be new.
func (w *world) applyLine(spec string) string {
	line := "apply --yes -f " + w.writeSpec(spec)
	if w.start.has(secondSpec) {
		line += " --new-spec " + spec
	}
	return line
}

// runDoctor first lets the idle loops catch up, so that their pacing causes no problem. It waits.
func (w *world) runDoctor() {
	w.withLock(w.stir)
	time.Sleep(time.Minute)
	if w.hlctl("doctor").code == 0 {
		w.withLock(w.oracle.PassDoctor)
	}
}

// awaitCalm waits until no fault, command or copy is in progress. A job that takes more than a day runs without a break, so the
// owner stops it.
func (w *world) awaitCalm() {
	isCalm := func() bool { return w.faults == 0 && len(w.commands) == 0 && !w.isCopying() }
	for range 10 {
		if w.await(2*day, isCalm) {
			return
		}
		w.withLock(func() {
			for _, h := range w.hosts {
				h.StopJobs()
			}
		})
	}
	w.withLock(func() { w.breakPromise(oracle.ComesBack, "a command or a copy does not end") })
}

// putRight is what the user does after the last event: wait, apply up to three times, and bring back deleted files. It waits.
func (w *world) putRight() {
	w.awaitCalm()
	time.Sleep(2 * oracle.RunsWithin)
	w.awaitCalm()
	w.withLock(func() { w.result.Machines = w.describeMachines() })
	w.resume()

	for try := 1; ; try++ {
		output, succeeded := w.applyAll()
		if (succeeded && w.holds(w.allGuestsWork)) || try == 3 {
			break
		}

		w.followFixes(output + w.hlctl("status").output)
		time.Sleep(20 * time.Minute)
		w.awaitCalm()
	}

	time.Sleep(bootTime + k3sStartTime)
	w.withLock(func() {
		w.judgeGuests(oracle.ComesBack)
		if !w.allGuestsWork() {
			w.breakPromise(oracle.ComesBack, fmt.Sprintf("a node is not in service: %+v", w.describeMachines()))
		}
	})
	for _, e := range w.entries {
		w.undoWipe(e)
		w.restoreDeletedFile(e)
	}
}

// resume ends a pause. It waits.
func (w *world) resume() {
	if w.holds(func() bool { return w.isPaused }) && w.hlctl("resume").code == 0 {
		w.withLock(func() { w.isPaused = false })
	}
}

// applyAll waits.
func (w *world) applyAll() (output string, succeeded bool) {
	succeeded = true
	for _, spec := range w.start.specNames() {
		ended := w.apply(spec)
		output += ended.output
		succeeded = succeeded && ended.code == 0
	}
	return output, succeeded
}

var (
	// printedFix matches the commands that change something, and that a fix may name.
	printedFix = regexp.MustCompile(
		`(?m)hlctl ((?:resume|guests (?:start|adopt|recreate|undo)|hosts undrain|k3s (?:join|rejoin)|orphans --delete)[-a-z0-9 .]*)(?:$|[;,])`)
	// namesOldVM matches the advice to get rid of a VM that a removed host has started again.
	namesOldVM = regexp.MustCompile(`must\s+not\s+run|other\s+machine|still\s+exists\s+on|which\s+was\s+removed|has\s+2\s+VMs`)
	// needsOldVM matches the refusal to go on without such a VM, which is a server that the quorum needs.
	needsOldVM = regexp.MustCompile(`etcd\s+needs\s+VM`)
	asksToWait = regexp.MustCompile(`run\s+the\s+command\s+again\s+later|try\s+again\s+afterwards`)
	setsHost   = regexp.MustCompile(`set guests\.(\S+)\.host to (pve\d)`)
	setsK3s    = regexp.MustCompile(`set\s+k3s\.version\s+to\s+v1\.35\.(\d+)`)
	setsVMID   = regexp.MustCompile(`set\s+guests\.(\S+)\.vmid\s+to\s+a\s+free`)
	unlocks    = regexp.MustCompile(`on\s+(pve\d):\s+qm\s+unlock\s+(\d+)`)
	// choosesCopy matches the advice to restore one of two copies by hand.
	choosesCopy = regexp.MustCompile(`(?s)two\s+copies\s.*?on\s+(pve\d):\s+qmrestore\s+(\S+)\s+(\d+)`)
	givesUp     = regexp.MustCompile(`--destroy\s+([-a-z0-9]+)`)
)

// followFixes types the fixes in an output, but none that gives up data which a disk or an archive has. It waits.
func (w *world) followFixes(output string) {
	w.giveUpOldVMs(output)
	w.withLock(func() { w.followFixesOnHosts(output) })
	w.awaitCalm()

	for _, edit := range setsHost.FindAllStringSubmatch(output, -1) {
		w.withLock(func() {
			if w.findHost(edit[2]).isRemoved { // the records of that removal are lost
				w.destroyOldVMs()
			} else {
				w.findEntry(edit[1]).host = edit[2]
			}
		})
	}

	for _, edit := range setsVMID.FindAllStringSubmatch(output, -1) {
		w.withLock(func() { w.findEntry(edit[1]).vmid += 10 })
	}

	if edit := setsK3s.FindStringSubmatch(output); edit != nil {
		w.withLock(func() { w.k3sPatch = must(strconv.Atoi(edit[1])) })
	}

	var typed []string
	for _, line := range w.listFixes(output) {
		if !slices.Contains(typed, line) {
			typed = append(typed, line)
			w.typeFix(line)
		}
	}

	if needsOldVM.MatchString(output) { // the other fixes may have brought back a server
		w.giveUpOldVMs(w.apply(mainSpec).output)
	}
}

// giveUpOldVMs follows the advice to destroy the VMs of a removed host. It waits.
func (w *world) giveUpOldVMs(output string) {
	if !namesOldVM.MatchString(output) || needsOldVM.MatchString(output) {
		return
	}
	w.withLock(w.stopJobsOfRemovedHosts)
	time.Sleep(time.Minute)
	w.withLock(w.destroyOldVMs)
	time.Sleep(time.Minute)
}

// typeFix types a command. If the command asks for the name of a guest that has no data to lose, the user confirms it. It waits.
func (w *world) typeFix(line string) {
	asked := givesUp.FindStringSubmatch(w.hlctl(line).output)
	if asked == nil || givesUp.MatchString(line) {
		return
	}

	agrees := false
	w.withLock(func() { agrees = w.oracle.MayGiveUp(asked[1]) })
	if agrees {
		w.hlctl(line + " --destroy " + asked[1])
	}
}

// followFixesOnHosts types the commands of Proxmox in an output. Of two copies, the user knows which one was the guest.
func (w *world) followFixesOnHosts(output string) {
	for _, fix := range unlocks.FindAllStringSubmatch(output, -1) {
		h := w.findHost(fix[1])
		if v := h.VMs[int32(must(strconv.Atoi(fix[2])))]; v != nil {
			_ = h.SetVM(v, map[string]string{"lock": ""})
		}
	}

	if fix := choosesCopy.FindStringSubmatch(output); fix != nil {
		guest := w.entryOf(w.findArchive(fix[2]).VM)
		w.findHost(fix[1]).RestoreVM(w.oracle.FindNewestArchive(guest.name), int32(must(strconv.Atoi(fix[3]))))
	}
}

// stopJobsOfRemovedHosts unlocks the VMs there.
func (w *world) stopJobsOfRemovedHosts() {
	for _, h := range w.hosts {
		if h.isRemoved {
			h.StopJobs()
		}
	}
}

// destroyOldVMs destroys the guests' VMs on a removed host, and any second VM with a guest's name.
func (w *world) destroyOldVMs() {
	for _, h := range w.hosts {
		for _, v := range h.SortedVMs() {
			e := w.entryOf(v)
			if e == nil {
				continue
			}
			current, found := w.findCurrentVM(e.name)
			if isSecond := found && v != current.VM && v.Name == e.name; isSecond || h.isRemoved {
				w.givenUp[v] = true
				h.destroyByHand(v)
			}
		}
	}
}

// listFixes returns the lines that the user types for an output. It waits.
func (w *world) listFixes(output string) (lines []string) {
	defer w.lock()()
	for _, match := range printedFix.FindAllStringSubmatch(output, -1) {
		switch fix := strings.TrimSpace(match[1]); {
		case strings.HasPrefix(fix, "resume"):
			lines = append(lines, fix)
		case !givesUp.MatchString(fix):
			lines = append(lines, fix+" --yes")
		}
	}

	if w.askedForRestore && strings.Contains(output, "hlctl k3s restore") {
		lines = append(lines, w.restoreLine())
	}

	named := map[string]string{}
	for _, match := range givesUp.FindAllStringSubmatch(output, -1) {
		if guest := match[1]; w.oracle.MayGiveUp(guest) {
			named[w.findEntry(guest).spec] += " --destroy " + guest
		}
	}
	for _, spec := range w.start.specNames() {
		if named[spec] != "" {
			lines = append(lines, w.applyLine(spec)+named[spec])
		}
	}
	return lines
}

// deletedFile is a file that a guest lacks and an archive has.
type deletedFile struct {
	number  int
	archive string
	// command restores it; empty if there is no such file.
	command string
}

// folderCommand restores all files that the file's folder lacks.
func (f deletedFile) folderCommand() string { return strings.TrimSuffix(f.command, fileName(f.number)) }

// restoreDeletedFile brings back a deleted file, and judges that. If homelab does not find the file by itself, the user names its
// archive. It waits.
func (w *world) restoreDeletedFile(e *entry) {
	w.awaitCalm()
	file := w.chooseDeletedFile(e)
	if file.command == "" {
		return
	}

	for _, from := range []string{"", " --from " + file.archive, " --from " + file.archive} {
		if w.tryRestore(file.command + from) {
			break
		}
	}
	w.withLock(func() { w.oracle.FinishFileRestore(e.name, file.number) })
}

// tryRestore reports whether a restore succeeds. Otherwise it waits until a further attempt makes sense.
func (w *world) tryRestore(line string) bool {
	result := w.hlctl(line)
	if result.code == 0 {
		return true
	}

	if asksToWait.MatchString(result.output) { // an update in the window may be at work on the guest
		time.Sleep(20 * time.Minute)
	}
	w.awaitCalm() // the nightly job may have begun
	return false
}

// chooseDeletedFile waits.
func (w *world) chooseDeletedFile(e *entry) (file deletedFile) {
	defer w.lock()()
	file.number, file.archive = w.oracle.FindRestorableFile(e.name)
	restore := "volumes restore --yes --spec " + e.spec + " "
	switch {
	case file.archive == "":
	case e.role == plain:
		file.command = restore + e.name + ":" + e.folder() + "/" + fileName(file.number)
	case w.cluster.hasClaim():
		file.command = restore + claim + "/" + fileName(file.number)
	}
	return file
}
