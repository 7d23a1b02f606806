//go:build e2e

package e2e

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/homeiac/homelab/lab/wan"
	"github.com/homeiac/homelab/test/expect"
)

func TestImageDownloadsReachAllHosts(t *testing.T) {
	runInParallel(t)
	l := newImageLab(t, options{})

	l.stage("a faulty source fails only its guests, and shows no secret", thenTearDown(faultySourcesShowNoSecrets))
	l.stage("each image is downloaded once", thenTearDown(imagesAreDownloadedOnce))
	l.stage("the downloading agent is killed", thenTearDown(downloadSurvivesItsAgent))
	l.stage("an ISO file is in the drive", thenTearDown(isoIsInTheDrive))
	l.stage("a host that cannot use an image does not download it", unfitHostsDownloadNothing)
}

// Three hosts get their images, and the WAN sends each once: with a checksum, with a
// list of them, with neither, and compressed. Nobody reads it a second time.
func imagesAreDownloadedOnce(l *lab) {
	t := l.t
	net := newInternet(t)
	contents := map[string][]byte{"summed": bootableImage(1, 2*mib), "listed": bootableImage(2, 2*mib), "bare": bootableImage(3, 2*mib)}
	var packed bytes.Buffer
	z, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed)
	if _, err := z.Write(bootableImage(4, 2*mib)); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	contents["packed"] = packed.Bytes()

	servers := map[string]*wan.Server{}
	images := doc{}
	guests := doc{}
	for name, content := range contents {
		servers[name] = net.serve("/"+name+".img", content)
		images[name] = doc{"url": net.url("/" + name + ".img")}
		for i := 1; i <= 3; i++ {
			guests[fmt.Sprintf("%s-%d", name, i)] = stoppedGuest(fmt.Sprintf("pve%d", i), name)
		}
	}

	list := net.serve("/SHA256SUMS", fmt.Appendf(nil, "%s *other.img\n%s *listed.img\n", strings.Repeat("0", 64), sha256Of(contents["listed"])))
	at(images, "summed")["sha256"] = sha256Of(contents["summed"])
	at(images, "packed")["sha256"] = sha256Of(contents["packed"])
	at(images, "listed")["checksums"] = net.url("/SHA256SUMS")
	var running []string
	for i := 1; i <= 3; i++ { // those of one image boot
		name := fmt.Sprintf("summed-%d", i)
		delete(at(guests, name), "state")
		running = append(running, name)
	}

	spec := l.specWithImages(images, guests)
	if _, exit := l.plan(spec); exit != 2 {
		t.Errorf("exit code of plan = %v, want 2", exit)
	}
	if got := servers["bare"].Requests(); len(got) != 0 {
		t.Errorf("requests during plan = %v, want none", got)
	}

	a := l.mustApply(spec, 0)
	requests := map[string]int{}
	for name, s := range servers {
		t.Run(name, func(t *testing.T) {
			l := l.in(t)
			if got, want := s.Count(), int64(len(contents[name])); got != want {
				t.Errorf("the WAN sent %d bytes of an image of %d\n%s", got, want, describeRequests(s))
			}
			l.mustHaveImage(name, contents[name], l.hostNames()...)

			verified := map[string]string{"listed": "list", "bare": "no"}[name]
			if verified == "" {
				verified = "spec"
			}
			copies := l.images(name)
			for _, d := range copies {
				expect.Equal(t, "Verified", d.Verified, verified)
				expect.Equal(t, "Format", d.Format, "raw")
				expect.Equal(t, "Type", d.Type, "disk")
				expect.Equal(t, "Storage", d.Storage, "local")
				if d.Template != nil {
					t.Errorf("Template = %v, want nil", d.Template)
				}
				if d.Bytes == nil {
					t.Fatal("Bytes is missing")
				}
				expect.Equal(t, "*d.Bytes", *d.Bytes, int64(len(contents[name])))
				expect.Equal(t, "DoneBytes", d.DoneBytes, *d.Bytes)
				expect.Equal(t, "SHA256", d.SHA256, sha256Of(contents[name]))
			}
			expect.Equal(t, "files in hlctl images", len(copies), 3)
		})
		requests[name] = len(s.Requests())
	}

	if n := len(list.Requests()); n != 1 {
		t.Errorf("the list of checksums was read %d times\n%s", n, describeRequests(list))
	}
	l.mustBeHealthy(running...)
	l.mustHaveNoParts()
	if !strings.Contains(a.allText(), "not verified") {
		t.Errorf("it is not told that image bare was not verified\n%s", a)
	}

	l.mustChangeNothing(spec)
	if _, exit := l.plan(spec); exit != 0 {
		t.Errorf("plan of a finished fleet: exit %d", exit)
	}
	for name, s := range servers {
		if n := len(s.Requests()); n != requests[name] {
			t.Errorf("the second apply or plan read the URL of %s\n%s", name, describeRequests(s))
		}
	}
	if n := len(list.Requests()); n != 1 {
		t.Errorf("the second apply or plan read the list of checksums\n%s", describeRequests(list))
	}
}

// interruptDownload calls interrupt with the host that downloads an image, once all three hosts have half of it. The others
// must get the image in the same apply. After repair, all hosts must have it, and the WAN has sent it little more than once.
func (l *lab) interruptDownload(exit int, interrupt, repair func(host string)) {
	net := newInternet(l.t)
	content := bootableImage(10, 16*mib)
	source := net.serve("/half.img", content)
	g := newBarrierAt(source, 8*mib)
	defer g.release()

	guests := doc{}
	for _, host := range l.hostNames() {
		guests["on-"+host] = stoppedGuest(host, "half")
	}
	spec := l.specWithImages(doc{"half": doc{"url": net.url("/half.img"), "sha256": sha256Of(content)}}, guests)

	var downloader atomic.Value
	a := l.startApply(l.config, spec, func(e eventDoc) {
		if strings.Contains(e.Text, "from its source") {
			downloader.CompareAndSwap(nil, e.Host)
		}
	})
	g.await(l.t, a)
	l.eventually("all hosts have what was sent", func() (bool, string) {
		halves := slices.DeleteFunc(l.images("half"), func(d imageDoc) bool { return d.DoneBytes < 7*mib || d.DoneBytes > 9*mib })
		return len(halves) == 3 && downloader.Load() != nil, fmt.Sprintf("%+v", halves)
	})

	victim := downloader.Load().(string)
	interrupt(victim)
	g.release()
	a.wait().mustExit(l.t, exit)
	for _, host := range l.hostNames() {
		if host != victim || exit == 0 {
			l.mustHaveImage("half", content, host)
			l.mustBeCreatedAndStopped("on-" + host)
		}
	}

	repair(victim)
	l.mustApply(spec, 0)
	l.mustHaveImage("half", content, l.hostNames()...)
	l.mustLeaveNothing()
	mustHaveServed(l.t, source, len(content), 1, 1.3)
	l.mustChangeNothing(spec)
}

func downloadSurvivesItsAgent(l *lab) {
	restart := func(host string) { l.injectFaults([]string{"agent-kill " + host, "agent-start " + host}) }
	l.interruptDownload(0, restart, func(host string) { l.awaitOnline(host) })
}

// The run waits two minutes for the host.
func TestImageDownloadSurvivesAPowerCutOfItsHost(t *testing.T) {
	runInParallel(t)
	l := newImageLab(t, options{})
	l.interruptDownload(3, func(host string) { l.fault("host-off", host) }, func(host string) {
		l.fault("host-on", host)
		l.awaitOnline(host)
	})
}

// The user, password and signature of a URL appear in no output and in no file, except the Spec itself.
func faultySourcesShowNoSecrets(l *lab) {
	t := l.t
	net := newInternet(t)
	content := bootableImage(80, 2*mib)
	secrets := []string{"keeper-of-images", "very-hidden-word", "another-hidden-word", "signed-by-somebody"}
	address := func(password, path string) string {
		return fmt.Sprintf("https://%s:%s@%s%s?signature=%s", secrets[0], password, net.address, path, secrets[3])
	}

	for _, path := range []string{"/locked.img", "/SUMS", "/denied.img", "/lying.img"} {
		s := net.serve(path, content)
		if path == "/SUMS" {
			s.Change(func(s *wan.Server) { s.Replace(fmt.Appendf(nil, "%s  locked.img\n", sha256Of(content))) })
		}
		s.Change(func(s *wan.Server) {
			s.User = secrets[0]
			s.Password = secrets[1]
		})
	}

	images := doc{
		"locked": doc{"url": address(secrets[1], "/locked.img"), "checksums": address(secrets[1], "/SUMS")},
		"denied": doc{"url": address(secrets[2], "/denied.img"), "mirrors": []any{strings.Replace(address(secrets[1], "/nobody.img"), net.address, l.net+".250:9", 1)}},
		"lying":  doc{"url": address(secrets[1], "/lying.img"), "sha256": strings.Repeat("ab", 32)},
	}
	guests := doc{"l-1": stoppedGuest("pve1", "locked"), "l-2": stoppedGuest("pve2", "locked"), "d-1": stoppedGuest("pve1", "denied"), "y-2": stoppedGuest("pve2", "lying")}
	spec := l.specWithImages(images, guests)

	watch := l.watchProcesses()
	a := l.mustApply(spec, 3)
	seen := strings.Join(watch(), "\n")
	l.mustBeCreatedAndStopped("l-1", "l-2")
	l.mustReport(a, "401", "/denied.img", "should be "+strings.Repeat("ab", 32))
	for guest, image := range map[string]string{"d-1": "denied", "y-2": "lying"} {
		l.mustHaveNoImage(image, "pve1", "pve2")
		l.mustHaveNoVM(guest)
		if !slices.ContainsFunc(a.events, func(e eventDoc) bool { return e.Kind == "step-skipped" && e.Guest == guest }) {
			t.Errorf("%s was not skipped\n%s", guest, a)
		}
	}

	shown := map[string]string{"the processes": seen, "apply": a.allText() + fmt.Sprintf("%+v", a.events)}
	for _, e := range a.events {
		if e.Call != nil {
			shown["apply"] += strings.Join(e.Call.Args, " ") + e.Call.Error
		}
	}
	for _, args := range [][]string{
		{"plan", "-f", spec}, {"images"}, {"images", "-o", "json"}, {"runs"}, {"runs", "show", "1"}, {"runs", "show", "1", "-o", "json"}, {"status"}, {"why", "d-1"},
		{"images", "fetch", "locked", "--newest", "--yes"}, {"images", "fetch", "denied", "--yes"}, {"images", "prune", "--dry-run"},
	} {
		r := l.hlctl(args...)
		shown["hlctl "+strings.Join(args, " ")] = r.stdout + r.stderr
	}

	if !strings.Contains(shown["hlctl runs show 1"], "/locked.img") {
		t.Errorf("hlctl runs show 1 does not name the address: this looks at the wrong thing\n%s", shown["hlctl runs show 1"])
	}
	for what, text := range shown {
		for _, secret := range secrets {
			if strings.Contains(text, secret) {
				t.Errorf("%s: %q is shown: %.2000s", what, secret, text)
			}
		}
	}

	l.walk(func(path string, _ os.FileInfo) {
		rel, _ := filepath.Rel(l.dir, path)
		if strings.HasPrefix(rel, "spec-") {
			return // the Spec itself
		}
		data, err := readSparseFile(path)
		for _, secret := range secrets {
			if err == nil && bytes.Contains(data, []byte(secret)) {
				t.Errorf("%q lies in %s", secret, rel)
			}
		}
	})
}

// iso returns an ISO file.
func iso(seed uint64) []byte {
	content := bootableImage(seed, mib)
	copy(content[32769:], "CD001")
	return content
}

// An ISO file is where Proxmox looks for it, is in the guest's drive, and is there
// again when the guest is recreated.
func isoIsInTheDrive(l *lab) {
	t := l.t
	net := newInternet(t)
	content := iso(60)
	source := net.serve("/tools.iso", content)
	guests := doc{"cd-1": doc{"host": "pve1", "image": "lab", "cdrom": "tools"}, "cd-2": doc{"host": "pve2", "image": "lab", "cdrom": "tools", "state": "stopped"}}
	spec := l.specWithImages(doc{
		"lab": doc{"url": "file:" + l.path("files/lab.img")}, "tools": doc{"url": net.url("/tools.iso"), "type": "iso", "sha256": sha256Of(content)},
	}, guests)

	l.mustApply(spec, 0)
	l.mustBeHealthy("cd-1")
	l.mustBeCreatedAndStopped("cd-2")

	inDrive := func() {
		t.Helper()
		volume := "local:iso/tools-" + sha256Of(content)[:12] + ".iso"
		for host, vmid := range map[string]string{"pve1": l.confOf("cd-1").vmid, "pve2": l.confOf("cd-2").vmid} {
			found := false
			for line := range strings.Lines(l.qm(host, "config", vmid)) {
				found = found || strings.Contains(line, volume) && strings.Contains(line, "media=cdrom")
			}
			if !found {
				t.Errorf("%s is in no drive of VM %s:\n%s", volume, vmid, l.qm(host, "config", vmid))
			}
			got, err := os.ReadFile(l.host(host, "var/lib/vz/template/iso/tools-"+sha256Of(content)[:12]+".iso"))
			if err != nil {
				t.Fatalf("os.ReadFile: %v\n%s\n%d", err, host, len(got))
			}
			if !bytes.Equal(got, content) {
				t.Errorf("the ISO file on %s has %d bytes and differs from its source", host, len(got))
			}
		}
	}

	inDrive()
	copies := l.images("tools")
	if len(copies) != 2 {
		t.Fatalf("copies = %v, want 2 of them", copies)
	}
	expect.Equal(t, "copies[0].Type", copies[0].Type, "iso")
	expect.Equal(t, "copies[0].Format", copies[0].Format, "iso")
	expect.Equal(t, "copies[0].Verified", copies[0].Verified, "spec")
	if copies[0].Template != nil {
		t.Errorf("copies[0].Template = %v, want nil", copies[0].Template)
	}

	who := l.identityOf("cd-1")
	l.mustDo(0, "guests", "recreate", "cd-1", "--destroy", "cd-1")
	who.mustBeRecreated(l, "cd-1", false)
	l.mustBeHealthy("cd-1")
	inDrive()
	mustHaveServed(t, source, len(content), 1, 1)
	l.mustChangeNothing(spec)
	l.mustLeaveNothing()
}

// A host that cannot hold an image is refused before the download, after only the image's header was read. The other guests are created.
func unfitHostsDownloadNothing(l *lab) {
	t := l.t
	net := newInternet(t)

	const head = 128 << 10
	serve := func(path string, content []byte) doc {
		s := net.serve(path, content)
		newBarrierAt(s, head)
		t.Cleanup(func() {
			if n := s.Count(); n > head {
				t.Errorf("the WAN sent %d bytes of %s\n%s", n, path, describeRequests(s))
			}
		})
		return doc{"url": net.url(path), "sha256": sha256Of(content)}
	}

	large := bootableImage(70, 2*mib)
	copy(large, qcow2Header(20<<30))
	disc := serve("/disc.iso", iso(72))
	disc["type"] = "iso"
	guests := doc{
		"big": stoppedGuest("pve1", "big"), "full": stoppedGuest("pve2", "full"), "disc": doc{"host": "pve3", "image": "lab", "cdrom": "disc", "state": "stopped"},
		"ok-1": doc{"host": "pve1", "image": "lab"}, "ok-3": doc{"host": "pve3", "image": "lab", "clone": "off"},
	}
	spec := l.specWithImages(doc{
		"lab": doc{"url": "file:" + l.path("files/lab.img")},
		"big": serve("/big.img", large), "full": serve("/full.img", bootableImage(71, 2*mib)), "disc": disc,
	}, guests, func(d doc) { at(d, "guests", "disc")["clone"] = "off" })

	config := l.path("pmxcfs/storage.cfg")
	text := l.read("pmxcfs/storage.cfg")
	if !strings.Contains(text, " iso,") {
		t.Fatalf("storage.cfg: %s", text)
	}
	if err := os.WriteFile(config, []byte(strings.Replace(text, " iso,", " ", 1)), 0o640); err != nil {
		t.Fatal(err)
	}

	l.fault("storage-full", "pve2/local")
	a := l.mustApply(spec, 3)
	l.mustBeHealthy("ok-1", "ok-3")

	for guest, words := range map[string][]string{
		"big":  {"20 GiB", "1 GiB", "disk"},
		"full": {"local", "pve2", "2 MiB"},
		"disc": {"local", "pve3", "pvesm set local --content"},
	} {
		l.mustHaveNoVM(guest)
		text := a.notes("refused", guest)
		for _, e := range a.events {
			if e.Kind == "step-failed" && strings.HasSuffix(e.Step, "/"+guest) {
				text += e.Text
			}
		}
		for _, w := range words {
			if !strings.Contains(text, w) {
				t.Errorf("the refusal of %s does not say %q: %s\n%s", guest, w, text, a)
			}
		}
		l.mustHaveNoImage(guest, l.hostNames()...)
	}
	l.mustLeaveNothing()
}

// qcow2Header returns the beginning of a qcow2 image of that virtual size.
func qcow2Header(size uint64) []byte {
	h := make([]byte, 104)
	copy(h, "QFI\xfb\x00\x00\x00\x03")
	h[23] = 16
	for i := range 8 {
		h[24+i] = byte(size >> (56 - 8*i))
	}
	h[99] = 4
	h[103] = 104
	return h
}
