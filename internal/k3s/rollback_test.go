package k3s

import (
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// guestRoot stands for a guest's root. Scripts run in it with this machine's shell, and without systemd.
type guestRoot struct {
	*testing.T
	root string
}

func (f guestRoot) run(script string) {
	f.Helper()
	script = strings.NewReplacer("/etc/", f.root+"/etc/", "/var/", f.root+"/var/", "/usr/local/", f.root+"/usr/local/", "systemctl", "true").Replace(script)
	if out, err := exec.Command("sh", "-c", script).CombinedOutput(); err != nil {
		f.Fatalf("run the script: %v\n%s", err, out)
	}
}

// writeFiles replaces files, as WriteFileScript does. An empty text removes one.
func (f guestRoot) writeFiles(files map[string]string) {
	f.Helper()
	for path, text := range files {
		err := os.RemoveAll(f.root + path)
		if err == nil && text != "" {
			_ = os.MkdirAll(filepath.Dir(f.root+path), 0o700) // WriteFile reports the error
			err = os.WriteFile(f.root+path, []byte(text), 0o600)
		}
		if err != nil {
			f.Fatal(err)
		}
	}
}

func (f guestRoot) wantFiles(want map[string]string) {
	f.Helper()
	got := map[string]string{}
	_ = fs.WalkDir(os.DirFS(f.root), ".", func(path string, _ fs.DirEntry, _ error) error {
		if text, err := os.ReadFile(f.root + "/" + path); err == nil {
			got["/"+path] = string(text)
		}
		return nil
	})
	if diff := cmp.Diff(want, got); diff != "" {
		f.Errorf("files (-want +got):\n%s", diff)
	}
}

func TestRollbackRestoresEveryFile(t *testing.T) {
	before := map[string]string{
		ConfigPath: "old", BinaryPath: "old", "/etc/default/k3s": "old", kernelPath: "old", "/etc/systemd/system/k3s.service.env": "old",
		ImagesDir + "/changed.tar": "old", ImagesDir + "/dropped.tar": "old",
	}
	update := map[string]string{
		ConfigPath: "new", BinaryPath: "new", "/etc/default/k3s": "new", kernelPath: "", "/etc/systemd/system/k3s.service.env": "new", RegistriesPath: "new",
		ImagesDir + "/changed.tar": "new", ImagesDir + "/dropped.tar": "", ImagesDir + "/added.tar": "new",
	}

	for _, release := range []bool{true, false} {
		f := guestRoot{t, t.TempDir()}
		f.writeFiles(before)
		f.run(SaveRollbackScript(Server))
		f.writeFiles(update)
		f.run(RollBackScript(Server, release))

		want := maps.Clone(before)
		if !release {
			want[BinaryPath] = "new"
			want[ImagesDir+"/changed.tar"] = "new"
			want[ImagesDir+"/added.tar"] = "new"
			delete(want, ImagesDir+"/dropped.tar")
		}
		f.wantFiles(want)
	}
}

// An earlier release saved fewer files. A file that it did not check must not count as absent.
func TestRollbackRestoresFilesSavedByAnEarlierRelease(t *testing.T) {
	f := guestRoot{t, t.TempDir()}
	f.writeFiles(map[string]string{
		savedDir + "/config.yaml": "old", savedDir + "/k3s": "old", ConfigPath: "new", BinaryPath: "new", "/etc/default/k3s": "same", ImagesDir + "/a.tar": "same",
	})
	f.run(RollBackScript(Server, true))
	f.wantFiles(map[string]string{ConfigPath: "old", BinaryPath: "old", "/etc/default/k3s": "same", ImagesDir + "/a.tar": "same"})
}
