package backup

import (
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
)

// lockedBucket is the bucket "locked" with Object Lock, in the region home-1, on a server with its own CA.
type lockedBucket struct {
	url, ca   string
	mayDelete bool

	mu    sync.Mutex
	files map[string][]byte
}

func newLockedBucket(t *testing.T, mayDelete bool) *lockedBucket {
	t.Helper()
	b := &lockedBucket{ca: filepath.Join(t.TempDir(), "ca.pem"), mayDelete: mayDelete, files: map[string][]byte{}}
	server := httptest.NewUnstartedServer(b)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)
	b.url = server.URL + "/locked/home"
	must(t, os.WriteFile(b.ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	return b
}

func (b *lockedBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	b.mu.Lock()
	defer b.mu.Unlock()
	refuse := func(status int, code string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
	}

	switch key := strings.TrimPrefix(r.URL.Path, "/locked/"); {
	case !strings.Contains(r.Header.Get("Authorization"), "/home-1/s3/"):
		refuse(http.StatusBadRequest, "AuthorizationHeaderMalformed")
	case err != nil, r.Method == http.MethodPut && r.Header.Get("Content-MD5") == "":
		refuse(http.StatusBadRequest, "InvalidRequest")
	case r.Method == http.MethodPut:
		b.files[key] = body
	case r.Method == http.MethodDelete && !b.mayDelete:
		refuse(http.StatusForbidden, "AccessDenied")
	case r.Method == http.MethodDelete:
		delete(b.files, key)
		w.WriteHeader(http.StatusNoContent)
	case key == "":
		fmt.Fprint(w, "<ListBucketResult>")
		for name, data := range b.files {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", name, len(data))
		}
		fmt.Fprint(w, "</ListBucketResult>")
	case b.files[key] == nil:
		refuse(http.StatusNotFound, "NoSuchKey")
	default:
		http.ServeContent(w, r, key, noon, strings.NewReader(string(b.files[key])))
	}
}

func openBucket(t *testing.T, address string, lines ...string) (Destination, error) {
	t.Helper()
	c, err := ParseCredentials([]byte("access_key_id = id\nsecret_access_key = hunter2\n" + strings.Join(lines, "\n")))
	must(t, err)
	return NewS3(address, c)
}

func TestBucketWorksWithObjectLockAndOwnCA(t *testing.T) {
	b := newLockedBucket(t, true)
	p, err := openBucket(t, b.url, "AWS_DEFAULT_REGION=home-1", "AWS_CA_BUNDLE="+b.ca)
	must(t, err)
	testDestination(t, p)
}

func TestKeyWithoutDeletePermissionKeepsEveryCopy(t *testing.T) {
	b := newLockedBucket(t, false)
	p, err := openBucket(t, b.url, "region = home-1", "ca_bundle = "+b.ca)
	must(t, err)
	must(t, storeBackup(t.Context(), p, nameAt(time.Minute), 1))
	must(t, storeBackup(t.Context(), p, nameAt(0), 1))
	if got := namesIn(t, p); len(got) != 2 {
		t.Errorf("the bucket has %v", got)
	}
}

func TestMissingBucketSettingIsNamed(t *testing.T) {
	b := newLockedBucket(t, true)
	for _, c := range []struct{ address, lines, want string }{
		{b.url, "region=home-1", "AWS_CA_BUNDLE="},
		{b.url, "region=home-1\nAWS_REGION=other\nca_bundle=" + b.ca, "AWS_REGION="},
		{strings.Replace(b.url, "/locked", "", 1), "region=home-1\nca_bundle=" + b.ca, "https://HOST/BUCKET/FOLDER"},
	} {
		p, err := openBucket(t, c.address, c.lines)
		must(t, err)
		if _, err := p.List(t.Context()); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v, want %s", err, c.want)
		}
	}

	if _, err := openBucket(t, b.url, "ca_bundle="+b.ca+".gone"); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a host without the CA's file: %v", err)
	}
}

// Signing a URL with a known region sends no request.
func TestBucketMayBeInHostName(t *testing.T) {
	for _, c := range []struct{ address, line, bucket, folder string }{
		{address: "https://eu.s3.example.org/mine/a", line: "", bucket: "mine", folder: "eu.s3.example.org/mine/a/"},
		{
			address: "https://s3.example.org/mine/a", line: "addressing_style = virtual", bucket: "mine",
			folder: "mine.s3.example.org/a/",
		},
		{address: "https://mine.s3.example.org:9000/", line: "", bucket: "mine", folder: "mine.s3.example.org:9000/"},
		{
			address: "https://mine.s3.eu-central-003.backblazeb2.com/a/b", line: "", bucket: "mine",
			folder: "mine.s3.eu-central-003.backblazeb2.com/a/b/",
		},
		{
			address: "https://my.own.s3.eu-west-1.amazonaws.com/a", line: "", bucket: "my.own",
			folder: "s3.dualstack.eu-west-1.amazonaws.com/my.own/a/",
		},
		{address: "https://fsn1.your-objectstorage.com/mine", line: "", bucket: "mine", folder: "fsn1.your-objectstorage.com/mine/"},
	} {
		p, err := openBucket(t, c.address, "AWS_REGION=eu-west-1", c.line)
		must(t, err)
		b, _ := p.(*bucket)
		u, err := b.client.PresignedGetObject(t.Context(), b.name, b.prefix+"file", time.Minute, nil)
		must(t, err)
		if b.name != c.bucket {
			t.Errorf("%s: bucket = %s, want %s", c.address, b.name, c.bucket)
		}
		if got, want := u.Host+u.Path, c.folder+"file"; got != want {
			t.Errorf("%s: the file is at %s, want %s", c.address, got, want)
		}
	}

	if _, err := openBucket(t, "https://s3.example.org"); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("a server without a bucket: %v", err)
	}
}
