//go:build e2e

package e2e

import (
	"bytes"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/lab/wan"
)

func TestImageVersionsChangeOnlyOnRequest(t *testing.T) {
	runInParallel(t)
	l := newImageLab(t, options{hosts: 2})

	l.stage("an image is pinned until --newest", thenTearDown(imageIsPinnedUntilNewest))
	l.stage("an image follows its template and outlives it", thenTearDown(imageFollowsItsTemplate))
	l.stage("a template without cloud-init is named as the cause", templateWithoutCloudInitFails)
}

// mustBeMadeOf wants the system disk of a guest to be that image.
func (l *lab) mustBeMadeOf(guest string, content []byte) {
	l.t.Helper()
	c := l.confOf(guest)
	_, rest, _ := strings.Cut(c.text, "\nscsi0: ")
	volid, _, _ := strings.Cut(rest, ",")
	f, err := os.Open(l.volumeFile(c.host, volid))
	if err != nil {
		l.t.Fatal(err)
	}
	defer f.Close()
	got := make([]byte, 64<<10)
	if _, err := f.ReadAt(got, mib); err != nil && err != io.EOF {
		l.t.Fatal(err)
	}
	if !bytes.Equal(got, content[mib:mib+len(got)]) {
		l.t.Errorf("the disk of %s (%s) is not of the image with SHA-256 %s", guest, volid, sha256Of(content))
	}
}

// An image is pinned at its first download. A change of the file on the WAN is ignored until --newest.
// Guests are recreated from their original image, which prune keeps.
func imageIsPinnedUntilNewest(l *lab) {
	t := l.t
	net := newInternet(t)
	older := bootableImage(40, 2*mib)
	newer := bootableImage(41, 2*mib)
	first := bootableImage(42, 2*mib)
	second := bootableImage(43, 2*mib)
	moving := net.serve("/moving.img", older)
	lost := net.serve("/lost.img", first)
	images := doc{"moving": doc{"url": net.url("/moving.img")}, "lost": doc{"url": net.url("/lost.img")}}
	guests := doc{"m-1": doc{"host": "pve1", "image": "moving"}, "m-2": doc{"host": "pve2", "image": "moving"}, "w-1": stoppedGuest("pve1", "lost")}

	spec := l.specWithImages(images, guests)
	l.mustApply(spec, 0)
	l.mustBeHealthy("m-1", "m-2")

	for s, content := range map[*wan.Server][]byte{moving: newer, lost: second} {
		s.Change(func(s *wan.Server) { s.Replace(content); s.ETag = `"2"` })
	}
	l.mustChangeNothing(spec)
	if n := len(moving.Requests()) + len(lost.Requests()); n != 2 {
		t.Errorf("the second apply read a URL: %d requests", n)
	}

	t.Run("no host has it any more and its source has another one", func(t *testing.T) {
		l := l.in(t)
		files := l.imageFiles("pve1", "lost")
		for _, file := range files {
			if err := os.Remove(l.host("pve1", "var/lib/vz/template/homelab", file)); err != nil {
				t.Fatal(err)
			}
		}

		guests["w-2"] = stoppedGuest("pve2", "lost")
		spec = l.specWithImages(images, guests)
		a := l.mustApply(spec, 3)
		l.mustReport(a, sha256Of(first), sha256Of(second), "hlctl images fetch lost --newest")
		l.mustHaveNoVM("w-2")
		l.mustHaveNoImage("lost", "pve1", "pve2")
		l.mustBeCreatedAndStopped("w-1")
		l.mustBeHealthy("m-1", "m-2")

		l.mustDo(0, "images", "fetch", "lost", "--newest")
		l.mustApply(spec, 0)
		l.mustBeMadeOf("w-2", second)
	})

	still := l.guestFingerprints("m-1", "m-2")
	a := l.mustDo(0, "images", "fetch", "moving", "--newest")
	l.mustReport(a, sha256Of(older), sha256Of(newer))
	l.mustHaveFingerprints(still, "m-1", "m-2")
	l.mustBeHealthy("m-1", "m-2")
	mustHaveServed(t, moving, 4*mib, 1, 1) // both files, once each

	copies := l.images("moving")
	for _, host := range []string{"pve1", "pve2"} {
		for _, content := range [][]byte{older, newer} {
			if !slices.ContainsFunc(copies, func(d imageDoc) bool { return d.Host == host && d.SHA256 == sha256Of(content) }) {
				t.Errorf("%s does not hold %s: %+v", host, sha256Of(content), copies)
			}
		}
	}
	l.mustChangeNothing(spec)

	prune := func() {
		t.Helper()
		if p := decode[planDoc](l, 0, l.hlctl("images", "prune", "--dry-run", "-o", "json")); len(p.Steps) != 0 {
			t.Errorf("a prune would remove what guests are made of: %+v", p.Steps)
		}
		l.mustTouchNothing(l.mustDo(0, "images", "prune"))
		if now := l.images("moving"); len(now) != len(copies) {
			t.Errorf("the prune left %+v of %+v", now, copies)
		}
	}
	prune()

	who := l.identityOf("m-1")
	l.fault("guest-stop", "m-1")
	p := decode[planDoc](l, 2, l.hlctl("plan", "-f", spec, "--destroy", "m-1", "-o", "json"))
	if !slices.ContainsFunc(p.Steps, func(s stepDoc) bool {
		return s.ID == "create/pve1/m-1" && strings.Contains(s.Reason, sha256Of(older)[:12])
	}) {
		t.Errorf("the plan does not say of what it makes m-1 anew: %+v", p.Steps)
	}

	l.mustDo(0, "apply", "-f", spec, "--destroy", "m-1")
	who.mustBeRecreated(l, "m-1", false)
	l.mustBeMadeOf("m-1", older)
	l.mustBeHealthy("m-1", "m-2")
	prune()
	mustHaveServed(t, moving, 4*mib, 1, 1)

	// Another name for a file that is there needs no other file.
	images["same"], guests["s-2"] = doc{"url": net.url("/nowhere.img"), "sha256": sha256Of(newer)}, stoppedGuest("pve2", "same")
	spec = l.specWithImages(images, guests)
	l.mustApply(spec, 0)
	l.mustBeMadeOf("s-2", newer)
	l.mustChangeNothing(spec)
	l.mustLeaveNothing()
}
