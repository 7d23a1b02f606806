//go:build e2e

package e2e

import (
	"fmt"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// One host with a NAS and two Specs, while work is in progress or has failed.
func TestDashboardFollowsRealWork(t *testing.T) {
	program := chromium(t)
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1, standalone: true})
	l.addExportedNAS()
	withData := doc{"host": "pve1", "dataDisks": []doc{{"slot": "scsi1", "size": "1GiB", "mount": "/srv"}}}
	l.applyChanges(func(d doc) {
		d["backups"] = doc{"storage": "nas", "test": "off"}
		d["guests"] = doc{"web": withData, "db": doc{"host": "pve1"}}
		delete(d, "k3s")
	})
	b := l.browse(program)

	b.stage("a volume without a backup names the command", func(b *browser) {
		b.l.hlctl("volumes")
		b.awaitText("hlctl backup create web")
	})
	b.stage("two requests are followed, and a pause asks first", (*browser).followsTwoRequests)
	b.stage("each next step ends its problem", (*browser).takesEachNextStep)
	b.stage("a failed update of two Specs is planned again", (*browser).updatesTwoSpecs)
}

const openRequests = `[...document.querySelectorAll(".running")].map(e => e.innerText).join(" | ").replaceAll("\n", " ")`

func (b *browser) followsTwoRequests() {
	l := b.l
	l.fault("qm-hang", "pve1", "writing")
	older := l.startInBackground("backup", "create", "web")
	b.awaitScript(openRequests, `web: copied .* of .* \(50%\)`)
	page := b.newTab(evaluate[string](b, `document.querySelector(".running a").href`))
	page.awaitScript(`String(document.querySelector("progress").value)`, "^50$")

	newer := l.startInBackground("backup", "create", "db")
	b.awaitScript(openRequests, `back up guests db.* \| .*back up guests web`)
	b.mustBeAccessible("two-requests", "/")

	b.click("Pause changes")
	b.awaitScript("document.body.innerText", `(?s)A pause cancels this work.*back up guests db.*back up guests web`)
	b.onEachScreen("pause", func(string, int64) {})
	b.click("Let it continue")

	shown := evaluate[string](page, `document.querySelector(".step .took").innerText`)
	page.awaitScript(fmt.Sprintf(`String(document.querySelector(".step .took").innerText != %q)`, shown), "true")

	l.fault("qm-hang", "pve1", "off")
	page.awaitScript(`document.querySelector("h1").innerText`, "done")
	expect.DeepEqual(b.t, "exit codes", []int{older().exit, newer().exit}, []int{0, 0})
}

func (b *browser) takesEachNextStep() {
	l := b.l
	for _, c := range []struct {
		kind  string
		cause func()
	}{
		{"guest-stopped", func() { l.fault("guest-stop", "db") }},
		{"paused", func() { b.click("Pause changes") }},
		{"host-drained", func() { l.mustDo(0, "hosts", "drain", "pve1") }},
		{"goal-failed", func() {
			l.fault("updates", "db", "fails")
			l.mustSay(l.hlctl("update", "--yes"), 3)
			l.fault("updates", "db", "plain")
		}},
	} {
		b.open("/")
		c.cause()
		b.pressNextStep(c.kind)
		b.open("/")
		b.awaitScript(`"problems: " + [...document.querySelectorAll(".problem")].map(e => e.dataset.kind)`, "^problems: $")
	}
}

// pressNextStep presses the first button of a problem, confirms its plan if it has one, and waits for the result.
func (b *browser) pressNextStep(kind string) {
	b.t.Helper()
	b.awaitScript(fmt.Sprintf(`(() => {
		window.isBefore = true;
		const button = document.querySelector("[data-kind=%s] :is(a.button, button)");
		button?.click();
		return button ? "pressed" : document.body.innerText;
	})()`, kind), "^pressed$")
	b.awaitScript(`window.isBefore ? "" : document.readyState`, "complete")

	if label := evaluate[string](b, `document.querySelector("form.confirm button")?.innerText ?? ""`); label != "" {
		b.click(label)
		b.awaitScript(`document.querySelector("h1").innerText`, `^Run \d+ done`)
	}
}

func (b *browser) updatesTwoSpecs() {
	l := b.l
	trial := l.writeEditedSpec(l.spec, func(d doc) {
		d["name"] = "trial"
		d["guests"] = doc{"test": doc{"host": "pve1", "vmid": 300}}
		delete(d, "backups")
	})
	l.mustDo(0, "apply", "-f", trial, "--new-spec", "trial")
	l.fault("updates", "web", "fails")
	l.fault("updates", "test", "plain")
	l.hlctl("update", "--dry-run") // the guests read their package lists

	b.open("/")
	b.awaitText("pending on 2 guests")
	b.click("Plan the update")
	b.click("Update the guests (all Specs)")
	b.awaitText("Plan again")
	b.mustBeAccessible("failed-update", evaluate[string](b, "location.pathname"))

	l.fault("updates", "web", "plain")
	b.click("Plan again")
	b.click("Update the guests (all Specs)")
	b.awaitScript(`document.querySelector("h1").innerText`, `^Run \d+ done`)
	expect.Absent(b.t, l.hlctl("status").stdout, "pending on")
}
