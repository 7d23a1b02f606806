//go:build e2e

package e2e

import (
	"regexp"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/homeiac/homelab/test/expect"
)

// An owner with one host, which also runs the controller, uses the dashboard in many tabs until the owner's access ends.
func TestDashboardInManyTabsThroughAReboot(t *testing.T) {
	program := chromium(t)
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1})
	l.configure("controller", "controller-1", `web: {address: "`+l.net+`.1:8480"}`)
	l.awaitOnline(l.hostNames()...)
	l.applyChanges(withoutScheduledSnapshots)

	root := []string{"--root-cert", l.path("pki", "ca.pem"), "--root-key", l.path("pki", "ca.key")}
	l.mustSay(l.hlctl(append([]string{"trust", "add", "kim", "--role", "admin", "--out", l.path("kim")}, root...)...), 0)
	own := l.config
	l.config = l.path("kim", "hlctl.yaml")
	b := l.browse(program)
	l.config = own

	b.stage("a confirmation acts once", (*browser).confirmsOnce)
	b.stage("an update is one page", (*browser).followsUpdateThroughReboot)
	b.stage("ten tabs work", (*browser).opensTenTabs)
	b.stage("an invited browser signs out", (*browser).signsOut)
	b.stage("a revoked user sees no page", (*browser).losesAccess)
}

// newTab opens an address in another tab, which closes with the present stage.
func (b *browser) newTab(url string) *browser {
	ctx, closeTab := chromedp.NewContext(b.ctx)
	b.t.Cleanup(closeTab)
	tab := &browser{t: b.t, l: b.l, ctx: ctx, base: b.base}
	tab.do(chromedp.Navigate(url))
	return tab
}

func (b *browser) confirmsOnce() {
	const plan = "/plan?do=restart&guest=k3s-1"
	stale := b.newTab(b.base + plan)
	b.open(plan)

	// The browser has not left the page when the second click comes.
	evaluate[bool](b, `(form => fetch(form.action, {method: "POST", body: new URLSearchParams(new FormData(form))}).then(r => r.ok))(
		document.querySelector("form.confirm"))`)
	b.click("Restart k3s-1")
	b.awaitText("Run 2 done")

	stale.click("Restart k3s-1")
	stale.awaitText("Review the updated plan")
	b.open("/runs")
	expect.Equal(b.t, "runs", evaluate[int](b, `document.querySelectorAll("tbody tr").length`), 2)
}

func (b *browser) followsUpdateThroughReboot() {
	b.l.publishUpdates("plain,kernel", "pve1")
	b.l.fault("controller-on", "pve1")
	b.l.fault("no-return", "pve1")
	portal := b.invite("admin")

	b.open("/plan?do=update-hosts")
	b.click("Update the guests and hosts")
	for _, tab := range []*browser{b, portal} {
		tab.awaitText("The reboot is planned")
		tab.tabShows("pve1 is rebooting", "icon-old.svg")
		expect.Absent(b.t, evaluate[string](tab, "document.body.innerText"), "systemctl")
	}
	b.awaitText("Run 3 running")

	b.l.fault("host-on", "pve1")
	b.awaitText("Run 3 done")
	expect.Contains(b.t, evaluate[string](b, "document.body.innerText"), "Download the updates", "Check the guests of pve1")
	b.mustBeAccessible("update-run", "/runs/3")
	b.l.eventually("the audit log has the result of the update", func() (bool, string) {
		log := b.l.hlctl("audit").stdout
		return regexp.MustCompile(`update --hosts\s+ok`).MatchString(log), log
	})
}

func (b *browser) opensTenTabs() {
	tabs := []*browser{b}
	b.open("/")
	for len(tabs) < 10 {
		tabs = append(tabs, b.newTab(b.base+"/"))
	}

	tabs[9].click("Pause changes")
	for _, tab := range tabs {
		tab.awaitScript(`document.querySelector(".verdict").innerText`, "(?i)paused")
	}
}

// invite opens the portal in a new tab, with a role.
func (b *browser) invite(role string) *browser {
	tab := b.newTab(regexp.MustCompile(`https://\S+`).FindString(b.l.hlctl("dashboard", "--invite", role, "--name", "phone").stdout))
	tab.click("Open the dashboard")
	tab.awaitText(role + "@web-phone")
	tab.base = evaluate[string](tab, "location.origin")
	return tab
}

func (b *browser) signsOut() {
	phone := b.invite("viewer")
	other := b.newTab(phone.base + "/")
	phone.setScreen(360, "light")
	phone.open("/audit")
	phone.awaitText("hlctl dashboard --invite admin")
	const smallTargets = `[...document.querySelectorAll(".bar a, .bar button")].filter(e => e.offsetWidth < 44 || e.offsetHeight < 44).map(e => e.innerText)`
	expect.None(b.t, "targets under 44 px", evaluate[[]string](phone, smallTargets))

	evaluate[bool](phone, `!document.querySelector(".bar button").click()`)
	phone.awaitText("You are signed out")
	other.awaitScript("document.title", "^(No access|Your access has ended)$")
}

func (b *browser) losesAccess() {
	b.open("/hosts/pve1")
	b.open("/")
	b.l.mustSay(b.l.hlctl("trust", "revoke", "admin@kim"), 0)
	b.awaitText("Your access has ended")

	evaluate[bool](b, "!history.back()")
	b.awaitScript(`location.pathname + " " + document.title`, "^/hosts/pve1 Your access has ended")
	expect.Absent(b.t, evaluate[string](b, "document.body.innerText"), "systemctl", "k3s-1")
}
