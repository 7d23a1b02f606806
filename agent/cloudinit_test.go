package agent

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

func TestUserDataIncludesCustomCloudInit(t *testing.T) {
	w := newWorld(t)
	w.mustRun(fetchStep)
	req := w.request(createStep)
	req.Want.CloudInit = "ssh_keys: {ed25519_private: mine}\n"
	s, err := w.runStep(req)
	expect.ErrorOf(t, "a host key of somebody's own", err, errdefs.ErrInvalid, "cloudInit: ssh_keys: homelab generates the SSH host key")
	expect.None(t, "a host key of somebody's own: calls", s.calls())

	req = w.request(createStep)
	req.Want.CloudInit = "packages: [git]\nusers: [{name: ubuntu, groups: docker}]\n"
	if _, err := w.runStep(req); err != nil {
		t.Fatal(err)
	}

	base := filepath.Join(w.root, "var/lib/vz/snippets/hl-home-k3s-1-1")
	text, err := os.ReadFile(base + ".yaml")
	for _, want := range []string{w.svc.guests.Keys.AgentLine(), "packages: [git]\n", "    groups: docker\n"} {
		if err != nil {
			t.Fatalf("ReadFile: %v", err)
		}
		expect.Contains(t, string(text), want)
	}
	id := req.GetWant().GetIdentity()
	meta, err := os.ReadFile(base + ".meta")
	if err != nil {
		t.Fatalf("ReadFile: %v", err)
	}
	if want := "instance-id: " + id.GetUuid() + "-1\n"; string(meta) != want {
		t.Errorf("meta = %q, want %q", string(meta), want)
	}
}
