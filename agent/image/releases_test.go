package image_test

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/agent/image"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

func k3sFile(url, sha256 string) *homelabv1.ImageSource {
	return &homelabv1.ImageSource{Name: "k3s", Url: url, Sha256: sha256, Type: homelabv1.ImageType_IMAGE_TYPE_K3S}
}

func TestHostKeepsTwoLastUsedReleases(t *testing.T) {
	content := []byte("\x7fELF")
	s, url, _ := newTestStore(t, content)
	releases := image.Releases(t.TempDir())
	for i, version := range []string{"v3", "v1", "v2"} {
		if _, _, err := fetch(t.Context(), s, k3sFile(url, sha256Hex(content)), releases.Folder(version), -1, ignoreProgress); err != nil {
			t.Fatal(err)
		}
		used := time.Now().Add(time.Duration(i-3) * time.Hour)
		if err := os.Chtimes(releases.Folder(version).Local, used, used); err != nil {
			t.Fatal(err)
		}
	}

	if err := errors.Join(os.Mkdir(releases.Folder("v4-never-arrived").Local, 0o755), releases.MarkUsedAndPrune("v3")); err != nil {
		t.Fatal(err)
	}
	var kept []string
	for _, folder := range releases.Folders() {
		kept = append(kept, folder.Storage)
	}
	expect.Equal(t, "releases", strings.Join(kept, " "), "v2 v3")
}

func TestCorruptK3sFileIsNotHandedOut(t *testing.T) {
	content := []byte("\x7fELF")
	s, url, _ := newTestStore(t, content)
	releases := image.Releases(t.TempDir())
	img, _, err := fetch(t.Context(), s, k3sFile(url, sha256Hex(content)), releases.Folder("v1"), -1, ignoreProgress)
	if err != nil {
		t.Fatal(err)
	}

	if err := errors.Join(os.WriteFile(img.Path, []byte("\x7fELG"), 0o644), os.Chtimes(img.Path, img.Record.Changed, img.Record.Changed)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := releases.Open("v1", sha256Hex(content)); !errors.Is(err, errdefs.ErrNotFound) {
		t.Errorf("a damaged file is opened: %v", err)
	}

	_, changed, err := fetch(t.Context(), s, k3sFile(url, sha256Hex(content)), releases.Folder("v1"), -1, ignoreProgress)
	expect.NoError(t, "Fetch", err)
	expect.Equal(t, "fetched again", changed, true)
}

func TestK3sSourceIsBlamedOnlyForWrongChecksum(t *testing.T) {
	for _, c := range []struct {
		content, sha256, want string
		fault                 bool
	}{
		{content: "\x7fELF", sha256: sha256Hex([]byte("another")), want: "and should be", fault: true},
		{content: "<!DOCTYPE html><html>Sign in", sha256: sha256Hex([]byte("another")), want: "it is an HTML page", fault: false},
		{content: "Sign in", sha256: "", want: "it is not a script", fault: false},
	} {
		s, url, to := newTestStore(t, []byte(c.content))
		src := k3sFile(url, c.sha256)
		_, _, err := fetch(t.Context(), s, src, to, -1, ignoreProgress)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Fatalf("Fetch of %q = %v, want an error with %q", c.content, err, c.want)
		}
		expect.Equal(t, "IsSourceFault of "+c.content, image.IsSourceFault(src, err), c.fault)
		expect.Equal(t, "stored files", len(image.List([]image.Folder{to})), 0)
	}
}
