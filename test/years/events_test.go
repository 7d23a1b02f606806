package years

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	"github.com/homeiac/homelab/controller/store/storetest"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/test/years/oracle"
)

// kind is a kind of event.
type kind struct {
	name string
	// commands are the commands of hlctl that it types.
	commands []string
	// targets returns what it can concern in a world. A kind without a target has the empty one.
	targets func(start) []string
	// lasts says that it has a duration.
	lasts bool
	// isScripted keeps it out of random histories.
	isScripted bool
	// begin starts it, with the world's mutex held.
	begin func(*world, event)
}

var kinds = slices.Concat(commandKinds, faultKinds, ownerKinds)

func findKind(name string) (k kind, known bool) {
	if i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == name }); i >= 0 {
		return kinds[i], true
	}
	return k, false
}

func noTarget(start) []string { return []string{""} }

func withK3s(s start) []string { return slices.Repeat([]string{""}, min(s.servers, 1)) }

func oneOf(values ...string) func(start) []string { return func(start) []string { return values } }

// guestsWhere returns the guests that match. photos has the large disk, and is drawn more often.
func guestsWhere(matches func(start, *entry) bool) func(start) []string {
	return func(s start) (names []string) {
		for _, e := range s.entries() {
			if matches(s, e) {
				names = append(names, e.name)
			}
		}
		if slices.Contains(names, "photos") {
			names = append(names, "photos")
		}
		return names
	}
}

var (
	anyGuest      = guestsWhere(func(start, *entry) bool { return true })
	createdGuest  = guestsWhere(func(_ start, e *entry) bool { return !e.isAdopted() })
	movableGuest  = guestsWhere(func(s start, _ *entry) bool { return s.hosts != oneHost })
	guestWithData = guestsWhere(func(_ start, e *entry) bool { return e.mount != "" })
	spareServer   = guestsWhere(func(s start, e *entry) bool { return e.role == server && s.servers > 1 && !e.isAdopted() })
	// spareNode leaves out the only server, which cannot leave its cluster.
	spareNode = guestsWhere(func(s start, e *entry) bool { return e.role == worker || (e.role == server && s.servers > 1) })
)

// typing returns a kind that types one command, with the target as its argument.
func typing(name, command, flags string, targets func(start) []string) kind {
	return kind{name: name, commands: []string{command}, targets: targets, begin: func(w *world, e event) { w.typef("%s %s %s", command, e.target, flags) }}
}

// editing returns a kind that edits the Spec of a guest, or else the main Spec, and applies it.
func editing(name string, targets func(start) []string, edit func(*world, event)) kind {
	return kind{name: name, commands: []string{"apply"}, targets: targets, begin: func(w *world, e event) {
		edit(w, e)
		spec := mainSpec
		if guest := w.findEntry(e.target); guest != nil {
			spec = guest.spec
		}
		go w.apply(spec)
	}}
}

const inMainSpec = "--spec " + mainSpec

var commandKinds = []kind{
	{name: "apply", commands: []string{"apply"}, targets: start.specNames, begin: func(w *world, e event) { go w.apply(e.target) }},
	editing("move", movableGuest, (*world).placeOnNextHost),
	editing("resize", createdGuest, func(w *world, e event) { w.findEntry(e.target).memoryGiB = 5 - w.findEntry(e.target).memoryGiB }),
	editing("retention", retentionTexts, (*world).setRetention),
	editing("new-k3s", withK3s, func(w *world, _ event) { w.k3sPatch++ }),

	typing("restart", "guests restart", "--yes", anyGuest),
	typing("undo", "guests undo", "--yes", createdGuest),
	typing("backup", "backup create", "", anyGuest),
	typing("test", "volumes test", "--yes", guestWithData),
	typing("snapshot", "k3s snapshot", inMainSpec, withK3s),
	typing("defrag", "k3s defrag", "--yes "+inMainSpec, withK3s),
	typing("rejoin", "k3s rejoin", "--yes", spareNode),
	typing("rewind-claim", "volumes restore", claim+" --yes "+inMainSpec, withK3s),
	typing("undo-rewind", "volumes restore", claim+" --undo --yes "+inMainSpec, withK3s),
	typing("delete-orphans", "orphans", "--delete --yes", noTarget),
	typing("prune-images", "images prune", "--yes "+inMainSpec, noTarget),
	typing("fetch-images", "images fetch", inMainSpec, noTarget),

	{name: "recreate", commands: []string{"guests recreate"}, targets: createdGuest, begin: (*world).recreate},
	{name: "delete", commands: []string{"guests delete"}, targets: spareServer, begin: (*world).deleteServer},
	{name: "take-over", targets: withK3s, begin: func(w *world, _ event) { w.typef("%s --take-over %s", w.applyLine(mainSpec), mainSpec) }},
	// A snapshot of the model has no content, so a restore is right only directly after that snapshot.
	{name: "restore-cluster", commands: []string{"k3s restore"}, targets: withK3s, isScripted: true, begin: (*world).restoreSnapshot},
	{name: "update", commands: []string{"update"}, targets: anyGuest, begin: (*world).updateGuest},
	{name: "update-hosts", commands: []string{"update"}, targets: noTarget, begin: (*world).updateHosts},
	{name: "reboot", commands: []string{"hosts reboot"}, targets: start.hostNames, begin: func(w *world, e event) {
		w.askedForReboot = time.Now()
		w.typef("hosts reboot --yes %s", e.target)
	}},
	{name: "stop", commands: []string{"guests stop", "guests start"}, targets: anyGuest, lasts: true, begin: (*world).stopGuest},
	{name: "drain", commands: []string{"hosts drain", "hosts undrain"}, targets: start.hostNames, lasts: true, begin: (*world).drainHost},
	{name: "leave", commands: []string{"k3s remove", "k3s join"}, targets: spareNode, lasts: true, begin: (*world).leaveCluster},
	{name: "pause", commands: []string{"pause", "resume"}, targets: noTarget, lasts: true, begin: (*world).pause},
	{name: "restore-file", commands: []string{"volumes restore"}, targets: guestWithData, begin: (*world).restoreFile},
	{name: "restore-folder", targets: guestWithData, begin: (*world).restoreFolder},
	{name: "accept-loss", targets: guestWithData, begin: (*world).acceptLoss},
	{name: "doctor", targets: noTarget, begin: func(w *world, _ event) { go w.runDoctor() }},
	{name: "ctrl-c", targets: noTarget, begin: (*world).pressCtrlC},
}

var faultKinds = []kind{
	{name: "crash", targets: anyGuest, begin: (*world).crashGuest},
	{name: "kill-controller", targets: noTarget, lasts: true, begin: (*world).killController},
	{name: "stop-agent", targets: start.hostNames, lasts: true, begin: (*world).interruptAgent},
	{name: "agent-stalls", targets: start.hostNames, begin: (*world).stallAgent},
	{name: "guest-stalls", targets: anyGuest, begin: onCurrentVM((*world).stallGuest)},
	{name: "reply-lost", targets: noTarget, begin: (*world).loseReplies},
	{name: "client-lost", targets: noTarget, begin: (*world).loseClients},
	{name: "step-fails", targets: noTarget, lasts: true, begin: (*world).failNextStep},
	{name: "power-cut", targets: start.hostNames, lasts: true, begin: (*world).cutPower},
	{name: "host-dies", commands: []string{"hosts remove"}, targets: func(s start) []string { return s.hostNames()[1:] }, lasts: true, begin: (*world).loseHost},
	{name: "nas-off", targets: noTarget, lasts: true, begin: func(w *world, e event) { w.breakNAS(e, memorytest.NASOff) }},
	{name: "nas-stalls", targets: noTarget, lasts: true, begin: func(w *world, e event) { w.breakNAS(e, memorytest.NASStalls) }},
	{name: "pool-suspended", targets: start.hostNames, lasts: true, begin: (*world).suspendPool},
	{name: "recover", commands: []string{"recover"}, targets: oneOf("new-records", "old-records", "no-records"), lasts: true, begin: (*world).recoverController},
	{name: "new-kernel", targets: anyGuest, begin: func(w *world, e event) { w.offerKernel(e.target) }},
	{name: "delete-file", targets: guestWithData, begin: (*world).deleteFile},
	{name: "wipe", targets: guestWithData, begin: (*world).wipe},
}

// recentArchives count back from the newest archive of photos.
var recentArchives = oneOf("1", "1", "2", "3")

var ownerKinds = []kind{
	{name: "owner-destroys", targets: anyGuest, begin: onCurrentVM(func(w *world, v placedVM) {
		if w.clusterSurvivesLossOf(v.VM) {
			v.host.destroyByHand(v.VM)
		}
	})},
	{name: "owner-backs-up", targets: anyGuest, begin: onCurrentVM(func(_ *world, v placedVM) { _ = v.host.BackUpVM(v.VM) })},
	{name: "owner-starts", targets: anyGuest, begin: onCurrentVM((*world).startByHand)},
	{name: "owner-stops", targets: anyGuest, begin: onCurrentVM((*world).stopByHand)},
	{name: "owner-runs", targets: guestWithData, lasts: true, begin: (*world).runByHand},
	{name: "owner-migrates", targets: guestsWhere(func(s start, _ *entry) bool { return s.hosts == proxmoxCluster }), begin: onCurrentVM((*world).migrateByHand)},
	{name: "owner-protects", targets: recentArchives, begin: onArchive(func(w *world, a *memorytest.Archive) {
		if a.Protected { // see oracle.ProtectedByHomelab
			a.Notes += " keep"
		}
		w.archives[a].Protect()
		w.site.ProtectArchive(a)
	})},
	{name: "owner-deletes-archive", targets: recentArchives, begin: onArchive(func(w *world, a *memorytest.Archive) {
		if !a.Protected {
			w.site.DeleteArchive(a)
		}
	})},
}

func onCurrentVM(do func(*world, placedVM)) func(*world, event) {
	return func(w *world, e event) {
		if v, found := w.findCurrentVM(e.target); found && v.host.On {
			do(w, v)
		}
	}
}

func onArchive(do func(*world, *memorytest.Archive)) func(*world, event) {
	return func(w *world, e event) {
		own := slices.DeleteFunc(slices.Clone(w.site.NAS.Archives), func(a *memorytest.Archive) bool { return w.entryOf(a.VM) != w.findEntry("photos") })
		if i := len(own) - must(strconv.Atoi(e.target)); i >= 0 && w.site.NAS.State == memorytest.NASOnline {
			do(w, own[i])
		}
	}
}

func retentionTexts(start) (texts []string) {
	for _, r := range retentions {
		texts = append(texts, r.String())
	}
	return texts
}

func (w *world) setRetention(e event) {
	w.retention = retentions[slices.Index(retentionTexts(w.start), e.target)]
	for _, guest := range w.entries {
		if guest.spec == mainSpec {
			w.oracle.RequestRetention(guest.name, w.retention)
		}
	}
}

// findNextHost returns the host of the fleet that follows another one.
func (w *world) findNextHost(name string) *host {
	i := slices.Index(w.hosts, w.findHost(name))
	for {
		i = (i + 1) % len(w.hosts)
		if !w.hosts[i].isRemoved {
			return w.hosts[i]
		}
	}
}

func (w *world) placeOnNextHost(e event) {
	guest := w.findEntry(e.target)
	guest.host = w.findNextHost(guest.host).Name
}

// recreate names the guest only if that cannot give up an archive, because a lost VM would then come back empty.
func (w *world) recreate(e event) {
	if _, hasVM := w.findCurrentVM(e.target); !hasVM {
		return
	}

	guest := w.findEntry(e.target)
	guest.recreations++
	go func() {
		w.hlctl(fmt.Sprintf("guests recreate %s --yes --destroy %[1]s", e.target))
		w.withLock(func() { guest.recreations-- })
	}()
}

// deleteServer leaves the entry in the Spec, so that the next apply creates the guest again.
func (w *world) deleteServer(e event) {
	if v, found := w.findCurrentVM(e.target); found && w.clusterSurvivesLossOf(v.VM) {
		w.oracle.Excuse(e.target, oracle.NoRollback)
		w.typef("guests delete %s --yes --destroy %[1]s", e.target)
	}
}

func (w *world) restoreSnapshot(event) {
	w.askedForRestore = true
	go w.hlctl(w.restoreLine())
}

func (w *world) restoreLine() string {
	return fmt.Sprintf("k3s restore %s --yes --confirm %s %s", w.cluster.newestSnapshot, mainSpec, inMainSpec)
}

func (w *world) offerKernel(name string) {
	if v, found := w.findCurrentVM(name); found {
		w.changeSystem(v.VM, func(s *system) { s.kernels.offered++ })
	}
}

func (w *world) updateGuest(e event) {
	w.offerKernel(e.target)
	w.typef("update %s --yes", e.target)
}

func (w *world) updateHosts(event) {
	for _, h := range w.hosts {
		h.kernels.offered++
	}
	w.offerKernel("photos")
	w.askedForReboot = time.Now()
	w.typef("update --hosts --yes")
}

// stopFor types a command that stops guests on purpose, and after the event's time the command that starts them again.
func (w *world) stopFor(e event, stop, start string, guests ...*entry) {
	var releases []func()
	for _, guest := range guests {
		releases = append(releases, w.oracle.HoldExcuse(guest.name, oracle.StoppedOnPurpose))
	}

	stopped := make(chan outcome, 1)
	go func() { stopped <- w.hlctl(stop + " --yes " + e.target) }()
	w.beginFault(e, func() {
		go func() {
			<-stopped
			w.hlctl(start + " --yes " + e.target)
			defer w.lock()()
			for _, release := range releases {
				release()
			}
		}()
	})
}

func (w *world) stopGuest(e event) {
	w.stopFor(e, "guests stop", "guests start", w.findEntry(e.target))
}

// drainHost excuses all guests, because any of them may be on its way to that host.
func (w *world) drainHost(e event) { w.stopFor(e, "hosts drain", "hosts undrain", w.entries...) }

func (w *world) leaveCluster(e event) {
	w.findEntry(e.target).wasAskedToLeave = true
	w.stopFor(e, "k3s remove", "k3s join")
}

func (w *world) pause(e event) {
	w.isPaused = true
	w.typef("pause")
	w.beginFault(e, func() {
		w.isPaused = true // an overlapping pause may have ended
		go w.resume()
	})
}

func (w *world) pressCtrlC(event) {
	w.interrupted = time.Now()
	for _, running := range w.commands {
		running.pressCtrlC()
	}
}

func (w *world) deleteFile(e event) {
	if v, found := w.findCurrentVM(e.target); found && isUp(v.VM) {
		files := w.filesOf(v.VM)
		w.writeFiles(v.VM, files[min(1, len(files)):])
	}
}

func (w *world) restoreFile(e event) {
	guest := w.findEntry(e.target)
	go func() {
		if file := w.chooseDeletedFile(guest); file.command != "" {
			w.hlctl(file.command)
		}
	}()
}

func (w *world) crashGuest(e event) {
	if v, found := w.findCurrentVM(e.target); found && v.State == memorytest.Running {
		v.host.CrashVM(v.VM)
		w.expectRepair(v)
	}
}

func (w *world) killController(e event) {
	w.holdController()
	w.beginFault(e, w.releaseController)
}

// interruptAgent stops a host agent as systemd does.
func (w *world) interruptAgent(e event) {
	h := w.findHost(e.target)
	if !h.agent.runs() {
		return
	}

	w.stopAgent(h)
	w.beginFault(e, func() {
		if h.On && !h.isRemoved && !h.agent.runs() {
			w.startAgent(h)
		}
	})
}

func (w *world) cutPower(e event) {
	if h := w.findHost(e.target); h.On {
		w.powerOff(h, h.PowerOff)
		w.beginFault(e, func() { w.powerOn(h) })
	}
}

// loseHost lets the user take a host for dead, remove it, and place its guests elsewhere. The host returns all the same.
func (w *world) loseHost(e event) {
	const decisionTime = 10 * time.Minute
	h := w.findHost(e.target)
	if !h.On || w.hasLostHost || !w.clusterSurvivesLossOf(h.SortedVMs()...) {
		return
	}

	w.hasLostHost = true
	e.lasts += 3 * decisionTime
	w.cutPower(e)
	time.AfterFunc(decisionTime, func() {
		if w.hlctl("hosts remove --yes --no-ssh "+h.Name).code == 0 {
			w.withLock(func() { w.giveUpHost(h) })
			w.applyAll()
		}
	})
}

func (w *world) giveUpHost(h *host) {
	h.isRemoved = true
	w.lan.silence(h.address(agentPort))
	for _, v := range h.SortedVMs() {
		w.loseVM(v)
	}

	for _, guest := range w.entries {
		if guest.host == h.Name {
			guest.host = w.findNextHost(h.Name).Name
		}
	}
}

func (w *world) breakNAS(e event, state memorytest.NASState) {
	w.nasFaults++
	w.site.SetNAS(state)
	w.beginFault(e, func() {
		w.nasFaults--
		if w.nasFaults == 0 {
			w.site.SetNAS(memorytest.NASOnline)
		}
	})
}

// recoverController loses the controller's disk. After the event's time, it leaves the state folder that `hlctl recover` writes,
// and the user applies each Spec.
func (w *world) recoverController(e event) {
	w.holdController()
	w.beginFault(e, func() {
		c := &w.controller
		old := c.state
		c.etcd = &storetest.Etcd{}
		c.state = must(os.MkdirTemp(w.Dir, "state"))
		check(os.WriteFile(filepath.Join(c.state, backup.RecoveredFile), nil, 0o600))
		copyIfPresent(filepath.Join(old, "revocations.pem"), filepath.Join(c.state, "revocations.pem"))

		files := must(filepath.Glob(filepath.Join(old, "backups", "*")))
		switch {
		case len(files) == 0 || e.target == "no-records":
		case e.target == "old-records":
			copyIfPresent(files[0], filepath.Join(c.state, backup.RestoreFile))
		default:
			copyIfPresent(files[len(files)-1], filepath.Join(c.state, backup.RestoreFile))
		}

		w.forgetRequests()
		w.releaseController()
		time.AfterFunc(5*time.Minute, func() {
			w.removeHostAgain()
			w.applyAll()
		})
	})
}

// removeHostAgain repeats a removal that the records may lack. It waits.
func (w *world) removeHostAgain() {
	for _, h := range w.hosts {
		if w.holds(func() bool { return h.isRemoved }) {
			w.hlctl("hosts remove --yes --no-ssh " + h.Name)
		}
	}
}

// forgetRequests says that whatever is off after a recovery stays off until an apply.
func (w *world) forgetRequests() {
	for _, guest := range w.entries {
		w.awaitsApply[guest.spec] = true
		w.oracle.Excuse(guest.name, oracle.Recovered)
	}
}

func copyIfPresent(from, to string) {
	data, err := os.ReadFile(from)
	if !os.IsNotExist(err) {
		check(err)
		check(os.WriteFile(to, data, 0o600))
	}
}

// destroyByHand stops and destroys a VM. Proxmox may refuse, as in each act of the owner.
func (h *host) destroyByHand(v *memorytest.VM) {
	if v.Lock == "" && h.HasQuorum() && h.StopVM(v) == nil {
		_ = h.DestroyVM(v)
	}
}

// startByHand starts a guest that is off, but no retired VM.
func (w *world) startByHand(v placedVM) {
	if v.State != memorytest.Running && v.Name == w.entryOf(v.VM).name {
		_ = v.host.StartVM(v.VM)
	}
}

func (w *world) stopByHand(v placedVM) {
	if v.State == memorytest.Running && v.host.StopVM(v.VM) == nil {
		w.oracle.Excuse(w.entryOf(v.VM).name, oracle.StoppedOnPurpose)
	}
}

// runByHand starts a guest that is off, and shuts it down again after the event's time.
func (w *world) runByHand(e event) {
	if !w.guestRuns(e.target) {
		onCurrentVM((*world).startByHand)(w, e)
		w.beginFault(e, func() { onCurrentVM((*world).stopByHand)(w, e) })
	}
}

// migrateByHand migrates a VM in Proxmox, and changes its host in the Spec, as the manual advises.
func (w *world) migrateByHand(v placedVM) {
	to := w.findNextHost(v.host.Name)
	if to != v.host && v.host.MigrateVM(v.VM, to.Host) == nil {
		w.entryOf(v.VM).host = to.Name
	}
}
