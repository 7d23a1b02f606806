package guest_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/guest"
)

// TestKeyIsAddedOnceToExistingKeys runs the script with this machine's own shell, in a
// home of its own, with a sudo that runs the command for one user only.
func TestKeyIsAddedOnceToExistingKeys(t *testing.T) {
	keys, err := guest.OpenKeys(t.TempDir(), "pve1")
	if err != nil {
		t.Fatal(err)
	}

	home := t.TempDir()
	bin := t.TempDir()
	sudo := "#!/bin/sh\n[ \"$1\" = -n ] && shift\n[ \"$1\" = true ] && exit\n[ \"$3\" = anna ] || exit 1\nshift 3\nexec \"$@\"\n"
	if err := os.WriteFile(filepath.Join(bin, "sudo"), []byte(sudo), 0o755); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(home, ".ssh", "authorized_keys")
	if err := os.Mkdir(filepath.Dir(file), 0o775); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte("ssh-ed25519 AAAAmine me"), 0o664); err != nil { // without an end of line
		t.Fatal(err)
	}

	for range 2 {
		cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", keys.AuthorizeScript("nobody-here", "anna"))
		cmd.Env = []string{"HOME=" + home, "PATH=" + bin + ":/usr/bin:/bin"}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("run the script: %v\n%s", err, out)
		}
		if got := strings.TrimSpace(string(out)); got != "anna" {
			t.Fatalf("output = %q, want anna", got)
		}
	}

	got, err := os.ReadFile(file)
	want := "ssh-ed25519 AAAAmine me\n" + keys.AgentLine() + "\n"
	if err != nil {
		t.Fatalf("ReadFile: %v", err)
	}
	if string(got) != want {
		t.Errorf("content = %q, want %q", string(got), want)
	}
	for _, path := range []string{file, filepath.Dir(file)} {
		st, err := os.Stat(path)
		if err != nil {
			t.Fatalf("%s: Stat: %v", path, err)
		}
		if got := st.Mode().Perm() & 0o022; got != 0 {
			t.Errorf("%s: mode = %v, want 0", path, got)
		}
	}
}
