//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/guest"
)

// Ubuntu's images have a group admin, and none of the name anna. cloud-init runs in a root folder without a network.
func TestCloudInitCreatesTheLoginUser(t *testing.T) {
	runInParallel(t)
	needsDebian(t)
	image := filepath.Join(bin, "deps", "kubernetes-guest.tar")
	if _, err := os.Stat(image); err != nil {
		skipForMissing(t, image)
	}

	root := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "tar", "-C", root, "-xpf", image, "--exclude=./dev/*").CombinedOutput(); err != nil {
		t.Fatalf("unpack the image: %v\n%s", err, out)
	}

	const enter = `touch "$0/dev/null" && mount --bind /dev/null "$0/dev/null" && mount -t proc proc "$0/proc" && exec chroot "$0" "$@"`
	const create = `groupadd -rf admin; cloud-init single --name users_groups --frequency always; id -gn "$0"; cat "/home/$0/.ssh/authorized_keys"`
	const key = "ssh-ed25519 AAAAagent hl-agent"
	for _, user := range []string{"admin", "anna"} {
		text, err := guest.UserData{Hostname: "a", User: user, AuthorizedKeys: []string{key}}.Render()
		if err != nil {
			t.Fatal(err)
		}
		mustWrite(t, filepath.Join(root, "etc/cloud/cloud.cfg.d/99-test.cfg"), string(text)+"datasource_list: [None]\n")
		out, err := exec.CommandContext(t.Context(), "unshare", "-mnpuf", "sh", "-c", enter, root, "sh", "-ec", create, user).CombinedOutput()
		if err != nil {
			t.Errorf("cloud-init: %v\n%s", err, out)
		}
		if !strings.Contains(string(out), user+"\n"+key) {
			t.Errorf("output = %q, want it to contain %q", string(out), user+"\n"+key)
		}
		if strings.Contains(string(out), "WARNING") {
			t.Errorf("output = %q, want it not to contain %q", string(out), "WARNING")
		}
	}
}
