package k3s

import (
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestAddressScriptRewritesNodeIPAndServer runs the real script on a temporary file.
func TestAddressScriptRewritesNodeIPAndServer(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.yaml")
	text := "disable:\n- servicelb\nnode-ip: 192.0.2.11,2001:db8::11\nnode-name: k3s-1\nserver: \"https://192.0.2.12:6443\"\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	own, server := ConfigAddresses(text)
	if want := []string{"192.0.2.11", "2001:db8::11"}; !slices.Equal(own, want) {
		t.Errorf("own addresses = %q, want %q", own, want)
	}
	if want := "192.0.2.12"; server != want {
		t.Errorf("server = %q, want %q", server, want)
	}

	script := AddressScript(Agent, []netip.Addr{netip.MustParseAddr("192.0.2.51"), netip.MustParseAddr("2001:db8::51")}, netip.MustParseAddr("2001:db8::12"), false)
	if out, err := exec.Command("sh", "-c", strings.ReplaceAll(script, ConfigPath, file)).CombinedOutput(); err != nil {
		t.Fatalf("AddressScript: %v\n%s", err, out)
	}

	now, err := os.ReadFile(file)
	if err != nil {
		t.Fatalf("read config.yaml: %v", err)
	}
	if got, want := string(now), "disable:\n- servicelb\nnode-ip: 192.0.2.51,2001:db8::51\nnode-name: k3s-1\nserver: https://[2001:db8::12]:6443\n"; got != want {
		t.Errorf("config.yaml = %q, want %q", got, want)
	}
}
