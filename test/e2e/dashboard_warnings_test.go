//go:build e2e

package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

// One host with a NAS and a router. The dashboard hides no warning, and no button ends one without a question.
func TestDashboardSaysWhatHlctlSays(t *testing.T) {
	program := chromium(t)
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1, standalone: true, more: []string{"--lived-in"}})
	l.changeSpec(withoutScheduledSnapshots)
	l.mustApply(l.spec, 0)
	b := l.browse(program)
	b.awaitText("Everything is healthy")

	b.stage("what is not checked yet is no failure", (*browser).waitsForTheFirstCheck)
	b.stage("a plan has the terminal's warnings", (*browser).showsTheWholePlan)
	b.stage("a crashing application is not healthy", (*browser).namesCrashingApplication)
	b.stage("a failed update is finished", (*browser).finishesFailedUpdate)
	b.stage("stopped backups are dismissed only on request", (*browser).dismissesStoppedBackups)
}

func (b *browser) waitsForTheFirstCheck() {
	b.awaitText("live")
	evaluate[bool](b, `(() => {
		window.seen = new Set();
		new MutationObserver(() => seen.add(document.title)).observe(document.head, {subtree: true, childList: true, characterData: true});
		return true;
	})()`)

	b.l.fault("controller-kill", "controller-1")
	b.tabShows("The controller does not respond", "icon-old.svg")
	b.l.fault("controller-start", "controller-1")
	b.tabShows("Everything is healthy", "icon.svg")
	expect.Absent(b.t, evaluate[string](b, "[...seen].join()"), "Kubernetes does not respond")
}

func (b *browser) showsTheWholePlan() {
	b.l.fault("updates", "pve1", "kernel")
	printed := inOneLine(b.l.hlctl("update", "--hosts", "--dry-run").stdout)
	b.open("/")
	b.click("Plan the update")
	b.awaitText("Update the guests and hosts")

	warnings := evaluate[[]string](b, `[...document.querySelectorAll(".planned .alert .lines")].filter(e => e.checkVisibility()).map(e => e.innerText)`)
	expect.Equal(b.t, "number of warnings", len(warnings), strings.Count(printed, "! warning"))
	for _, text := range warnings {
		expect.Contains(b.t, printed, inOneLine(text))
	}
	expect.Contains(b.t, strings.Join(warnings, "\n"), "storage nas is served by", "(router1)", "all applications are affected")

	b.mustBeAccessible("plan-update", "/plan?do=update-hosts")
	b.l.fault("updates", "pve1", "off")
}

func (b *browser) namesCrashingApplication() {
	const crashing = `{kind: Deployment, metadata: {name: shop, annotations: {lab.homelab/crash: "true"}},
  spec: {replicas: 1, template: {metadata: {labels: {app: shop}}, spec: {containers: [{name: web}]}}}}`
	const headline = "No pod is Ready for default/shop"

	// The status right after a run has a new reading of the applications.
	b.l.inGuest("k3s-1", "echo '"+crashing+"' | k3s kubectl create -f -")
	b.l.mustDo(0, "k3s", "snapshot")
	b.l.mustSay(b.l.hlctl("status"), 0, headline)
	b.open("/")
	b.tabShows(headline, "icon.svg")
	b.l.mustSay(b.l.hlctl("doctor"), 0)

	b.l.inGuest("k3s-1", "k3s kubectl delete deployment shop")
	b.l.hlctl("doctor")
	b.tabShows("Everything is healthy", "icon.svg")
}

func (b *browser) finishesFailedUpdate() {
	b.l.fault("updates", "k3s-1", "fails")
	b.l.mustSay(b.l.hlctl("update", "--yes"), 3)
	b.open("/")
	b.awaitButtons("goal-failed", "Finish the remaining work, Leave it unfinished")

	b.l.fault("updates", "k3s-1", "plain")
	b.click("Finish the remaining work")
	b.click("Update the guests")
	b.awaitScript("location.pathname", "^/runs")
	b.tabShows("Everything is healthy", "icon.svg")
}

func (b *browser) dismissesStoppedBackups() {
	l := b.l
	l.addVolume("k3s-1", "k3s-1", "photos", k3s.StorageDir+"/pvc-photos")
	l.hlctl("volumes")
	b.open("/")
	b.tabShows("No backup is known for apps/photos", "icon.svg")

	last := time.Now()
	l.eventually("two backups have the claim", func() (bool, string) {
		if time.Since(last) > time.Second { // the name of an archive has only seconds
			l.onHost("pve1", "vzdump 201 --storage nas")
			last = time.Now()
		}
		l.hlctl("volumes")
		listed := l.hlctl("volumes", "ls", "apps/photos").stdout
		return strings.Count(listed, "nas:backup/") >= 2, listed
	})

	for _, archive := range regexp.MustCompile(`nas:backup/vzdump-qemu-201-\S+`).FindAllString(l.onHost("pve1", "pvesm list nas"), -1) {
		l.onHost("pve1", "pvesm free "+archive)
	}
	l.hlctl("volumes")
	b.awaitButtons("vm-backups-stopped", "Check the job in Proxmox, Dismiss the warning")
	b.mustBeAccessible("backups-stopped", "/")

	evaluate[bool](b, `(document.querySelector(".ask summary").click(), true)`)
	b.awaitText("Have you ended these backups on purpose?")
	l.mustSay(l.hlctl("status"), 0, "The backups of k3s-1 have stopped")
	b.click("Yes, end the warning")
	b.awaitScript("location.pathname", "^/guests/k3s-1$")
	b.tabShows("No backup is known for apps/photos", "icon.svg")
	b.awaitText("apps/photos: selected by no backup job")
}

// awaitButtons waits until the problem of a kind shows these buttons, in this order.
func (b *browser) awaitButtons(kind, labels string) {
	b.t.Helper()
	script := fmt.Sprintf(`[...document.querySelectorAll("[data-kind=%s] :is(.button, button)")]
		.filter(e => e.checkVisibility()).map(e => e.innerText).join(", ")`, kind)
	b.awaitScript(script, "^"+regexp.QuoteMeta(labels)+"$")
}
