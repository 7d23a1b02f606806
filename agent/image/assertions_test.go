package image_test

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/image"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

// wantMaskedError checks that err is of a kind, and does not contain the word "secret".
func wantMaskedError(t *testing.T, err, kind error) {
	t.Helper()
	if !errors.Is(err, kind) || strings.Contains(err.Error(), "secret") {
		t.Errorf("error = %v, want kind %q without the secret", err, kind)
	}
}

func wantFile(t *testing.T, path string, want []byte) {
	t.Helper()
	got, err := os.ReadFile(path)
	expect.NoError(t, "ReadFile", err)
	if !bytes.Equal(got, want) {
		t.Errorf("%s has %d bytes with SHA-256 %s, want %d with %s", path, len(got), sha256Hex(got), len(want), sha256Hex(want))
	}
}

// onlyImage returns the image of a folder that must have exactly one.
func onlyImage(t *testing.T, folder image.Folder) *homelabv1.ImageCopy {
	t.Helper()
	list := image.List([]image.Folder{folder})
	if len(list) != 1 {
		t.Fatalf("List = %v, want one image", list)
	}
	return list[0]
}
