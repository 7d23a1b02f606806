package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// recreateGuests recreates the guests that need it, as far as that is safe.
func recreateGuests(p *planner, needs needs) {
	soaking := soakingGuest(p, needs)
	var guests []*assess.Guest
	for _, g := range p.guests {
		if needs[g.Name].recreate {
			guests = append(guests, g)
		}
	}

	for _, g := range inFailureRiskOrder(p, guests) {
		named := p.Desired.Destroy[g.Name]
		l, obstacle := checkDestruction(p, g, forRecreation, named)
		if obstacle.Blocks() && startInstead(p, g, obstacle) {
			continue
		}
		obstacle = cmp.Or(obstacle, checkSoakObservable(soaking))
		if !named {
			obstacle = cmp.Or(obstacle, checkBackoff(p, g))
		}

		switch {
		case !obstacle.Blocks():
			cause, reason := recreateReason(p, g)
			if d := addRecreation(p, g, l, soaking, cause, reason); cause == Unhealthy && g.Off() && d.Alternative.Exists() {
				d.Reason += "; " + d.Alternative.String()
			}
		case g.Condition.Reason == "" && g.Target != nil:
			needs[g.Name] = refuseMove(p, g, obstacle)
		default:
			refuseRecreation(p, g, obstacle)
		}
	}
}

// recreateReason returns the cause and reason of a recreation.
func recreateReason(p *planner, g *assess.Guest) (Cause, string) {
	switch {
	case p.MissingSystemDisk(g) != nil:
		return Interrupted, "resumes the interrupted recreation"
	case g.AwaitsSystemDisk():
		return Missing, "the VM was restored without its system disk, which is excluded from backups"
	case g.Target != nil && g.Condition.Health != assess.Unhealthy:
		why := cmp.Or(checkMigratable(p, g).Headline(), requested)
		return SpecChanged, fmt.Sprintf("the Spec places the guest on %s; it is recreated there, because %s", g.Target.Name, why)
	}
	if failedFirstBoot(p, g) {
		return Unhealthy, "cloud-init failed at first boot"
	}
	return Unhealthy, g.Condition.Text(p.Now)
}

// addRecreation adds the recreation of a guest that checkDestruction has allowed. soaking is the result of soakingGuest.
func addRecreation(p *planner, g *assess.Guest, l cluster.Removal, soaking *assess.Guest, cause Cause, reason string) *Decision {
	awaitSoak(p, soaking, Recreate)
	next := p.Recreated(g)
	same := "VMID, MACs and uuid"
	if g.Target != nil {
		same = "VMID and MACs"
	}

	memory := p.capacity.CheckRecreation(p.AtTarget(g), new(blocker.Reasons))
	c, needs := provideImages(p, p.AtTarget(g), "again, with the same "+same+": "+describeVM(next, memory))
	p.capacity.ReserveRecreation(g, memory)
	c.Slots = next.Disks().Returning()
	noteNewDisks(p, next)
	warnOfNewSystem(p, g, next)
	warnOfEmptyDisks(p, g, missingSlots(g))

	d := Decision{Guest: g, Kind: Recreate, Cause: cause, Disrupts: StopsVM, Reason: reason, Becomes: next}
	d.Needs = needs
	d.Creation = c
	d.Alternative = alternativeToRecreation(p, g)
	d.Destruction = decideDestruction(p, g, forRecreation)
	d.Departure = decideDeparture(p, g, l, "the old "+l.ObjectsText()+" must be removed before the new VM joins")
	if len(c.Slots) > 0 || len(next.Disks().Outgoing()) == 0 { // otherwise the placeholder VM gets disks, and stays
		d.Return = growReturningDisks(p, g, diskReturn(p, next, c.Slots))
	}

	if !next.Want.IsStandby() {
		d.Starts = true
		d.Boots = decideBoot(p, next)
	}
	if next.Want.IsK3sNode() && p.ClusterExists {
		d.Rejoin = "as worker"
		if next.Want.IsServer() {
			d.Rejoin = "as server, with a new etcd member"
		}
	}

	if l.LeavesBeforeStop && next.Want.IsServer() {
		p.note(g, blocker.Warning("until this server rejoins, the other server has the only copy of the cluster's data"))
	}
	if l.Votes() && !next.Want.IsServer() {
		p.demoted = g.Name
	}
	return p.add(d)
}

// alternativeToRecreation returns the command that may make a recreation needless, or the zero Fix.
func alternativeToRecreation(p *planner, g *assess.Guest) remediation.Fix {
	broken := g.Off() || g.Condition.Health == assess.Unhealthy
	if !broken || p.IsRemovedServerWithData(g) || p.MissingSystemDisk(g) != nil || g.LacksRestoredSystemDisk() {
		return remediation.Fix{}
	}
	if fix := WakeFix("to start the existing VM instead", g); fix.Command == remediation.Start {
		return fix
	}
	if checkInterruption(p, g, Restart, RestartsK3s).Blocks() {
		return remediation.Fix{}
	}
	return WakeFix("to keep its disk and only restart it", g)
}

// refuseRecreation says why an unhealthy guest is not recreated, and what a person can do instead.
func refuseRecreation(p *planner, g *assess.Guest, reason blocker.Reason) {
	reason = reason.Below(g.Condition.Text(p.Now))
	switch until := electionDeadline(p, g, reason); {
	case !until.IsZero():
		reason = waitUntil(p, reason.As(blocker.Waiting).And(blocker.Info(fmt.Sprintf("this server may have been the etcd leader; waiting up to %s for a leader election", electionTime))), until)
	case checkChangeable(p, g).Blocks(), checkDisksUsable(g).Blocks(), p.IsRemovedServerWithData(g), g.AwaitsSystemDisk():
	case g.Off(), g.Hangs():
		reason = reason.With(WakeFix("to start the existing VM", g))
	}
	p.block(g, Recreate, reason)
}

// startInstead starts or resumes a guest whose recreation is refused, because that loses nothing. It does not do so while a host is
// unreachable, or while the cluster does not answer for an unknown reason. It reports whether it handled the guest.
func startInstead(p *planner, g *assess.Guest, reason blocker.Reason) bool {
	c := p.Cluster
	answers := fact.IsYes(c.API) && fact.IsYes(c.Etcd) && c.Split == ""
	unreachable := g.Want.IsK3sNode() && p.Spec.K3s != nil && !answers
	switch {
	case !g.Off(), g.AwaitsSystemDisk(), reason.Kind != homelabv1.NoteKind_NOTE_KIND_REFUSED, len(p.Fleet.Unseen) > 0, unreachable, p.Desired.Destroy[g.Name]:
		return false
	case checkChangeable(p, g).Blocks(), checkDisksUsable(g).Blocks(), g.Want.IsServer() && g.Host.CheckClock().Blocks():
		return false
	case assess.CheckRepairSuspended(g).Blocks(), p.IsRemovedServerWithData(g):
		return false
	}

	why := reason.Headline()
	fix := ""
	if fixes := reason.Fixes(); len(fixes) > 0 {
		fix = "; " + strings.ReplaceAll(fixes[0].String(), "\n", "; ")
	}
	if r := nextRepair(p, g, why, "the VM cannot be recreated now: "+why+fix); r.blocked.Blocks() {
		p.block(g, Nothing, r.blocked)
	} else if attachRetainedDisks(p, g) {
		repairInPlace(p, g, r)
	}
	return true
}

// electionTime is how long a cluster may be unreachable after it lost its leader. k3s makes etcd wait 5 s before an
// election, and an election may need a second round.
const electionTime = 20 * time.Second

// electionDeadline returns until when the cluster may be electing a new leader after the loss of this server. It returns
// zero if that cannot be the cause of reason.
func electionDeadline(p *planner, g *assess.Guest, reason blocker.Reason) time.Time {
	c := g.Condition
	answers := fact.IsYes(p.Cluster.API) && fact.IsYes(p.Cluster.Etcd)
	mayElect := g.Want.IsServer() && p.Cluster.Split == "" && !answers
	if reason.Kind != homelabv1.NoteKind_NOTE_KIND_SKIPPED || !mayElect || c.Since.IsZero() {
		return time.Time{}
	}
	if until := c.Since.Add(electionTime); until.After(p.Now) {
		return until
	}
	return time.Time{}
}

// firstBackOff is the wait after the first recreation that did not help. It doubles with each further one.
const firstBackOff = 5 * time.Minute

// checkBackoff returns why a guest is not recreated yet, or no longer.
func checkBackoff(p *planner, g *assess.Guest) blocker.Reason {
	if reason := assess.CheckRepairSuspended(g); reason.Blocks() {
		return reason
	}
	n := assess.FailedRecreations(g)
	if n == 0 {
		return blocker.Reason{}
	}
	until := g.Record.Began.Add(firstBackOff << (n - 1))
	if !until.After(p.Now) {
		return blocker.Reason{}
	}
	return blocker.Skipped(fmt.Sprintf("the guest was recreated at %s and did not become healthy", g.Record.Began.Format(time.TimeOnly))).With(
		remediation.Wait(until, "the next attempt is at "+until.Format(time.TimeOnly)))
}

// recreateNamed recreates the guest that an operation names, or finishes its recreation.
func recreateNamed(p *planner, op assess.Operation) {
	g := p.Guest(op.Guest)
	halfCreated := g != nil && p.AwaitsRestore(g) && (g.VM == nil || g.Situation == assess.Unfinished)
	if halfCreated {
		finishRecreation(p, op.Guest)
		return
	}
	if g != nil && g.SpecEntry != nil && p.StoppedForRecreation(g) {
		startForSnapshot(p, g)
		return
	}
	operateOnGuests(p, op)
}

// finishRecreation brings up a guest whose old VM is gone already.
func finishRecreation(p *planner, guest string) {
	p.policy.only = guest
	decideApply(p)
}

// recreateGuest recreates a guest, whatever its health. With the policy report or an adopted system, its name must be confirmed.
func recreateGuest(p *planner, g *assess.Guest) blocker.Reason {
	if g.SpecEntry == nil {
		return blocker.Refused("the guest is not in the Spec, so it cannot be recreated").With(remediation.Delete.To("to delete it", g.Name))
	}
	soaking := soakingGuest(p, nil)
	l, reason := checkRecreation(p, g, true)
	reason = cmp.Or(reason, checkNotOnlyCopy(p, g), checkSoakObservable(soaking), checkMayInterrupt(p, g))
	if reason.Blocks() {
		return reason
	}
	if g.Policy() == spec.PolicyReport || g.KeepsAdoptedSystem() {
		p.requireConfirmation(g.Name)
	}
	completeRecreation(p, addRecreation(p, g, l, soaking, Requested, requested))
	return blocker.Reason{}
}

// completeRecreation adds what follows a recreation that a person asks for.
func completeRecreation(p *planner, d *Decision) {
	restoreIfOnlyServer(p, d)
	if needsVerify(p, d.Outcome()) {
		verifyGuest(p, d.Outcome(), Requested)
	}
}

// recreateOutdated recreates the guests that wait for a new system disk. Each must pass its verify commands before the next one
// stops. An interrupted recreation is finished first and alone, because its guest is missing from the cluster.
func recreateOutdated(p *planner, op assess.Operation) {
	guests := slices.DeleteFunc(inFailureRiskOrder(p, p.guests), func(g *assess.Guest) bool { return op.Guest != "" && op.Guest != g.Name })
	if i := slices.IndexFunc(p.guests, isHalfRecreated); i >= 0 {
		first := p.guests[i]
		noteNextInLine(p, guests, first)
		guests = []*assess.Guest{first}
		if !p.Outdated(first).Any() {
			finishRecreation(p, first.Name)
			return
		}
		if p.StoppedForRecreation(first) && p.Desired.Destroy[first.Name] {
			startForSnapshot(p, first)
			return
		}
	}

	if i := slices.IndexFunc(guests, func(g *assess.Guest) bool { return isOnlyServer(p, g) }); i >= 0 {
		guests = slices.Concat(guests[:i], guests[i+1:], guests[i:i+1]) // the others leave and join through it
	}

	soaking := soakingGuest(p, nil)
	for _, g := range guests {
		o := p.Outdated(g)
		if g.Blocked.Blocks() || !o.Any() {
			continue
		}

		l, reason := checkOutdatedRecreation(p, g, o)
		reason = cmp.Or(reason, checkSoakObservable(soaking), checkMayInterrupt(p, g))
		if reason.Blocks() {
			p.block(g, Recreate, reason.WithPrefix(outdatedPrefix(o)+", but the guest is not recreated: "))
			continue
		}
		completeRecreation(p, addRecreation(p, g, l, soaking, Requested, outdatedText(p, g, o)))
	}

	for _, g := range guests {
		if !p.actsOn(g) && !p.isBlocked(g) {
			p.block(g, Recreate, explainNotOutdated(p, g))
		}
	}
}

// isHalfRecreated reports whether a recreation of the guest has begun, and the guest is not back yet.
func isHalfRecreated(g *assess.Guest) bool {
	health := g.Condition.Health
	return g.Record.Recreating && health != assess.Healthy && health != assess.Standby
}

// noteNextInLine notes the outdated guests that are left to the next plan, and refuses those that the next plan would refuse.
func noteNextInLine(p *planner, guests []*assess.Guest, first *assess.Guest) {
	for _, g := range guests {
		o := p.Outdated(g)
		if g == first || !o.Any() {
			continue
		}

		keeps := ""
		if p.Cluster.Answers() { // otherwise the volumes are known only after this plan
			keeps = whyKeepDisk(p, g)
		}
		if reason := cmp.Or(checkOutdatedConfirmed(p, g, o, keeps), checkLaterRecreation(p, g, p.Desired.Destroy[g.Name])); reason.Blocks() {
			p.block(g, Recreate, reason.WithPrefix(outdatedPrefix(o)+", but the guest is not recreated: "))
			continue
		}

		postponeRecreation(p, g, blocker.Info(outdatedPrefix(o)+"; the guest is recreated after "+first.Name+", whose recreation was interrupted"))
		if isOnlyServer(p, g) && p.Desired.Destroy[g.Name] {
			p.note(g, warnOfOutage(p, g))
		}
	}
}

// checkLaterRecreation returns the refusals of a recreation in the next phase that no recovery of the cluster would end.
func checkLaterRecreation(p *planner, g *assess.Guest, named bool) blocker.Reason {
	var f blocker.Reasons
	f.Add(checkChangeable(p, g))
	checkContents(p, g, named, &f)
	checkNewVM(p, g, &f)
	if reason := f.Reason(); reason.Kind == homelabv1.NoteKind_NOTE_KIND_REFUSED {
		return reason
	}
	return blocker.Reason{}
}

// outdatedPrefix begins a sentence about an outdated guest.
func outdatedPrefix(o assess.Outdated) string {
	if len(o.Changes) == 0 {
		return "the image is outdated"
	}
	return "pending changes require a new system disk (" + changesText(o) + ")"
}

func changesText(o assess.Outdated) string {
	return strings.Join(change.RecreateTexts(o.Changes), ", ")
}

// outdatedText returns the reason for the recreation of an outdated guest.
func outdatedText(p *planner, g *assess.Guest, o assess.Outdated) string {
	otherName := setting.Contains(o.Changes, setting.Image)
	if !o.Image || otherName {
		return changesText(o)
	}
	image := p.Spec.Images[g.Want.Image]
	if p.Images.Rebuilt(image) {
		return human.Join(", ", fmt.Sprintf("created before template %d was rebuilt", image.Template), changesText(o))
	}
	now := p.Images.Current(image).SHA256
	return human.Join(", ", fmt.Sprintf("created from an older image (sha256 %s…); %s is now %s…", assess.ShortDigest(g.Record.ImageSHA256), g.Want.Image, assess.ShortDigest(now)), changesText(o))
}

// explainNotOutdated explains why a guest is not recreated: it is not known to be outdated, or cannot be changed now.
func explainNotOutdated(p *planner, g *assess.Guest) blocker.Reason {
	text := "the image and settings are up to date"
	switch image := p.Spec.Images[g.Want.Image]; {
	case g.Blocked.Blocks():
		return g.Blocked
	case g.VM == nil:
		return explainNoVM().As(blocker.Skipped)
	case image == nil:
		text = "the guest was created without an image"
	case g.Record.ImageSHA256 == "" && !g.Adopted():
		return blocker.Skipped("the guest was created from an unknown image, so it may be outdated").With(remediation.Recreate.To("to recreate it from the current image", g.Name))
	case g.Record.ImageSHA256 == "":
		text = "the guest was created from an unknown image"
	case p.Images.Current(image).SHA256 == "":
		return explainNotFetched(p, g)
	case !g.SettingsKnown():
		text = "the image is up to date, but the guest's original settings are not recorded"
	}
	return blocker.Unchanged(text)
}

// explainNotFetched explains that the guest's image was not fetched from the source in the Spec. If the name stands for a file
// that the guest was not created from, hlctl images fetch -f may have brought it. A fetch would undo that.
func explainNotFetched(p *planner, g *assess.Guest) blocker.Reason {
	name := g.Want.Image
	thenAgain := func(w remediation.Fix) remediation.Fix {
		return w.Then(remediation.RecreateOutdated, p.Desired.Operation.NamedGuests()...)
	}
	if known, ok := p.Desired.Images[name]; ok && known.SHA256 != g.Record.ImageSHA256 {
		return blocker.Skipped("image "+name+" was last fetched from a source that differs from the applied Spec").With(
			thenAgain(remediation.Apply.To("if your file has that source, apply it", "-f", "FILE")),
			thenAgain(remediation.FetchImages.To("otherwise fetch the image again", name)))
	}
	return blocker.Skipped("image " + name + " has a new source in the Spec, and was not fetched from it yet").With(thenAgain(remediation.FetchImages.To("fetch it first", name)))
}

// hasNewSource reports whether the image that a guest was created from is still to be fetched from the source in the Spec.
func hasNewSource(p *planner, g *assess.Guest) bool {
	image := p.Spec.Images[g.Want.Image]
	sameName := g.Record.ImageSHA256 != "" && cmp.Or(g.Record.Image, g.Want.Image) == g.Want.Image
	return image != nil && sameName && p.Images.Current(image).SHA256 == "" && !p.Images.Rebuilt(image)
}

// checkOutdatedRecreation returns why an outdated guest must not be recreated.
func checkOutdatedRecreation(p *planner, g *assess.Guest, o assess.Outdated) (cluster.Removal, blocker.Reason) {
	named := p.Desired.Destroy[g.Name]
	reason := checkOutdatedConfirmed(p, g, o, whyKeepDisk(p, g))
	if named {
		reason = cmp.Or(reason, checkNotOnlyCopy(p, g))
	}
	if reason.Blocks() {
		return cluster.Removal{}, reason
	}

	l, reason := checkRecreation(p, g, named)
	if !reason.Blocks() && !named {
		reason = checkBackoff(p, g)
	}
	return l, reason
}

// checkOutdatedConfirmed returns what a person must do before an outdated guest is recreated. A system disk that may hold the only copy
// of something stays until a person confirms the guest by name. So does that of a guest whose role changes, and with it the quorum.
// keeps is the result of whyKeepDisk.
func checkOutdatedConfirmed(p *planner, g *assess.Guest, o assess.Outdated, keeps string) blocker.Reason {
	isComingBack := func(s *assess.Guest) bool { return s != g && isHalfRecreated(s) && len(p.servers) > 2 }
	kind := blocker.Refused
	switch {
	case hasNewSource(p, g):
		return explainNotFetched(p, g)
	case p.Desired.Destroy[g.Name]:
		return blocker.Reason{}
	case g.Want.IsStandby():
		keeps = "the Spec says state: stopped"
		kind = blocker.Info
	case g.Policy() == spec.PolicyReport:
		keeps = "onUnhealthy is report"
	case isOnlyServer(p, g):
		return blocker.Refused("the only server must be confirmed by name\n" +
			"Kubernetes pauses while the VM is recreated. The cluster's data is saved in an etcd snapshot, and restored on the new VM.").With(
			withDestroyFlags(remediation.RecreateOutdated.To("", g.Name), "to replace the VM and keep the cluster", g.Name))
	case isOneOfTwoServers(p, g) && !slices.ContainsFunc(p.servers, isComingBack):
		keeps = "this is one of only two servers"
	case o.Role() != nil:
		keeps = "the k3s role would change"
	case g.Policy() == spec.PolicyRecreate && !g.Want.IsK3sNode():
		keeps = "" // its own entry in the Spec allows the recreation
	}

	if keeps != "" {
		return kind(keeps + ", so the system disk is not replaced").With(withDestroyFlags(remediation.RecreateOutdated.To("", g.Name), "to recreate the guest with a new disk", g.Name))
	}
	return blocker.Reason{}
}
