package image_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/agent/image"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/lab/wan"
	"github.com/homeiac/homelab/test/expect"
)

// randomImage returns an image without holes.
func randomImage(size int, seed uint64) []byte {
	b := make([]byte, size)
	_, _ = wan.Synthetic{Seed: seed, Size: int64(size)}.ReadAt(b, 0)
	return b
}

// fixture is the image folder and the store of one host.
type fixture struct {
	t  *testing.T
	s  *image.Store
	to image.Folder
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	return &fixture{t: t, s: image.New(nil).WithShortTimeouts(2*time.Second, 2*time.Second), to: image.FolderOf(t.TempDir(), "local", "/var/lib/vz", "")}
}

// afterRestart returns the fixture as it is after the agent was killed.
func (g *fixture) afterRestart() *fixture {
	return &fixture{t: g.t, s: image.New(nil).WithShortTimeouts(2*time.Second, 2*time.Second), to: g.to}
}

func (g *fixture) fetch(src *homelabv1.ImageSource, peers ...image.Peer) (image.Image, error) {
	g.t.Helper()
	img, _, _, err := g.s.Fetch(g.t.Context(), image.Job{Source: src, To: g.to, WAN: true, Peers: peers})
	return img, err
}

// wantStored checks that the folder has that file, and nothing half-written.
func (g *fixture) wantStored(src *homelabv1.ImageSource, content []byte) {
	g.t.Helper()
	img, ok := image.Find(src, g.to)
	if !ok {
		g.t.Fatal("it is not there")
	}
	wantFile(g.t, filepath.Join(g.to.Local, filepath.Base(img.Path)), content)
	g.wantNoPartialFiles()
}

// wantNoPartialFiles checks that nothing half-written is left.
func (g *fixture) wantNoPartialFiles() {
	g.t.Helper()
	if left, _ := filepath.Glob(filepath.Join(g.to.Local, ".*")); len(left) > 0 {
		g.t.Errorf("left over: %v", left)
	}
}

func serve(t *testing.T, s *wan.Server) string {
	t.Helper()
	srv := wan.Start(s)
	t.Cleanup(srv.Close)
	return srv.URL + "/noble.img"
}

func sourceFrom(url string, mirrors ...string) *homelabv1.ImageSource {
	return &homelabv1.ImageSource{Name: "noble", Url: url, Mirrors: mirrors}
}

func (g *fixture) wantRefused(err error, texts ...string) {
	g.t.Helper()
	g.wantKind(err, errdefs.ErrRefused, texts...)
	g.wantNoPartialFiles()
}

func (g *fixture) wantKind(err error, kind errdefs.Kind, texts ...string) {
	g.t.Helper()
	if errdefs.KindOf(err) != kind {
		g.t.Errorf("kind %q, want %q: %v", errdefs.KindOf(err), kind, err)
	}
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			g.t.Errorf("%q is not in: %v", text, err)
		}
	}
}

const imageBytes = 4 << 20

func TestRepeatedlyDroppedDownloadTransfersFileOnce(t *testing.T) {
	content := randomImage(imageBytes, 1)
	for name, src := range map[string]func(*wan.Server) *homelabv1.ImageSource{
		"with a checksum":    func(*wan.Server) *homelabv1.ImageSource { return &homelabv1.ImageSource{Sha256: sha256Hex(content)} },
		"with a strong ETag": func(s *wan.Server) *homelabv1.ImageSource { s.ETag = `"1"`; return new(homelabv1.ImageSource) },
	} {
		t.Run(name, func(t *testing.T) {
			g := newFixture(t)
			s := wan.New(content)
			s.DropEvery = imageBytes / 8
			one := src(s)
			one.Name, one.Url = "noble", serve(t, s)
			if _, err := g.fetch(one); err != nil {
				t.Fatal(err)
			}
			g.wantStored(one, content)
			if n := float64(s.Count()) / imageBytes; n > 1.05 {
				t.Errorf("the server sent %.2f times the file", n)
			}
		})
	}
}

func TestResumeNeedsStrongETagOrChecksum(t *testing.T) {
	for _, etag := range []string{"", `W/"1"`} {
		g := newFixture(t)
		s := wan.New(randomImage(imageBytes, 1))
		s.ETag = etag
		s.DropEvery = imageBytes / 8
		_, err := g.fetch(sourceFrom(serve(t, s)))
		g.wantKind(err, errdefs.ErrUnavailable, "512 KiB of 4 MiB")
		g.wantNoPartialFiles()
		for _, r := range s.Requests() {
			if r.Range != "" {
				t.Errorf("ETag %s: asked for %s", etag, r.Range)
			}
		}
		if n := len(s.Requests()); n < 2 || n > 6 {
			t.Errorf("got %d requests, want 2 to 6", n)
		}
	}
}

func TestDownloadRestartsIfFileChangesUnderETag(t *testing.T) {
	g := newFixture(t)
	old := randomImage(imageBytes, 1)
	content := randomImage(imageBytes, 2)
	s := wan.New(old)
	s.ETag = `"1"`
	s.EndsAt = imageBytes / 2
	src := sourceFrom(serve(t, s))
	s.BeforeSend = func(offset int64, _ <-chan struct{}) {
		if offset+wan.Step >= imageBytes/2 {
			s.Change(func(s *wan.Server) {
				s.Replace(content)
				s.ETag = `"2"`
				s.EndsAt = 0
				s.BeforeSend = nil
			})
		}
	}

	if _, err := g.fetch(src); err != nil {
		t.Fatal(err)
	}
	g.wantStored(src, content)
	if r := s.Requests(); len(r) < 2 || r[1].IfRange != `"1"` {
		t.Errorf("requests = %+v, want a second one with the old ETag", r)
	}
}

func TestTruncatedDownloadTriesMirrorAndReportsReceivedSize(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	short := wan.New(content)
	good := wan.New(content)
	short.EndsAt = imageBytes / 2
	src := sourceFrom(serve(t, short), serve(t, good))
	if _, err := g.fetch(src); err != nil {
		t.Fatal(err)
	}
	g.wantStored(src, content)
	if r := good.Requests(); len(r) != 1 || r[0].Range != "" {
		t.Errorf("without a checksum no mirror goes on from another's part: %+v", r)
	}

	g = newFixture(t)
	_, err := g.fetch(sourceFrom(src.GetUrl()))
	g.wantKind(err, errdefs.ErrUnavailable, "2 MiB of 4 MiB")
	g.wantNoPartialFiles()

	// With a checksum the download is resumed, and the received data is kept for the next fetch.
	g = newFixture(t)
	again := wan.New(content)
	known := &homelabv1.ImageSource{Name: "noble", Url: src.GetUrl(), Sha256: sha256Hex(content)}
	_, err = g.fetch(known)
	g.wantKind(err, errdefs.ErrUnavailable, "2 MiB of 4 MiB")
	parts := g.afterRestart().s.Parts([]image.Folder{g.to})
	if len(parts) != 1 {
		t.Fatalf("parts = %v, want one", parts)
	}
	expect.Equal(t, "done bytes", parts[0].GetDoneBytes(), imageBytes/2)
	expect.Equal(t, "bytes", parts[0].GetBytes(), imageBytes)
	expect.Equal(t, "active", parts[0].GetActive(), false)
	expect.Equal(t, "SHA-256", parts[0].GetSha256(), sha256Hex(content))

	known.Mirrors = []string{serve(t, again)}
	if _, err := g.afterRestart().fetch(known); err != nil {
		t.Fatal(err)
	}
	g.wantStored(known, content)
	if n := again.Count(); n != imageBytes/2 {
		t.Errorf("the mirror sent %d bytes", n)
	}
}

func TestFetchRefusesDataPastTheContentLength(t *testing.T) {
	content := randomImage(imageBytes, 1)
	for _, with := range []string{"", sha256Hex(content)} {
		g := newFixture(t)
		s := wan.New(content)
		s.ExtraBytes = 100
		src := sourceFrom(serve(t, s))
		src.Sha256 = with
		_, err := g.fetch(src)
		g.wantRefused(err, "is longer than its announced length of 4194304 bytes")
	}
	// A server that states no length sends more than the size that the step knows.
	g := newFixture(t)
	s := wan.New(randomImage(imageBytes+100, 1))
	s.NoLength = true
	src := sourceFrom(serve(t, s))
	src.Sha256 = sha256Hex(content)
	src.Bytes = imageBytes
	_, err := g.fetch(src)
	g.wantRefused(err, "is longer than its announced length of 4194304 bytes")
}

func TestHTMLPageIsRefused(t *testing.T) {
	g := newFixture(t)
	s := wan.New(randomImage(imageBytes, 1))
	s.HTML = true
	src := sourceFrom(serve(t, s))
	_, err := g.fetch(src)
	g.wantRefused(err, "an HTML page, not an image")
	src.Sha256 = strings.Repeat("0", 64)
	_, err = g.fetch(src)
	g.wantRefused(err, "an HTML page, not an image")
}

func TestWrongChecksumIsRefusedAndURLNotRetried(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	bad := wan.New(randomImage(imageBytes, 2))
	good := wan.New(content)
	src := sourceFrom(serve(t, bad))
	src.Sha256 = sha256Hex(content)
	_, err := g.fetch(src)
	g.wantRefused(err, sha256Hex(content), sha256Hex(randomImage(imageBytes, 2)))
	if n := len(bad.Requests()); n != 1 {
		t.Errorf("asked %d times", n)
	}
	src.Mirrors = []string{serve(t, good)}
	if _, err := g.fetch(src); err != nil {
		t.Fatal(err)
	}
	g.wantStored(src, content)
}

func TestPartOfAnotherFileIsDiscardedBeforeServerIsBlamed(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	s := wan.New(randomImage(imageBytes, 2))
	s.EndsAt = imageBytes / 2
	s.BeforeSend = func(offset int64, _ <-chan struct{}) {
		if offset+wan.Step >= imageBytes/2 {
			s.Change(func(s *wan.Server) {
				s.Replace(content)
				s.EndsAt = 0
				s.BeforeSend = nil
			})
		}
	}
	src := sourceFrom(serve(t, s))
	src.Sha256 = sha256Hex(content)
	if _, err := g.fetch(src); err != nil {
		t.Fatal(err)
	}
	g.wantStored(src, content)
}

func TestFileThatDiffersFromRecordIsRefused(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	s := wan.New(randomImage(imageBytes/2, 2))
	src := sourceFrom(serve(t, s))
	src.Sha256 = sha256Hex(content)
	src.Verification = homelabv1.Verification_VERIFICATION_NO
	src.Bytes = imageBytes
	_, err := g.fetch(src)
	g.wantRefused(err, sha256Hex(content), sha256Hex(randomImage(imageBytes/2, 2)), "hlctl images fetch noble --newest")
}

func TestNewestDoesNotAdviseItselfWhenTheFileDiffersFromItsList(t *testing.T) {
	g := newFixture(t)
	src := sourceFrom(serve(t, wan.New(randomImage(imageBytes/2, 2))))
	src.Sha256 = sha256Hex(randomImage(imageBytes/2, 1))
	src.Verification = homelabv1.Verification_VERIFICATION_LIST
	_, err := g.fetch(src)
	g.wantRefused(err, "hlctl images fetch noble --newest")
	_, _, _, err = g.s.Fetch(t.Context(), image.Job{Source: src, To: g.to, WAN: true, Refresh: true})
	g.wantRefused(err, "does not match its published list of checksums", "images.noble.checksums")
	if strings.Contains(err.Error(), "--newest") {
		t.Errorf("it advises itself: %v", err)
	}
}

func TestFetchHandlesServerResponses(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	s := wan.New(content)
	s.Status = 503
	s.Times = 2
	src := sourceFrom(serve(t, s))
	if _, err := g.fetch(src); err != nil {
		t.Fatal(err)
	}
	g.wantStored(src, content)

	for status, kind := range map[int]errdefs.Kind{404: errdefs.ErrNotFound, 403: errdefs.ErrUnavailable, 500: errdefs.ErrUnavailable} {
		g := newFixture(t)
		s := wan.New(content)
		s.Status = status
		_, err := g.fetch(sourceFrom(serve(t, s)))
		g.wantKind(err, kind)
		g.wantNoPartialFiles()
		attempts := 1
		if status == 500 {
			attempts = 5
		}
		expect.Equal(t, fmt.Sprint("requests with status ", status), len(s.Requests()), attempts)
	}

	// The error names all sources, and a refusal decides its kind.
	g = newFixture(t)
	missing := wan.New(nil)
	page := wan.New(nil)
	missing.Status = 404
	page.HTML = true
	src = sourceFrom(serve(t, missing), serve(t, page))
	_, err := g.fetch(src)
	g.wantRefused(err, src.GetUrl(), "404", src.GetMirrors()[0], "an HTML page")
}

func TestUserAndPasswordAreSentButNeverReported(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	s := wan.New(content)
	s.User = "me"
	s.Password = "hush"
	url := strings.Replace(serve(t, s), "https://", "https://me:hush@", 1)
	src := sourceFrom(url)
	img, err := g.fetch(src)
	expect.NoError(t, "Fetch", err)
	if strings.Contains(img.Record.URL, "hush") {
		t.Fatalf("recorded URL = %s, want no password", img.Record.URL)
	}

	s.Change(func(s *wan.Server) { s.Password = "other" })
	src.Name = "other"
	_, err = g.fetch(src)
	if err == nil || !strings.Contains(err.Error(), "401") {
		t.Fatalf("Fetch = %v, want status 401", err)
	}
	if strings.Contains(err.Error(), "hush") {
		t.Errorf("error = %v, want no password", err)
	}
}

func TestRedirectsAreFollowed(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	s := wan.New(content)
	away := wan.New(nil)
	away.Redirect = serve(t, s)
	src := sourceFrom(serve(t, away))
	if _, err := g.fetch(src); err != nil {
		t.Fatal(err)
	}
	g.wantStored(src, content)
}

func TestStalledServerEndsAttempt(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	s := wan.New(content)
	g.s.WithShortTimeouts(2*time.Second, 0)
	stood := false
	s.ETag = `"1"`
	s.BeforeSend = func(offset int64, done <-chan struct{}) {
		if offset >= imageBytes/2 && !stood {
			stood = true
			<-done
		}
	}

	src := sourceFrom(serve(t, s))
	if _, err := g.fetch(src); err != nil {
		t.Fatal(err)
	}
	g.wantStored(src, content)
	if r := s.Requests(); len(r) < 2 || r[1].Range == "" {
		t.Errorf("requests = %+v, want a second one with a range", r)
	}
}

// interruptHalfway fetches about half of the file, and then stops like an agent that is killed.
func (g *fixture) interruptHalfway(src *homelabv1.ImageSource, s *wan.Server) {
	g.t.Helper()
	ctx, kill := context.WithCancel(g.t.Context())
	defer kill()
	reached := make(chan struct{})
	s.Change(func(s *wan.Server) {
		s.BeforeSend = func(offset int64, done <-chan struct{}) {
			if offset == imageBytes/2 {
				close(reached)
				<-done
			}
		}
	})

	go func() {
		<-reached
		for { // wait until the sent data has arrived
			if p := g.s.Parts([]image.Folder{g.to}); len(p) == 1 && p[0].GetDoneBytes() >= imageBytes/2 && p[0].GetActive() {
				kill()
				return
			}
		}
	}()

	if _, _, _, err := g.s.Fetch(ctx, image.Job{Source: src, To: g.to, WAN: true}); !errors.Is(err, context.Canceled) {
		g.t.Fatal(err)
	}
	s.Change(func(s *wan.Server) { s.BeforeSend = nil })
}

func TestKilledFetchResumesFromItsPart(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	s := wan.New(content)
	src := sourceFrom(serve(t, s))
	src.Sha512 = ""
	s.ETag = `"1"`
	g.interruptHalfway(src, s)
	if _, err := g.afterRestart().fetch(src); err != nil {
		t.Fatal(err)
	}
	g.wantStored(src, content)
	if n := s.Count(); n > imageBytes*105/100 {
		t.Errorf("%d bytes", n)
	}
}

// The parts are deleted even if there is no complete file.
func TestRemoveDeletesPartialDownloads(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	s := wan.New(content)
	src := sourceFrom(serve(t, s))
	src.Sha256 = sha256Hex(content)
	g.interruptHalfway(src, s)
	if got := g.s.Paths(sha256Hex(randomImage(imageBytes, 2)), g.to); len(got) > 0 {
		t.Errorf("of another digest: %v", got)
	}
	if got := g.s.Paths(sha256Hex(content), g.to); len(got) != 1 || filepath.Dir(got[0]) != g.to.Host {
		t.Errorf("Paths = %v, want one in %s", got, g.to.Host)
	}
	for range 2 {
		if err := g.s.Remove(sha256Hex(content), g.to); err != nil {
			t.Fatal(err)
		}
	}
	g.wantNoPartialFiles()
}

// What a power cut leaves is what was synced before the sidecar was written.
func TestFetchResumesAfterACrash(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	s := wan.New(content)
	src := sourceFrom(serve(t, s))
	src.Sha256 = sha256Hex(content)
	goOn := make(chan struct{})
	s.BeforeSend = func(offset int64, _ <-chan struct{}) {
		if offset == imageBytes/2 {
			<-goOn
		}
	}

	over := make(chan struct{})
	go func() {
		defer close(over)
		_, _, _, _ = g.s.Fetch(t.Context(), image.Job{Source: src, To: g.to, WAN: true})
	}()

	after := newFixture(t)
	var done int64
	for done == 0 { // as the disk has it
		if p := g.afterRestart().s.Parts([]image.Folder{g.to}); len(p) == 1 {
			done = p[0].GetDoneBytes()
		}
	}
	if err := os.MkdirAll(after.to.Local, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, kind := range []string{".*.part.json", ".*.part"} { // the part may be further on, as after a power cut
		paths, _ := filepath.Glob(filepath.Join(g.to.Local, kind))
		for _, path := range paths {
			data, err := os.ReadFile(path)
			if err == nil {
				err = os.WriteFile(filepath.Join(after.to.Local, filepath.Base(path)), data, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}

	before := s.Requests()
	close(goOn)
	<-over
	if _, err := after.fetch(src); err != nil {
		t.Fatal(err)
	}
	after.wantStored(src, content)
	requests := s.Requests()
	if len(requests) != len(before)+1 {
		t.Fatalf("requests = %+v, want %d", requests, len(before)+1)
	}
	if r := requests[1]; r.Range == "" || r.Sent > imageBytes-done {
		t.Errorf("second request = %+v, want a range of at most %d bytes", r, imageBytes-done)
	}
}

func TestFetchDoesNotResumeADamagedPart(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	s := wan.New(content)
	src := sourceFrom(serve(t, s))
	src.Sha256 = sha256Hex(content)
	g.interruptHalfway(src, s)

	parts, _ := filepath.Glob(filepath.Join(g.to.Local, ".*.part"))
	if len(parts) != 1 {
		t.Fatalf("parts = %v, want one", parts)
	}
	f, err := os.OpenFile(parts[0], os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = f.WriteAt([]byte("damage"), imageBytes/4)
	_ = f.Close()

	if _, err := g.afterRestart().fetch(src); err != nil {
		t.Fatal(err)
	}
	g.wantStored(src, content)
	if r := s.Requests(); len(r) != 2 || r[1].Range != "" {
		t.Errorf("requests = %+v, want two, the second without a range", r)
	}
}

func TestCheckRefusesBeforeTheBodyIsRead(t *testing.T) {
	g := newFixture(t)
	s := wan.FromReader(wan.Synthetic{Seed: 1, Size: 1 << 30}, 1<<30)
	src := sourceFrom(serve(t, s))
	var seen image.FileInfo
	_, _, _, err := g.s.Fetch(t.Context(), image.Job{Source: src, To: g.to, WAN: true, Check: func(s image.FileInfo) (int64, error) {
		seen = s
		return 0, errdefs.Errorf(errdefs.ErrRefused, "no room for it")
	}})
	g.wantRefused(err, "no room for it")
	expect.Equal(t, "bytes", seen.Bytes, 1<<30)
	expect.Equal(t, "format", seen.Format, "raw")
	expect.Equal(t, "virtual bytes", seen.VirtualBytes, 1<<30)
	expect.Equal(t, "requests", len(s.Requests()), 1)
}
