//go:build e2e

package e2e

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/xslices"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

func TestTemplatesAreClonedAndPruned(t *testing.T) {
	runInParallel(t)
	l := newImageLab(t, options{})

	l.stage("each host has a template on its local storage", thenTearDown(guestsAreLinkedClones))
	l.stage("hosts share a template on shared storage", hostsShareATemplate)
}

// disksOnLocal puts all disks where the lab has linked clones.
func disksOnLocal(d doc) {
	for _, host := range at(d, "hosts") {
		at(host.(doc), "storage")["disks"] = "local"
	}
}

// vmCalls returns the changing calls of qm about a VM that were not made by hand: verbs.
func (l *lab) vmCalls(host string) (verbs []string) {
	l.t.Helper()
	for _, c := range l.calls() {
		if c.Host == host && !c.byHand() && c.isMutating() && strings.HasSuffix(c.Argv[0], "qm") {
			verbs = append(verbs, c.Argv[1]+" "+c.Argv[2])
		}
	}
	return verbs
}

// templates returns the templates on all hosts.
func (l *lab) templates() (list []conf) {
	l.t.Helper()
	for _, c := range l.confs() {
		if strings.Contains(c.text, "\ntemplate: 1") {
			list = append(list, c)
		}
	}
	return list
}

// mustLeaveNothing wants every volume to belong to a VM, no VM to be locked, no two of
// a name, and no intent to be open.
func (l *lab) mustLeaveNothing() {
	l.t.Helper()
	seen := map[string]bool{}
	owned := map[string]string{}
	for _, c := range l.confs() {
		if seen[c.host+c.uniqueKey()] {
			l.t.Errorf("two VMs are named %s", c.name)
		}
		seen[c.host+c.uniqueKey()] = true
		if strings.Contains("\n"+c.text, "\nlock: ") {
			l.t.Errorf("VM %s on %s is left locked:\n%s", c.vmid, c.host, c.text)
		}
		owned[c.host] += c.text
	}
	for _, host := range l.hostNames() {
		for _, v := range l.volumes(host) {
			if !strings.Contains(owned[host], v) && !strings.Contains(owned[host], "/"+v[strings.LastIndex(v, ":")+1:]) {
				l.t.Errorf("volume %s on %s belongs to no VM", v, host)
			}
		}
		l.mustHaveNoIntent(host)
	}
	l.mustHaveNoParts()
}

// createManualVM creates a VM by hand with data on its disk, and returns its vmSnapshot.
func (l *lab) createManualVM(host, vmid string) vmSnapshot {
	l.t.Helper()
	l.qm(host, "create", vmid, "--name", "photos", "--memory", "512", "--scsi0", "local:1")
	before := l.snapshotVMs(vmid)
	for what := range before {
		if file, ok := strings.CutPrefix(what, "volume "); ok {
			l.writeAt(l.path("hosts")+file, 4096, dataText("photos", 0))
		}
	}
	return l.snapshotVMs(vmid)
}

// Two guests of an image on one host are linked clones of one template, which is made
// once. One of them that is stopped by hand is recreated as the same machine and again
// a clone; the template stays as it is, and so does what somebody else made of it.
func guestsAreLinkedClones(l *lab) {
	t := l.t
	net := newInternet(t)
	content := bootableImage(30, 2*mib)
	source := net.serve("/two.img", content)
	guests := doc{"web-3": doc{"host": "pve2", "image": "two"}}
	for i := 1; i <= 2; i++ {
		guests[fmt.Sprintf("web-%d", i)] = doc{"host": "pve1", "image": "two"}
		guests[fmt.Sprintf("other-%d", i)] = doc{"host": "pve2", "image": "two", "state": "stopped", "clone": "linked"}
		guests[fmt.Sprintf("last-%d", i)] = doc{"host": "pve3", "image": "two", "state": "stopped"}
	}
	images := doc{"two": doc{"url": net.url("/two.img"), "sha256": sha256Of(content)}}
	noDisks := func(d doc) { at(d, "defaults")["keep"] = 0 } // a retained disk needs its template
	spec := l.specWithImages(images, guests, disksOnLocal, noDisks)

	l.mustApply(spec, 0)
	running := []string{"web-1", "web-2", "web-3"}
	l.mustBeHealthy(running...)
	mustHaveServed(t, source, len(content), 1, 1)

	templates := l.templates()
	if len(templates) != 3 {
		t.Fatalf("%d templates, one on each host was wanted: %+v", len(templates), templates)
	}
	for i, host := range []string{"pve1", "pve2", "pve3"} {
		verbs := l.vmCalls(host)
		count := func(verb string) int {
			return len(xslices.Filter(verbs, func(v string) bool { return strings.HasPrefix(v, verb+" ") }))
		}
		clones := []int{2, 3, 2}[i]
		if got := count("create"); got != 1 {
			t.Errorf("%s: creations = %v, want 1\n%q", host, got, verbs)
		}
		if got := count("template"); got != 1 {
			t.Errorf("%s: templates = %v, want 1\n%q", host, got, verbs)
		}
		if got := count("clone"); got != clones {
			t.Errorf("%s: clones = %v, want %v\n%q", host, got, clones, verbs)
		}
	}

	for _, d := range l.images("two") {
		if d.Template == nil || *d.Template < 9000 || *d.Template > 9099 {
			t.Errorf("hlctl images shows the template of %s as %v, want a VMID from 9000 to 9099", d.Host, d.Template)
		}
	}
	if g := l.guests(); len(g) != len(guests) {
		t.Errorf("hlctl guests shows %d guests, there are %d: templates are none", len(g), len(guests))
	}
	l.mustChangeNothing(spec)

	template := templates[0].vmid
	l.qm("pve1", "clone", template, "900", "--name", "theirs")
	before := l.snapshotVMs(template, "900")
	who := l.identityOf("web-1")

	a := l.mustDo(0, "guests", "recreate", "web-1", "--destroy", "web-1")
	l.mustBeHealthy(running...)
	who.mustBeRecreated(l, "web-1", false)
	if text := l.confOf("web-1").text; !strings.Contains(text, "base-"+template+"-disk-0") {
		t.Errorf("web-1 is no linked clone any more:\n%s", text)
	}
	if steps := a.steps(); slices.ContainsFunc(steps, func(s string) bool { return !strings.HasSuffix(s, "/web-1") }) {
		t.Errorf("more than web-1 was changed: %q", steps)
	}
	l.mustBeAsBefore(before, "web-1 was recreated", template, "900")
	mustHaveServed(t, source, len(content), 1, 1)
	l.mustChangeNothing(spec)
	l.mustLeaveNothing()

	// No guest needs the image any more. On pve1, an unmanaged VM is a linked clone of the template.
	gone := l.specWithImages(doc{"lab": doc{"url": "file:" + l.path("files/lab.img")}}, doc{"rest": stoppedGuest("pve3", "lab")}, disksOnLocal, noDisks)
	for name := range guests {
		l.mustDo(0, "guests", "delete", name, "--destroy", name)
	}
	l.mustApply(gone, 0)

	dry := l.hlctl("images", "prune", "--dry-run", "-o", "json")
	p := decode[planDoc](l, 0, dry)
	removes := map[string]int{}
	for _, s := range p.Steps {
		removes[s.Host]++
	}
	expect.DeepEqual(t, "removals by host", removes, map[string]int{"pve1": 1, "pve2": 2, "pve3": 2})
	if !slices.ContainsFunc(p.Notes, func(n noteDoc) bool {
		return n.Host == "pve1" && strings.Contains(n.Text, template) && strings.Contains(n.Text, "900")
	}) {
		t.Errorf("it does not say why template %s stays: %+v", template, p.Notes)
	}

	r := l.hlctl("images", "prune")
	r.wantExit(t, 1)
	r.wantStderr(t, "--yes")
	expect.Equal(t, "templates", len(l.templates()), 3)
	if got := l.images("two"); len(got) != 3 {
		t.Errorf("image files = %v, want 3 of them", got)
	}

	l.mustDo(0, "images", "prune")
	l.mustBeAsBefore(before, "images prune", template, "900")
	left := l.templates()
	if len(left) != 1 {
		t.Fatalf("left = %v, want one", left)
	}
	expect.Equal(t, "left[0].vmid", left[0].vmid, template)
	expect.Equal(t, "left[0].host", left[0].host, "pve1")
	l.mustHaveNoImage("two", "pve1", "pve2", "pve3")

	l.qm("pve1", "destroy", "900")
	l.mustDo(0, "images", "prune")
	if left := l.templates(); len(left) != 0 {
		t.Errorf("nothing stands on it any more: %+v", left)
	}
	l.mustLeaveNothing()
}

// cloneKill says when a program is killed: qm at one of its points, or the agent or its driver at the first matching event.
type cloneKill struct {
	point              string // of qm
	victim, kind, text string
	step               string // verb
}

func (c cloneKill) String() string {
	if c.point != "" {
		return "qm killed at " + c.point
	}
	return strings.TrimSpace(c.victim + " killed at " + c.step + " " + c.kind + " " + c.text)
}

// Whatever is killed while a template or a clone is made, the next apply goes on:
// nothing of ours is left over, and a VM made by hand stays byte for byte.
func TestTemplatesAndClonesSurviveKills(t *testing.T) {
	runInParallel(t)
	var qm, agents, drivers []cloneKill
	for _, point := range []string{
		"create disks", "template marked", "template renamed", "clone reserved", "clone copied", "clone drive", "set begun", "set disks",
	} {
		qm = append(qm, cloneKill{point: point})
	}

	for _, c := range []cloneKill{
		{step: "template", text: "creating VM"}, {step: "template", text: " to a template"},
		{step: "template", kind: "step-started"}, {step: "template", kind: "step-done"},
		{step: "create", kind: "step-started"}, {step: "create", kind: "step-done"},
		{step: "create", kind: "call"}, {step: "create", text: "as a linked clone"},
	} {
		c.victim = "agent"
		agents = append(agents, c)
		c.victim = "driver"
		drivers = append(drivers, c)
	}

	l := newImageLab(t, options{hosts: 1, real: true})
	before := l.createManualVM("pve1", "900")
	for _, moments := range [][]cloneKill{qm, agents, drivers} {
		l.stage(cmp.Or(moments[0].victim, "qm"), thenTearDown(func(l *lab) { l.cloneDespite(sample(moments, 2), before) }))
	}
}

// cloneDespite creates a template and two clones for each kill. VM 900 must stay as it was before.
func (l *lab) cloneDespite(moments []cloneKill, before vmSnapshot) {
	t := l.t
	net := newInternet(t)
	images := doc{}
	guests := doc{}
	for i, c := range moments {
		image := fmt.Sprintf("cut-%d", i)
		content := bootableImage(uint64(200+i), 2*mib)
		net.serve("/"+image+".img", content)
		images[image] = doc{"url": net.url("/" + image + ".img"), "sha256": sha256Of(content)}
		guests[image+"-a"], guests[image+"-b"] = stoppedGuest("pve1", image), stoppedGuest("pve1", image)
		spec := l.specWithImages(images, guests)

		if c.point != "" {
			l.changeHostFaults("pve1", func(f *node.Faults) { f.Die = c.point })
			l.apply(spec)
		} else {
			l.killWhen(spec, c.String(), func(e eventDoc) bool {
				return strings.HasPrefix(e.Step, c.step+"/pve1/") && (c.kind == "" || e.Kind == c.kind) &&
					(c.text == "" || strings.Contains(e.Text, c.text) || e.Kind == "step-done")
			}, func(a *activeRun) func(eventDoc) {
				shoot := victims[c.victim](l, "pve1", a)
				return func(eventDoc) { shoot() }
			})
		}

		if next := l.apply(spec); next.exit != 0 {
			t.Errorf("%s: the next apply does not make everything\n%s", c, next)
		}
		if n := len(l.templates()); n != i+1 {
			t.Errorf("%s: there are %d templates, %d were wanted", c, n, i+1)
		}
		for _, guest := range []string{image + "-a", image + "-b"} {
			if text := l.confOf(guest).text; !strings.Contains(text, "base-") {
				t.Errorf("%s: %s is no linked clone:\n%s", c, guest, text)
			}
		}
		l.mustLeaveNothing()
		l.mustBeAsBefore(before, c.String(), "900")
		if t.Failed() {
			t.Fatalf("after %s", c)
		}
	}

	l.mustChangeNothing(l.specWithImages(images, guests))
	for _, call := range l.calls() {
		if !call.byHand() && call.isMutating() && slices.Contains(call.Argv[2:], "900") {
			t.Errorf("somebody called %q", call.Argv)
		}
	}
}
