package onhost

import (
	"errors"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/internal/errdefs"
)

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o700)); err != nil {
		t.Fatal(err)
	}
}

func TestPackageIsTheOneThatHlctlWasBuiltWith(t *testing.T) {
	const text = "a package"
	dir := t.TempDir()
	sum := SHA256([]byte(text))
	read := func() (Package, error) {
		built := map[string]string{"homelab_1.2.3_amd64.deb": sum, "homelab_1.2.3_arm64.deb": "00"}
		w, err := selectPackage(built, debug.Module{}, dir, "")
		if err != nil {
			t.Fatalf("wantedOf: %v", err)
		}
		if want := "1.2.3"; w.Version != want {
			t.Fatalf("version = %q, want %q", w.Version, want)
		}
		return w.Read(t.Context(), func(text string) { t.Errorf("announced %q, want nothing", text) })
	}

	_, err := read()
	WantError(t, err, errdefs.ErrNotFound, "copy the package next to it")

	write(t, filepath.Join(dir, "homelab_1.2.3_amd64.deb"), text+", another")
	_, err = read()
	WantError(t, err, errdefs.ErrRefused, ", not "+sum+"\n  install hlctl again")

	write(t, filepath.Join(dir, "homelab_1.2.3_amd64.deb"), text)
	p, err := read()
	if err != nil {
		t.Fatalf("Read: %v", err)
	}
	if diff := cmp.Diff(Package{Version: "1.2.3", Data: []byte(text)}, p); diff != "" {
		t.Errorf("package (-want +got):\n%s", diff)
	}
}

func TestUnverifiablePackageIsRefusedWithAFix(t *testing.T) {
	downloaded := debug.Module{Version: "v1.2.3", Sum: "h1:abc="}
	for name, c := range map[string]struct {
		from          debug.Module
		dir, checksum string
		kind          errdefs.Kind
		fix           string
	}{
		"make build":                  {from: debug.Module{Version: "(devel)"}, dir: "", checksum: "", kind: errdefs.ErrUnsupported, fix: "make install"},
		"a modified checkout":         {from: debug.Module{Version: "v1.2.3+dirty"}, dir: "", checksum: "", kind: errdefs.ErrUnsupported, fix: "make install"},
		"a folder without a checksum": {from: downloaded, dir: "dist", checksum: "", kind: errdefs.ErrUnsupported, fix: "--checksum SHA256"},
		"a checksum without a folder": {from: downloaded, dir: "", checksum: SHA256(nil), kind: errdefs.ErrInvalid, fix: "--from DIR"},
		"half a checksum":             {from: downloaded, dir: "dist", checksum: "abc", kind: errdefs.ErrInvalid, fix: "sha256sum"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := selectPackage(nil, c.from, c.dir, c.checksum)
			WantError(t, err, c.kind, c.fix)
		})
	}
}
