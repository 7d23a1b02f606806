package image_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/homeiac/homelab/agent/image"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/lab/wan"
	"github.com/homeiac/homelab/test/expect"
)

func raw(size int) []byte {
	b := make([]byte, size)
	copy(b[1024:], "content")
	b[510] = 0x55
	b[511] = 0xaa
	return b
}

func qcow2(backing uint64, features uint64) []byte {
	b := make([]byte, 512)
	copy(b, "QFI\xfb")
	binary.BigEndian.PutUint32(b[4:], 3)
	binary.BigEndian.PutUint64(b[8:], backing)
	binary.BigEndian.PutUint64(b[72:], features)
	return b
}

func sha256Hex(b []byte) string { s := sha256.Sum256(b); return hex.EncodeToString(s[:]) }

func ignoreProgress(int64, int64) {}

// fetch fetches an image from its source, with the given free space.
func fetch(ctx context.Context, s *image.Store, src *homelabv1.ImageSource, to image.Folder, free int64, told func(n, total int64)) (image.Image, bool, error) {
	job := image.Job{Source: src, To: to, WAN: true, Progress: func(t image.Progress) { told(t.Done, t.Total) }}
	if free >= 0 {
		job.Check = func(seen image.FileInfo) (int64, error) {
			if seen.Bytes > free {
				return 0, errdefs.Errorf(errdefs.ErrRefused, "it needs %d bytes, storage local has %d free", seen.Bytes, free)
			}
			return free, nil
		}
	}
	img, changed, _, err := s.Fetch(ctx, job)
	return img, changed, err
}

// newTestStore returns a store whose file root has one image, and a folder to fetch into.
func newTestStore(t *testing.T, content []byte) (s *image.Store, url string, to image.Folder) {
	t.Helper()
	dir := t.TempDir()
	files := filepath.Join(dir, "files")
	if err := os.MkdirAll(files, 0o755); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(files, "noble.img")
	if err := os.WriteFile(file, content, 0o644); err != nil {
		t.Fatal(err)
	}
	return image.New(image.Roots{files}), "file:" + file, image.FolderOf(filepath.Join(dir, "root"), "local", "/var/lib/vz", "")
}

func TestFetchAFileAndFindItAgain(t *testing.T) {
	content := raw(3 << 20)
	s, url, to := newTestStore(t, content)
	src := &homelabv1.ImageSource{Name: "noble", Url: url, Sha256: strings.ToUpper(sha256Hex(content))}
	if _, ok := image.Find(src, to); ok {
		t.Error("found before it was fetched")
	}

	var told int64
	img, changed, err := fetch(t.Context(), s, src, to, -1, func(n, total int64) {
		told = n
		expect.Equal(t, "total", total, int64(len(content)))
	})
	expect.NoError(t, "Fetch", err)
	expect.Equal(t, "changed", changed, true)
	expect.Equal(t, "the last progress", told, int64(len(content)))

	want := "/var/lib/vz/template/homelab/noble-" + sha256Hex(content)[:12] + ".raw"
	expect.Equal(t, "path", img.Path, want)
	expect.Equal(t, "format", img.Record.Format, "raw")
	expect.Equal(t, "verified", img.Record.Verified, true)
	wantFile(t, filepath.Join(to.Local, filepath.Base(want)), content)

	_, changed, err = fetch(t.Context(), s, src, to, -1, ignoreProgress)
	expect.NoError(t, "the second Fetch", err)
	expect.Equal(t, "changed by the second Fetch", changed, false)

	listed := onlyImage(t, to)
	expect.Equal(t, "SHA-256", listed.GetSha256(), sha256Hex(content))
	expect.Equal(t, "storage", listed.GetStorage(), "local")
	expect.Equal(t, "bytes", listed.GetBytes(), int64(len(content)))
	left, _ := filepath.Glob(filepath.Join(to.Local, ".*"))
	if len(left) > 0 {
		t.Errorf("left over: %v", left)
	}
}

func TestDifferentDigestIsDifferentImage(t *testing.T) {
	s, url, to := newTestStore(t, raw(1<<20))
	if _, _, err := fetch(t.Context(), s, &homelabv1.ImageSource{Name: "noble", Url: url}, to, -1, ignoreProgress); err != nil {
		t.Fatal(err)
	}
	if _, ok := image.Find(&homelabv1.ImageSource{Name: "noble", Url: url}, to); !ok {
		t.Error("without a checksum the first one fetched counts")
	}
	wrong := &homelabv1.ImageSource{Name: "noble", Url: url, Sha256: strings.Repeat("0", 64)}
	if _, ok := image.Find(wrong, to); ok {
		t.Error("an image with another digest was found")
	}
	if _, _, err := fetch(t.Context(), s, wrong, to, -1, ignoreProgress); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("got %v", err)
	}
	if n := len(image.List([]image.Folder{to})); n != 1 {
		t.Errorf("%d images after a refused fetch", n)
	}
}

func TestFindIgnoresAModifiedOrTruncatedImage(t *testing.T) {
	content := raw(1 << 20)
	s, url, to := newTestStore(t, content)
	src := &homelabv1.ImageSource{Name: "noble", Url: url}
	img, _, err := fetch(t.Context(), s, src, to, -1, ignoreProgress)
	if err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(to.Local, img.Record.File)
	bad := bytes.Clone(content)
	bad[2000] = 'X'
	if err := os.WriteFile(file, bad, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, ok := image.Find(src, to); ok {
		t.Error("a changed file was taken for the image")
	}

	if err := os.Truncate(file, 100); err != nil {
		t.Fatal(err)
	}
	if n := len(image.List([]image.Folder{to})); n != 0 {
		t.Error("a cut file is listed")
	}

	_, changed, err := fetch(t.Context(), s, src, to, -1, ignoreProgress)
	expect.NoError(t, "Fetch", err)
	expect.Equal(t, "fetched again", changed, true)
}

func TestFetchRefusesFilesThatAreNotDiskImages(t *testing.T) {
	for name, content := range map[string][]byte{
		"empty": {}, "a web page": []byte("\n <!DOCTYPE html><title>404</title>"), "random": bytes.Repeat([]byte("x7"), 4096),
		"gzip": []byte("\x1f\x8b\x08rest"), "backing file": qcow2(512, 0), "external data": qcow2(0, 4), "cut header": []byte("QFI\xfb\x00"),
	} {
		t.Run(name, func(t *testing.T) {
			s, url, to := newTestStore(t, content)
			_, _, err := fetch(t.Context(), s, &homelabv1.ImageSource{Name: "noble", Url: url}, to, -1, ignoreProgress)
			if !errors.Is(err, errdefs.ErrRefused) {
				t.Errorf("Fetch = %v, want ErrRefused", err)
			}
			left, _ := os.ReadDir(to.Local)
			if len(left) > 0 {
				t.Errorf("left over: %v", left)
			}
		})
	}

	s, url, to := newTestStore(t, qcow2(0, 0))
	img, _, err := fetch(t.Context(), s, &homelabv1.ImageSource{Name: "noble", Url: url}, to, -1, ignoreProgress)
	expect.NoError(t, "Fetch", err)
	expect.Equal(t, "format", img.Record.Format, "qcow2")
	expect.Equal(t, "extension", filepath.Ext(img.Path), ".qcow2")
}

func TestFilesOutsideOfTheRootsAreNotRead(t *testing.T) {
	dir := t.TempDir()
	secret := filepath.Join(dir, "secret")
	if err := os.WriteFile(secret, raw(4096), 0o600); err != nil {
		t.Fatal(err)
	}
	root := filepath.Join(dir, "files")
	if err := os.MkdirAll(root, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(secret, filepath.Join(root, "link.img")); err != nil {
		t.Fatal(err)
	}

	roots := image.Roots{root}
	for _, name := range []string{secret, root + "/../secret", root + "/link.img", root} {
		if f, err := roots.Open(name); !errors.Is(err, errdefs.ErrRefused) {
			t.Errorf("Open(%s) = %v, %v, want ErrRefused", name, f, err)
		}
	}
	if _, err := roots.Open(root + "/none"); !errors.Is(err, errdefs.ErrNotFound) {
		t.Errorf("Open of a missing file = %v, want ErrNotFound", err)
	}
	if _, err := roots.Open("files/x"); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("Open of a relative path = %v, want ErrInvalid", err)
	}
}

func TestHTTP(t *testing.T) {
	content := raw(2 << 20)
	s512 := sha512.Sum512(content)
	mux := http.NewServeMux()
	mux.HandleFunc("/noble.img", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(content) })
	mux.HandleFunc("/cut.img", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", fmt.Sprint(len(content)))
		_, _ = w.Write(content[:1<<20])
	})
	mux.HandleFunc("/SHA256SUMS", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "%s *other.img\n%s *noble.img\n", strings.Repeat("0", 64), sha256Hex(content))
	})
	mux.HandleFunc("/CHECKSUM", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "# comment\nSHA512 (noble.img) = %s\n", hex.EncodeToString(s512[:]))
	})
	srv := wan.Start(mux)
	defer srv.Close()

	for _, tc := range []struct {
		name string
		src  *homelabv1.ImageSource
		kind errdefs.Kind
	}{
		{"with its sha512", &homelabv1.ImageSource{Url: "/noble.img", Sha512: hex.EncodeToString(s512[:])}, ""},
		{"with a list", &homelabv1.ImageSource{Url: "/noble.img", ChecksumsUrl: srv.URL + "/SHA256SUMS"}, ""},
		{"with a BSD list", &homelabv1.ImageSource{Url: "/noble.img", ChecksumsUrl: srv.URL + "/CHECKSUM"}, ""},
		{"not in the list", &homelabv1.ImageSource{Url: "/cut.img", ChecksumsUrl: srv.URL + "/SHA256SUMS"}, errdefs.ErrRefused},
		{"cut off", &homelabv1.ImageSource{Url: "/cut.img"}, errdefs.ErrUnavailable},
		{"not there", &homelabv1.ImageSource{Url: "/none.img"}, errdefs.ErrNotFound},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s, _, to := newTestStore(t, nil)
			src := tc.src
			src.Name = "noble"
			src.Url = strings.Replace(srv.URL, "https://", "https://me:secret@", 1) + src.GetUrl() + "?sig=secret"
			img, _, err := fetch(t.Context(), s, src, to, -1, ignoreProgress)
			if errdefs.KindOf(err) != tc.kind {
				t.Fatalf("got %v, want kind %q", err, tc.kind)
			}
			if err != nil {
				if strings.Contains(err.Error(), "secret") {
					t.Errorf("the error tells a secret: %v", err)
				}
				return
			}

			expect.Equal(t, "verified", img.Record.Verified, true)
			expect.Equal(t, "SHA-256", img.Record.SHA256, sha256Hex(content))
			if strings.Contains(img.Record.URL, "secret") {
				t.Errorf("the record tells a secret: %s", img.Record.URL)
			}
			if _, ok := image.Find(src, to); !ok {
				t.Error("not found after it was fetched")
			}
		})
	}
}

func TestImageLargerThanFreeSpaceIsRefusedBeforeAnyChange(t *testing.T) {
	s, url, to := newTestStore(t, raw(1<<20))
	_, _, err := fetch(t.Context(), s, &homelabv1.ImageSource{Name: "noble", Url: url}, to, 1<<19, ignoreProgress)
	expect.Error(t, err, errdefs.ErrRefused, "it needs 1048576 bytes, storage local has 524288 free")
	if _, err := os.Stat(to.Local); !os.IsNotExist(err) {
		t.Error("something was written")
	}
}

func TestCancelledFetchLeavesNothing(t *testing.T) {
	s, url, to := newTestStore(t, raw(4<<20))
	ctx, cancel := context.WithCancel(t.Context())
	_, _, err := fetch(ctx, s, &homelabv1.ImageSource{Name: "noble", Url: url}, to, -1, func(int64, int64) { cancel() })
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	if left, _ := os.ReadDir(to.Local); len(left) > 0 {
		t.Errorf("left over: %v", left)
	}
	// What a killed process left is dropped by the next fetch.
	if err := os.MkdirAll(to.Local, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(to.Local, ".noble.1.part"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := fetch(t.Context(), s, &homelabv1.ImageSource{Name: "noble", Url: url}, to, -1, ignoreProgress); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(filepath.Join(to.Local, ".*")); len(left) > 0 {
		t.Errorf("left over: %v", left)
	}
}

func TestEndlessDownloadDoesNotFillDisk(t *testing.T) {
	srv := wan.Start(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write(raw(1 << 20)) // without a length
		for junk := bytes.Repeat([]byte("x"), 1<<20); r.Context().Err() == nil; {
			_, _ = w.Write(junk)
		}
	}))
	defer srv.Close()
	s, _, to := newTestStore(t, nil)
	_, _, err := fetch(t.Context(), s, &homelabv1.ImageSource{Name: "noble", Url: srv.URL + "/noble.img"}, to, 3<<20, ignoreProgress)
	expect.Error(t, err, errdefs.ErrRefused, "3145728 bytes")
	if left, _ := os.ReadDir(to.Local); len(left) > 0 {
		t.Errorf("left over: %v", left)
	}
}

func TestRedirectFromHTTPSToHTTPNeedsDigest(t *testing.T) {
	content := randomImage(1<<20, 1)
	plain := httptest.NewServer(wan.New(content))
	defer plain.Close()
	safe := wan.Start(http.RedirectHandler(plain.URL+"/noble.img?sig=secret", http.StatusFound))
	defer safe.Close()

	body, _, err := image.New(nil).Open(t.Context(), safe.URL) // as the install script is read
	if err == nil {
		_ = body.Close()
	}
	wantMaskedError(t, err, errdefs.ErrRefused)

	g := newFixture(t)
	src := sourceFrom(safe.URL + "/noble.img")
	_, err = g.fetch(src)
	g.wantRefused(err, "from https to http", "set the image's sha256")

	src.Sha256 = sha256Hex(content)
	if _, err := g.fetch(src); err != nil {
		t.Fatal(err)
	}
	g.wantStored(src, content)
}

func TestHTTPSThroughAProxy(t *testing.T) {
	content := randomImage(1<<20, 1)
	src := sourceFrom(serve(t, wan.New(content)))
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		server, err := net.Dial("tcp", r.Host)
		if err != nil || r.Method != http.MethodConnect {
			t.Errorf("the proxy got %s %s (%v), want CONNECT to the server", r.Method, r.Host, err)
			return
		}

		w.WriteHeader(http.StatusOK)
		client, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		go func() { _, _ = io.Copy(server, client); _ = server.Close() }()
		_, _ = io.Copy(client, server)
		_ = client.Close()
	}))
	defer proxy.Close()

	address, err := url.Parse(proxy.URL)
	if err != nil {
		t.Fatal(err)
	}
	g := newFixture(t)
	g.s.SetProxy(address)
	if _, err := g.fetch(src); err != nil {
		t.Fatal(err)
	}
	g.wantStored(src, content)
}

func TestInvalidURLLeaksNoSecret(t *testing.T) {
	_, _, err := image.New(nil).Open(t.Context(), "https://me:secret@host:port/x")
	wantMaskedError(t, err, errdefs.ErrInvalid)
}

func TestInvalidRedirectLeaksNoSecret(t *testing.T) {
	srv := wan.Start(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "https://me:secret@host:port/x")
		w.WriteHeader(http.StatusFound)
	}))
	defer srv.Close()
	_, _, err := image.New(nil).Open(t.Context(), srv.URL)
	wantMaskedError(t, err, errdefs.ErrUnavailable)
}

func TestPipeInFileRootsDoesNotBlock(t *testing.T) {
	s, url, _ := newTestStore(t, nil)
	pipe := strings.TrimPrefix(url, "file:") + ".pipe"
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := s.Open(t.Context(), pipe); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("got %v", err)
	}
}

func TestOpenExplainsALinkOutOfTheFileRoots(t *testing.T) {
	s, url, _ := newTestStore(t, nil)
	link := strings.TrimPrefix(url, "file:") + ".link"
	if err := os.Symlink("/etc/hostname", link); err != nil {
		t.Fatal(err)
	}
	_, _, err := s.Open(t.Context(), link)
	expect.Error(t, err, errdefs.ErrRefused, "is a link that leads out of "+filepath.Dir(link))
}

func TestRefreshDownloadsTheSourceAgain(t *testing.T) {
	older := raw(1 << 20)
	s, url, to := newTestStore(t, older)
	src := &homelabv1.ImageSource{Name: "noble", Url: url}
	job := image.Job{Source: src, To: to, WAN: true}
	if _, _, _, err := s.Fetch(t.Context(), job); err != nil {
		t.Fatal(err)
	}

	newer := raw(2 << 20)
	if err := os.WriteFile(strings.TrimPrefix(url, "file:"), newer, 0o644); err != nil {
		t.Fatal(err)
	}
	img, changed, _, err := s.Fetch(t.Context(), job)
	expect.NoError(t, "Fetch", err)
	expect.Equal(t, "changed without Refresh", changed, false)
	expect.Equal(t, "SHA-256 without Refresh", img.Record.SHA256, sha256Hex(older))

	job.Refresh = true
	img, changed, _, err = s.Fetch(t.Context(), job)
	expect.NoError(t, "Fetch", err)
	expect.Equal(t, "changed with Refresh", changed, true)
	expect.Equal(t, "SHA-256 with Refresh", img.Record.SHA256, sha256Hex(newer))

	for _, content := range [][]byte{older, newer} {
		known := &homelabv1.ImageSource{Name: "noble", Url: url, Sha256: sha256Hex(content)}
		if _, ok := image.Find(known, to); !ok {
			t.Errorf("%s is gone", sha256Hex(content))
		}
	}

	// Another name for the same file needs no other file.
	if img, ok := image.Find(&homelabv1.ImageSource{Name: "ubuntu", Url: url, Sha256: sha256Hex(older)}, to); !ok || img.Record.SHA256 != sha256Hex(older) {
		t.Errorf("Find under another name = %v, %v, want the older file", img.Record, ok)
	}
}

func TestURLsWithDifferentQueriesAreDifferentFiles(t *testing.T) {
	files := map[string][]byte{"file=a": randomImage(1<<20, 1), "file=b": randomImage(1<<20, 2)}
	srv := wan.Start(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write(files[r.URL.RawQuery]) }))
	defer srv.Close()

	g := newFixture(t)
	for query, content := range files {
		src := sourceFrom(srv.URL + "/get?" + query)
		img, err := g.fetch(src)
		expect.NoError(t, "Fetch", err)
		expect.Equal(t, "SHA-256 of "+query, img.Record.SHA256, sha256Hex(content))
		g.wantStored(src, content)
	}

	for _, c := range image.List([]image.Folder{g.to}) {
		if c.GetUrl() != "" {
			t.Errorf("it is said to be the file of %s", c.GetUrl())
		}
	}
	if _, ok := image.Find(sourceFrom(srv.URL+"/get"), g.to); ok {
		t.Error("one of them is taken for the file of the address without a query")
	}
}
