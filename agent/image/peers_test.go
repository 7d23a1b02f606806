package image_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homeiac/homelab/agent/image"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/lab/wan"
	"github.com/homeiac/homelab/test/expect"
)

// host is another host's store as a peer, without the network.
type host struct {
	name string
	g    *fixture
	// corrupt modifies the data that the peer sends. failAfter aborts the transfer after that many bytes.
	corrupt   func(b []byte, offset int64)
	failAfter int64

	// onPull is called for each request, before the peer answers.
	onPull func()

	mu    sync.Mutex
	asked []int64 // offsets
}

func (h *host) Name() string { return h.name }

func (h *host) offsets() []int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.asked)
}

func (h *host) Pull(ctx context.Context, want image.Digests, offset int64) (image.PeerDownload, error) {
	h.mu.Lock()
	h.asked = append(h.asked, offset)
	h.mu.Unlock()
	if h.onPull != nil {
		h.onPull()
	}
	file, err := h.g.s.OpenUpload(want, offset, []image.Folder{h.g.to})
	if err != nil {
		return image.PeerDownload{}, err
	}
	r, w := io.Pipe()
	go func() {
		defer file.Close()
		_ = w.CloseWithError(h.sendFile(ctx, file, offset, w))
	}()
	return image.PeerDownload{ReadCloser: r, Bytes: file.Bytes, Complete: file.Complete}, nil
}

// sendFile sends the file from an offset on, until the host fails.
func (h *host) sendFile(ctx context.Context, file *image.Upload, at int64, to io.Writer) error {
	for {
		b := make([]byte, 64<<10)
		n, err := file.ReadNext(ctx, b)
		if err != nil {
			return err
		}
		if h.failAfter > 0 && at+int64(n) > h.failAfter {
			return errdefs.Errorf(errdefs.ErrUnavailable, "connection reset by peer")
		}
		if h.corrupt != nil {
			h.corrupt(b[:n], at)
		}
		at += int64(n)
		if _, err := to.Write(b[:n]); err != nil {
			return err
		}
	}
}

// peerWith returns a host that has the file.
func peerWith(t *testing.T, name string, content []byte) *host {
	t.Helper()
	g := newFixture(t)
	src := sourceFrom(serve(t, wan.New(content)))
	src.Sha256 = sha256Hex(content)
	if _, err := g.fetch(src); err != nil {
		t.Fatal(err)
	}
	return &host{name: name, g: g}
}

// pull fetches only from peers. It also returns the reports about peers that sent wrong data.
func (g *fixture) pull(src *homelabv1.ImageSource, peers ...image.Peer) (from string, badPeers map[string]string, err error) {
	g.t.Helper()
	badPeers = make(map[string]string)
	_, _, from, err = g.s.Fetch(g.t.Context(), image.Job{
		Source: src, To: g.to, Peers: peers, OnBadPeer: func(peer, text string) { badPeers[peer] = text },
	})
	return from, badPeers, err
}

func sourceWithDigest(content []byte) *homelabv1.ImageSource {
	return &homelabv1.ImageSource{Name: "noble", Url: "http://127.0.0.1:1/noble.img", Sha256: sha256Hex(content), Bytes: int64(len(content))}
}

func TestFileIsFetchedFromPeer(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	pve2 := peerWith(t, "pve2", content)
	from, _, err := g.pull(sourceWithDigest(content), pve2)
	expect.NoError(t, "pull", err)
	expect.Equal(t, "sender", from, "pve2")
	g.wantStored(sourceWithDigest(content), content)
}

func TestPeersAreNotAskedWithoutDigest(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	pve2 := peerWith(t, "pve2", content)
	src := sourceWithDigest(content)
	src.Sha256 = ""
	if _, _, err := g.pull(src, pve2); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("got %v", err)
	}
	if len(pve2.offsets()) > 0 {
		t.Error("it was asked")
	}
}

// pauseHalfway makes a source of imageBytes bytes signal that it has sent half of them, and then wait for goOn.
func pauseHalfway(s *wan.Server) (half, goOn chan struct{}) {
	half = make(chan struct{})
	goOn = make(chan struct{})
	s.BeforeSend = func(offset int64, _ <-chan struct{}) {
		if offset == imageBytes/2 {
			close(half)
			<-goOn
		}
	}
	return half, goOn
}

// One host reads the source; a second takes the bytes from it as they come, and a
// third from the second.
func TestDataIsRelayedDuringDownload(t *testing.T) {
	content := randomImage(imageBytes, 1)
	s := wan.New(content)
	src := sourceWithDigest(content)
	src.Url = serve(t, s)
	half, goOn := pauseHalfway(s)
	first := newFixture(t)
	second := newFixture(t)
	third := newFixture(t)

	var all sync.WaitGroup
	all.Go(func() {
		if _, err := first.fetch(src); err != nil {
			t.Error(err)
		}
	})
	all.Go(func() {
		if _, _, err := second.pull(src, &host{name: "pve1", g: first}); err != nil {
			t.Error(err)
		}
	})

	passed := make(chan struct{})
	var once sync.Once
	all.Go(func() {
		_, _, _, err := third.s.Fetch(t.Context(), image.Job{
			Source: src, To: third.to, Peers: []image.Peer{&host{name: "pve2", g: second}},
			Progress: func(told image.Progress) {
				if told.Done >= imageBytes/2 {
					once.Do(func() { close(passed) })
				}
			},
		})
		if err != nil {
			t.Error(err)
		}
	})

	<-half
	<-passed // half of the file reached the third host while the source was paused
	close(goOn)
	all.Wait()

	for _, g := range []*fixture{first, second, third} {
		g.wantStored(src, content)
	}
	if s.Count() != imageBytes {
		t.Errorf("the source sent %d bytes", s.Count())
	}
}

// All hosts of a run start at once, so a host's first peer may start slightly later than the host.
func TestFirstPeerGetsGracePeriod(t *testing.T) {
	content := randomImage(imageBytes, 1)
	late := &host{name: "pve2", g: newFixture(t)}
	has := peerWith(t, "pve3", content)
	begun := make(chan struct{})
	begin := sync.OnceFunc(func() { close(begun) })
	late.onPull = func() {
		if len(late.offsets()) == 2 {
			begin()
		}
	}

	g := newFixture(t)
	g.s = image.New(nil).WithShortTimeouts(2e9, 200e9) // the test does not wait that long
	var all sync.WaitGroup
	all.Go(func() {
		<-begun
		if _, _, err := late.g.pull(sourceWithDigest(content), has); err != nil {
			t.Error(err)
		}
	})

	other := &host{name: "pve4", g: has.g}
	from, _, err := g.pull(sourceWithDigest(content), late, other)
	expect.Equal(t, "error of the pull", err, nil)
	expect.Equal(t, "sender", from, "pve2")
	expect.Equal(t, "requests to pve4", len(other.offsets()), 0)
	begin()
	all.Wait()

	g.s = image.New(nil).WithShortTimeouts(2e9, 1e9)
	g.to.Local = t.TempDir()
	from, _, err = g.pull(sourceWithDigest(content), &host{name: "pve5", g: newFixture(t)}, other)
	expect.NoError(t, "pull", err)
	expect.Equal(t, "sender if the first peer never begins", from, "pve4")
}

func TestPeerResumesWhenTheDownloadingHostDies(t *testing.T) {
	content := randomImage(imageBytes, 1)
	s := wan.New(content)
	src := sourceWithDigest(content)
	src.Url = serve(t, s)
	first := newFixture(t)
	second := newFixture(t)
	second.s = image.New(nil).WithShortTimeouts(2e9, 0)
	ctx, kill := context.WithCancel(t.Context())
	s.BeforeSend = func(offset int64, done <-chan struct{}) {
		if offset == imageBytes/2 {
			<-done
		}
	}

	var all sync.WaitGroup
	all.Go(func() {
		if _, _, _, err := first.s.Fetch(ctx, image.Job{Source: src, To: first.to, WAN: true}); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	})
	for len(first.s.Parts([]image.Folder{first.to})) == 0 {
	}

	_, _, _, err := second.s.Fetch(t.Context(), image.Job{
		Source: src, To: second.to, Peers: []image.Peer{&host{name: "pve1", g: first}},
		Progress: func(told image.Progress) {
			if told.Done == imageBytes/2 {
				kill()
			}
		},
	})
	all.Wait()
	second.wantKind(err, errdefs.ErrUnavailable, "received 2 MiB of 4 MiB; copying from the other hosts failed: pve1: ")

	s.Change(func(s *wan.Server) { s.BeforeSend = nil })
	if _, err := second.fetch(src); err != nil {
		t.Fatal(err)
	}
	second.wantStored(src, content)
	if s.Count() > imageBytes*105/100 {
		t.Errorf("the source sent %d bytes", s.Count())
	}
}

func TestNextPeerContinuesInterruptedTransfer(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	pve2 := peerWith(t, "pve2", content)
	pve3 := peerWith(t, "pve3", content)
	pve2.failAfter = imageBytes / 2

	from, _, err := g.pull(sourceWithDigest(content), pve2, pve3)
	expect.NoError(t, "pull", err)
	expect.Equal(t, "senders", from, "pve2, pve3")
	g.wantStored(sourceWithDigest(content), content)
	if got := pve3.offsets(); len(got) != 1 || got[0] != imageBytes/2 {
		t.Errorf("offsets asked of pve3 = %v, want only %d", got, imageBytes/2)
	}
}

func corruptByte(b []byte, offset int64) {
	if offset <= imageBytes/4 && offset+int64(len(b)) > imageBytes/4 {
		b[imageBytes/4-offset] ^= 1
	}
}

func TestPeerWithWrongDataIsReportedAndSkipped(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	pve2 := peerWith(t, "pve2", content)
	pve3 := peerWith(t, "pve3", content)
	pve2.corrupt = corruptByte

	from, badPeers, err := g.pull(sourceWithDigest(content), pve2, pve3)
	expect.NoError(t, "pull", err)
	expect.Equal(t, "sender", from, "pve3")
	g.wantStored(sourceWithDigest(content), content)
	expect.Equal(t, "number of liars", len(badPeers), 1)
	prefix, suffix := "pve2 sent data with the wrong checksum: SHA-256 ", ", should be "+sha256Hex(content)
	if text := badPeers["pve2"]; !strings.HasPrefix(text, prefix) || !strings.HasSuffix(text, suffix) {
		t.Errorf("report = %q, want %q...%q", text, prefix, suffix)
	}
	expect.Equal(t, "requests to pve2", len(pve2.offsets()), 1)
}

func TestBadPeerAmongSeveralIsIdentified(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	pve2 := peerWith(t, "pve2", content)
	pve3 := peerWith(t, "pve3", content)
	pve4 := peerWith(t, "pve4", content)
	pve2.failAfter = imageBytes / 8
	pve3.corrupt = corruptByte

	from, badPeers, err := g.pull(sourceWithDigest(content), pve2, pve3, pve4)
	expect.NoError(t, "pull", err)
	expect.Equal(t, "sender", from, "pve4")
	g.wantStored(sourceWithDigest(content), content)
	expect.Equal(t, "number of reports", len(badPeers), 2)
	if want := "the data from pve2 and pve3 has the wrong checksum"; !strings.Contains(badPeers[""], want) {
		t.Errorf("reports = %v, want one with %q", badPeers, want)
	}
	if badPeers["pve3"] == "" {
		t.Errorf("reports = %v, want one about pve3", badPeers)
	}
}

func TestFetchFallsBackToSourceAfterBadPeer(t *testing.T) {
	content := randomImage(imageBytes, 1)
	g := newFixture(t)
	pve2 := peerWith(t, "pve2", content)
	s := wan.New(content)
	pve2.corrupt = func(b []byte, _ int64) { copy(b, "<html>") }
	src := sourceWithDigest(content)
	src.Url = serve(t, s)
	if _, err := g.fetch(src, pve2); err != nil {
		t.Fatal(err)
	}
	g.wantStored(src, content)
}

func TestFilesAreServedByDigestOnly(t *testing.T) {
	content := randomImage(imageBytes, 1)
	pve2 := peerWith(t, "pve2", content)
	folders := []image.Folder{pve2.g.to}

	for _, want := range []image.Digests{{}, {SHA256: "noble"}, {SHA256: "../../etc/passwd"}, {SHA256: strings.ToUpper(sha256Hex(content))}} {
		if _, err := pve2.g.s.OpenUpload(want, 0, folders); !errors.Is(err, errdefs.ErrInvalid) {
			t.Errorf("OpenUpload(%v) = %v, want ErrInvalid", want, err)
		}
	}
	if _, err := pve2.g.s.OpenUpload(image.Digests{SHA256: strings.Repeat("0", 64)}, 0, folders); !errors.Is(err, errdefs.ErrNotFound) {
		t.Errorf("OpenUpload of an unknown digest = %v, want ErrNotFound", err)
	}
	if _, err := pve2.g.s.OpenUpload(image.Digests{SHA256: sha256Hex(content)}, imageBytes+1, folders); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("OpenUpload past the end = %v, want ErrInvalid", err)
	}

	var at []*image.Upload
	for {
		p, err := pve2.g.s.OpenUpload(image.Digests{SHA256: sha256Hex(content)}, 0, folders)
		if err != nil {
			pve2.g.wantKind(err, errdefs.ErrBusy)
			break
		}
		at = append(at, p)
	}
	expect.Equal(t, "concurrent uploads", len(at), 8)

	if err := pve2.g.s.Remove(sha256Hex(content), pve2.g.to); !errors.Is(err, errdefs.ErrBusy) {
		t.Errorf("removed while it was read: %v", err)
	}
	for _, p := range at {
		p.Close()
	}
	for range 2 {
		if err := pve2.g.s.Remove(sha256Hex(content), pve2.g.to); err != nil {
			t.Error(err)
		}
	}
	if n := len(image.List(folders)); n != 0 {
		t.Errorf("%d are listed", n)
	}
}

// When the host that read the source is lost, the peers soon report that, so that one of them can continue the download.
func TestPeersWithEqualPartsDoNotWaitForEachOther(t *testing.T) {
	content := raw(1 << 20)
	whole := peerWith(t, "pve1", content)
	whole.failAfter = 512 << 10
	src := sourceWithDigest(content)
	one := &host{name: "pve2", g: newFixture(t)}
	two := &host{name: "pve3", g: newFixture(t)}
	for _, h := range []*host{one, two} {
		h.g.s.WithShortTimeouts(time.Minute, time.Minute).WithShortPeerTimeouts(20*time.Millisecond, 20*time.Millisecond)
	}

	var both sync.WaitGroup
	for mine, other := range map[*host]*host{one: two, two: one} {
		both.Go(func() {
			_, _, err := mine.g.pull(src, whole, other)
			expect.Error(t, err, errdefs.ErrUnavailable, "512 KiB of 1 MiB")
		})
	}
	both.Wait()
}

// That applies to every peer to which the data was relayed.
func TestWrongDataIsDiscardedByEveryPeer(t *testing.T) {
	content := raw(1 << 20)
	src := sourceWithDigest(content)
	server := wan.New(append(raw(1<<20-8), "another!"...))
	going := make(chan struct{})
	server.BeforeSend = func(offset int64, done <-chan struct{}) {
		if offset >= 512<<10 {
			select {
			case <-going:
			case <-done:
			}
		}
	}
	src.Url = serve(t, server)
	reader := &host{name: "pve1", g: newFixture(t)}
	other := newFixture(t)

	var both sync.WaitGroup
	both.Go(func() {
		if _, err := reader.g.fetch(src); !errors.Is(err, errdefs.ErrRefused) {
			t.Errorf("a wrong file: %v", err)
		}
	})
	both.Go(func() {
		told := false
		_, _, _, err := other.s.Fetch(t.Context(), image.Job{
			Source: src, To: other.to, Peers: []image.Peer{reader},
			Progress: func(p image.Progress) {
				if p.Done == 512<<10 && !told {
					told = true
					close(going)
				}
			},
		})
		if err == nil {
			t.Error("it was taken")
		}
	})
	both.Wait()

	for _, g := range []*fixture{reader.g, other} {
		if parts := g.s.Parts([]image.Folder{g.to}); len(parts) > 0 {
			t.Errorf("parts = %v, want none", parts)
		}
	}
}

func TestUploadWaitsForTheSizeOfTheFile(t *testing.T) {
	content := randomImage(imageBytes, 1)
	asked := make(chan struct{})
	answer := make(chan struct{})
	files := wan.New(content)
	srv := wan.Start(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		close(asked)
		<-answer
		files.ServeHTTP(w, r)
	}))
	defer srv.Close()

	g := newFixture(t)
	src := sourceWithDigest(content)
	src.Url = srv.URL
	src.Bytes = 0
	fetched := make(chan error, 1)
	go func() {
		_, err := g.fetch(src)
		fetched <- err
	}()

	<-asked
	file, err := g.s.OpenUpload(image.Digests{SHA256: sha256Hex(content)}, 0, []image.Folder{g.to})
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if file.Bytes != 0 {
		t.Errorf("%d bytes are known before the source answered", file.Bytes)
	}

	close(answer)
	expect.Equal(t, "error of Ready", file.WaitForSize(t.Context()), nil)
	expect.Equal(t, "bytes", file.Bytes, imageBytes)
	if err := <-fetched; err != nil {
		t.Error(err)
	}
}
