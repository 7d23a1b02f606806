//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/homeiac/homelab/test/expect"
)

// The dashboard in a real browser: an apply is followed live, a failure and its recovery appear, and
// each action works by clicking. With SCREENSHOTS=DIR, it leaves pictures there.
func TestDashboardFollowsAndRepairsAFleet(t *testing.T) {
	program := chromium(t)
	runInParallel(t)
	l := newLab(t, options{})
	l.spec = l.writeEditedSpec(l.spec, withoutScheduledSnapshots)
	b := l.browse(program)

	b.stage("an apply is followed live", (*browser).followsApply)
	b.stage("a stopped guest is started", (*browser).startsGuest)
	b.stage("a guest is recreated", (*browser).recreatesGuest)
	b.stage("each page is readable", (*browser).showsEachPage)
	b.stage("a host is drained", (*browser).drainsHost)
	b.stage("a recreation is undone", (*browser).undoesRecreation)
	b.stage("a snapshot is restored", (*browser).restoresSnapshot)
	b.stage("updates are installed", (*browser).installsUpdates)
}

func (b *browser) installsUpdates() {
	b.l.fault("updates", "k3s-3", "plain")
	b.l.hlctl("update", "--dry-run") // the guest reads its package lists
	b.open("/")
	b.awaitText("updates pending on 1 guest")

	b.click("Plan the update")
	b.click("Update the guests")
	b.l.eventually("no update is pending", func() (bool, string) {
		status := b.l.hlctl("status").stdout
		return !strings.Contains(status, "pending on") && !strings.Contains(status, "in progress"), status
	})
}

func (b *browser) startsGuest() {
	b.l.fault("guest-stop", "k3s-2")
	b.awaitText("k3s-2 is stopped")
	b.awaitText("2 of 3 servers healthy, 2 needed")
	b.mustBeAccessible("problem", "/")

	b.click("Recreate it, as set by onUnhealthy")
	b.awaitText("To confirm, type k3s-2")
	b.mustBeAccessible("problem-plan", "/plan?do=apply")
	b.click("Start k3s-2 instead")
	b.click("Start k3s-2")
	b.awaitText("Run 2 done")
	b.open("/")
	b.awaitText("Everything is healthy")
}

func (b *browser) recreatesGuest() {
	before := b.l.identityOf("k3s-3")
	b.open("/guests/k3s-3")
	b.click("Recreate it")
	b.awaitText("To confirm, type k3s-3")
	b.do(chromedp.SendKeys(chromedp.ID("typed-0"), "k3s-3"))
	b.click("Recreate k3s-3")
	b.awaitText("Run 3 done")
	b.l.mustBeHealthy(guestNames(3)...)
	before.mustBeRecreated(b.l, "k3s-3", false)
}

func (b *browser) showsEachPage() {
	b.l.qm("pve3", "create", "100", "--name", "photos", "--memory", "2048")
	b.open("/hosts/pve3")
	b.awaitText("100 photos")

	b.open("/cluster")
	b.click("Take a snapshot")
	b.click("Take an etcd snapshot")
	b.awaitText("Run 4 done")

	pages := map[string]string{
		"home": "/", "host": "/hosts/pve3", "guest": "/guests/k3s-3", "logs": "/guests/k3s-3/logs", "runs": "/runs", "run": "/runs/3",
		"commands": "/runs/3?step=3%2Fcreate%2Fpve3%2Fk3s-3", "cluster": "/cluster", "snapshots": "/snapshots", "images": "/images",
		"certificates": "/certificates", "audit": "/audit", "plan": "/plan?do=recreate&guest=k3s-1", "plan-drain": "/plan?do=drain&host=pve2",
	}
	for _, name := range slices.Sorted(maps.Keys(pages)) {
		b.mustBeAccessible("healthy-"+name, pages[name])
	}

	b.open("/")
	if bytes := evaluate[float64](b, `performance.getEntriesByType("resource").filter(r => r.name.includes("/static/")).reduce((sum, r) => sum + r.decodedBodySize, 0)`); bytes == 0 || bytes > 250_000 {
		b.t.Errorf("the assets have %.0f bytes, want between 1 and 250,000", bytes)
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	expect.None(b.t, "errors in the browser", b.bad)
}

func (b *browser) drainsHost() {
	b.open("/hosts/pve2")
	b.click("Drain it")
	b.click("Drain pve2")
	b.awaitText("Run 5 done")
	b.open("/")
	b.awaitText("pve2 is drained")
	b.mustBeAccessible("drained-home", "/")
	b.click("Start its guests")
	b.click("Undrain pve2")
	b.awaitText("Run 6 done")
}

func (b *browser) undoesRecreation() {
	b.open("/guests/k3s-3")
	b.click("Undo")
	b.click("Restore the previous system disk of k3s-3")
	b.awaitText("Run 7 done")
}

func (b *browser) restoresSnapshot() {
	b.open("/snapshots")
	b.click("Restore it")
	b.awaitText("Phase 2 of 2")
	b.mustBeAccessible("healthy-plan-restore", evaluate[string](b, "location.pathname + location.search"))
	b.do(chromedp.SendKeys(chromedp.ID("typed-0"), evaluate[string](b, `document.querySelector("label[for=typed-0] strong").textContent`)))
	b.do(chromedp.Click(chromedp.Search(`//button[starts-with(., "Restore snapshot")]`)))
	b.awaitText("Run 8 done")
	b.awaitText("Phase 2 done")
	b.l.mustBeHealthy(guestNames(3)...)
}

func TestDashboardShowsOutages(t *testing.T) {
	program := chromium(t)
	runInParallel(t)
	l := newLab(t, options{})
	l.configure("controller", "controller-1", `web: {address: "`+l.net+`.1:8480"}`)
	l.awaitOnline(l.hostNames()...)
	l.mustApply(l.writeEditedSpec(l.spec, withoutScheduledSnapshots), 0)
	b := l.browse(program)
	b.awaitText("Everything is healthy")

	b.stage("the tab shows problems", (*browser).showsProblemsInTheTab)
	b.stage("the connection is lost", (*browser).showsLostConnection)
	b.stage("the controller is killed", (*browser).showsDeadController)
	b.stage("the portal is killed with its controller", (*browser).showsDeadPortal)
	b.stage("the quorum is lost", (*browser).showsLostQuorum)
	b.stage("a host is off", (*browser).showsDeadHost)
}

func (b *browser) showsProblemsInTheTab() {
	// A page whose content is static follows too.
	b.open("/audit")
	b.l.fault("storage-full", "pve3/local-lvm")
	b.tabShows("Storage local-lvm on pve3 is full", "icon-critical.svg")
	b.mustBeAccessible("storage-full-home", "/")
	b.mustBeAccessible("storage-full-host", "/hosts/pve3")
	b.l.fault("storage-full", "pve3/local-lvm", "off")
	b.tabShows("Everything is healthy", "icon.svg")

	b.l.fault("node-cordon", "k3s-2")
	b.tabShows("Node k3s-2 is cordoned", "icon-warning.svg")
	b.mustBeAccessible("warning-home", "/")
	b.l.fault("node-cordon", "k3s-2", "off")
	b.tabShows("Everything is healthy", "icon.svg")
}

// livePages must not look healthy when their content is old.
var livePages = []struct{ name, path string }{
	{"home", "/"}, {"host", "/hosts/pve1"}, {"cluster", "/cluster"}, {"run", "/runs/1"}, {"images", "/images"}, {"guest", "/guests/k3s-1"},
}

func (b *browser) showsLostConnection() {
	for _, page := range sample(livePages, 2) {
		b.open(page.path)
		b.awaitText("live")
		// The script gives up on a server that hangs after some seconds. A device that wakes up finds its clock ahead.
		b.signal(syscall.SIGSTOP)
		if page.name != "home" {
			evaluate[bool](b, `(() => { const now = Date.now; Date.now = () => now() + 3600e3; return true; })()`)
		}
		b.tabShows("No connection", "icon-old.svg")
		b.mustLookStale("no-connection-" + page.name)
		b.signal(syscall.SIGCONT)
		b.tabShows("Everything is healthy", "icon.svg")
	}
}

func (b *browser) showsDeadController() {
	b.open("/")
	b.l.fault("controller-kill", "controller-1")
	b.tabShows("The controller does not respond", "icon-old.svg")
	b.mustLookStale("dead-controller-home-open")
	for _, page := range sample(livePages, 2) {
		b.open(page.path)
		b.awaitText("Last response:")
		b.mustLookStale("dead-controller-" + page.name)
	}

	b.open("/")
	b.l.fault("controller-start", "controller-1")
	b.tabShows("Everything is healthy", "icon.svg")
}

func (b *browser) showsLostQuorum() {
	b.open("/")
	b.l.fault("guest-crash", "k3s-1")
	b.l.fault("guest-crash", "k3s-2")
	b.tabShows("Kubernetes is down", "icon-critical.svg")
	b.awaitText("k3s-3 cannot be checked")
	b.mustBeAccessible("no-quorum-home", "/")
	b.awaitScript(`document.querySelectorAll(".state.warn").length + " amber states"`, "^0 ")
	b.mustBeAccessible("no-quorum-cluster", "/cluster")
	b.mustBeAccessible("no-quorum-guest", "/guests/k3s-1")

	b.click("Start the servers")
	b.click("Start k3s-1 and k3s-2")
	b.awaitText("Run 2 done")
	b.tabShows("Everything is healthy", "icon.svg")
}

func (b *browser) showsDeadHost() {
	b.l.fault("host-off", "pve3")
	b.tabShows("pve3 is unreachable", "icon-critical.svg")
	b.open("/")
	b.awaitText("2 of 3 servers healthy")
	b.mustBeAccessible("dead-host-home", "/")
	b.mustBeAccessible("dead-host-host", "/hosts/pve3")
}

// The portal's pages die with their controller, so only the browser's script can say so.
func (b *browser) showsDeadPortal() {
	b.do(chromedp.Navigate(regexp.MustCompile(`https://\S+`).FindString(b.l.hlctl("dashboard", "--invite", "viewer", "--name", "wall").stdout)))
	b.click("Open the dashboard")
	b.awaitText("viewer@web-wall")
	b.awaitText("live")

	b.l.fault("controller-kill", "controller-1")
	b.awaitText("No connection to the dashboard")
	b.mustLookStale("dead-portal-home")
	b.l.fault("controller-start", "controller-1")
	b.tabShows("Everything is healthy", "icon.svg")

	id := regexp.MustCompile(`(?m)^(\w{12}) `).FindStringSubmatch(b.l.hlctl("dashboard", "sessions").stdout)
	if id == nil {
		b.t.Fatal("session id is missing")
	}
	if got := b.l.hlctl("dashboard", "revoke", id[1]).exit; got != 0 {
		b.t.Fatalf("exit code of the revocation = %v, want 0", got)
	}
	b.awaitText("Your access has ended")
}

func (b *browser) signal(s syscall.Signal) {
	b.t.Helper()
	if err := b.server.Signal(s); err != nil {
		b.t.Fatal(err)
	}
}

// tabShows waits until the open page's title begins with a headline, and it has an icon.
func (b *browser) tabShows(headline, icon string) {
	b.t.Helper()
	b.awaitScript(`document.title + " " + document.querySelector("link[rel=icon]")?.href`, "^"+headline+" - .*/"+icon)
}

// greenElements lists the visible elements that are drawn in green.
const greenElements = `[...document.querySelectorAll("body *")].filter(e => e.checkVisibility() && [null, "::before"].some(part =>
	["color", "backgroundColor", "borderLeftColor", "fill"].some(property => {
		const [r, g, b] = (getComputedStyle(e, part)[property].match(/\d+/g) || []).map(Number);
		return g > r + 25 && g > b + 25;
	}))).map(e => e.outerHTML.slice(0, 120))`

// clippedElements lists the visible elements that reach beyond the screen, or that hide a part of their content.
const clippedElements = `[...document.querySelectorAll("body *")].filter(e => {
	if (!e.checkVisibility() || e.closest(".hidden, svg")) return false;
	const box = e.getBoundingClientRect();
	return box.left < -1 || box.right > document.documentElement.clientWidth + 1 ||
		getComputedStyle(e).overflowX !== "visible" && e.scrollWidth > e.clientWidth + 1;
}).map(e => e.outerHTML.slice(0, 120))`

var reassuring = regexp.MustCompile(`\b(live|healthy|online)\b`)

// mustLookStale checks that the open page has nothing green, and none of the words that say all is well.
func (b *browser) mustLookStale(name string) {
	b.t.Helper()
	b.onEachScreen(name, func(page string, _ int64) {
		if found := evaluate[[]string](b, greenElements); len(found) > 0 {
			b.t.Errorf("%s has green: %q", page, found)
		}
		if text := evaluate[string](b, "document.body.innerText"); reassuring.MatchString(text) {
			b.t.Errorf("%s says %q:\n%s", page, reassuring.FindString(text), text)
		}
	})
}

// followsApply applies the Spec while the home page is open, whose progress bar must advance.
func (b *browser) followsApply() {
	b.awaitText("No Spec has been applied yet")
	b.awaitText("live")
	evaluate[bool](b, `(() => {
		window.seen = [];
		new MutationObserver(() => {
			const bar = document.querySelector(".running progress");
			if (bar && bar.value > (seen.at(-1) || 0)) seen.push(bar.value);
		}).observe(document.getElementById("main"), {subtree: true, childList: true, attributes: true});
		return true;
	})()`)

	b.l.mustApply(b.l.spec, 0)
	b.awaitScript(`"progress: " + seen.join()`, `\d,\d`)
	b.open("/")
	b.awaitText("Everything is healthy")
}

type screen struct {
	width  int64
	scheme string
}

// screens returns a phone, a tablet and a desktop, light and dark, or a sample that has each width and each scheme.
func screens() []screen {
	all := []screen{{390, "light"}, {390, "dark"}, {820, "light"}, {820, "dark"}, {1440, "light"}, {1440, "dark"}}
	if os.Getenv("SCREENSHOTS") != "" {
		return all
	}
	return sample(all, 3)
}

// onEachScreen shows the open page on each screen. Nothing may be cut off.
func (b *browser) onEachScreen(name string, check func(page string, width int64)) {
	b.t.Helper()
	for _, s := range screens() {
		b.setScreen(s.width, s.scheme)
		page := fmt.Sprintf("%s-%d-%s", name, s.width, s.scheme)
		if found := evaluate[[]string](b, clippedElements); len(found) > 0 {
			b.t.Errorf("%s cuts off %q", page, found)
		}
		if wide := evaluate[int64](b, "document.documentElement.scrollWidth"); wide > s.width {
			b.t.Errorf("%s is %d pixels wide", page, wide)
		}

		if dir := os.Getenv("SCREENSHOTS"); dir != "" {
			png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
			if err == nil {
				err = os.WriteFile(filepath.Join(dir, page+".png"), png, 0o644)
			}
			if err != nil {
				b.t.Error(err)
			}
		}
		check(page, s.width)
	}
}

// mustBeAccessible opens a page on each screen. axe-core must find nothing serious.
func (b *browser) mustBeAccessible(name, path string) {
	b.t.Helper()
	axe, err := os.ReadFile(filepath.Join(bin, "axe.min.js"))
	if err != nil {
		b.t.Fatalf("%v; make test-deps fetches it", err)
	}

	b.open(path)
	b.awaitText("live")
	evaluate[chromedp.Void](b, string(axe))

	// A tablet has the elements of the other two. In CI, the pages take turns between those.
	widths := []int64{390, 1440}
	if !sweepsAll() {
		widths = []int64{widths[b.audited%2]}
	}
	b.audited++

	b.onEachScreen(name, func(page string, width int64) {
		if !slices.Contains(widths, width) {
			return
		}

		found := evaluate[string](b, `axe.run({resultTypes: ["violations"]}).then(r => JSON.stringify({
				passed: r.passes.length, problems: r.violations.map(v => ({impact: v.impact, id: v.id, nodes: v.nodes.map(n => n.html)}))}))`)
		var result struct {
			Passed   int
			Problems []struct {
				Impact, ID string
				Nodes      []string
			}
		}
		if err := json.Unmarshal([]byte(found), &result); err != nil {
			b.t.Fatalf("%s: json.Unmarshal: %v\n%.200s", page, err, found)
		}
		if result.Passed < 10 {
			b.t.Fatalf("%s: passed rules = %v, want at least 10\n%.200s", page, result.Passed, found)
		}
		for _, p := range result.Problems {
			if p.Impact == "serious" || p.Impact == "critical" {
				b.t.Errorf("%s breaks the accessibility rule %s: %s", page, p.ID, strings.Join(p.Nodes, "\n"))
			}
		}
	})
}
