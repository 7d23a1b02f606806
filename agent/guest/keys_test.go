package guest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/guest"
)

func TestKeysAreGeneratedOnceAndStored(t *testing.T) {
	state := t.TempDir()
	open := func() *guest.Keys {
		k, err := guest.OpenKeys(state, "pve1")
		if err != nil {
			t.Fatal(err)
		}
		return k
	}

	first := open()
	if first.AgentLine() != open().AgentLine() {
		t.Error("the agent's key changed with a restart")
	}
	_, ok, err := first.HostKey("home", "k3s-1", 1)
	if err != nil {
		t.Fatalf("a host key nobody made: %v", err)
	}
	if ok {
		t.Error("a host key nobody made: ok = true, want false")
	}

	key, err := first.MakeHostKey("home", "k3s-1", 1)
	if err != nil {
		t.Fatal(err)
	}
	again, err := open().MakeHostKey("home", "k3s-1", 1)
	if err != nil {
		t.Fatalf("after a restart: %v", err)
	}
	if again != key {
		t.Errorf("after a restart: host key = %v, want %v", again, key)
	}

	next, err := first.MakeHostKey("home", "k3s-1", 2)
	if err != nil {
		t.Fatalf("the next generation: %v", err)
	}
	if next.Public == key.Public {
		t.Errorf("the next generation: host key = %v, want other than %v", next.Public, key.Public)
	}
	if want := "ssh-ed25519 "; !strings.HasPrefix(key.Public, want) {
		t.Errorf("key public = %q, want the prefix %q", key.Public, want)
	}
	if want := "OPENSSH PRIVATE KEY"; !strings.Contains(key.Private, want) {
		t.Errorf("key private = %q, want it to contain %q", key.Private, want)
	}

	for _, f := range []string{"ssh_key", "hostkeys/home_k3s-1_1"} {
		st, err := os.Stat(filepath.Join(state, f))
		if err != nil {
			t.Fatalf("%s: Stat: %v", f, err)
		}
		if got := st.Mode().Perm(); got != 0o600 {
			t.Errorf("%s: mode = %#o, want %#o", f, got, 0o600)
		}
	}

	if _, err := first.MakeHostKey("home", "../../x", 1); err == nil {
		t.Error("a name that leads elsewhere was taken")
	}
}
