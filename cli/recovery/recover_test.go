package recovery

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/spec"
)

func TestEachMachineGetsItsOwnAdminName(t *testing.T) {
	for hostname, prefix := range map[string]string{"Annas-MacBook.local": "admin-annas-macbook-", "": "admin-", "my_pc": "admin-", strings.Repeat("a", 63): "admin-aaa"} {
		name := newAdminName(hostname)
		if !strings.HasPrefix(name, prefix) || !spec.IsName(name) {
			t.Errorf("%q: name = %q, want a valid name that begins with %q", hostname, name, prefix)
		}

		second, third := newAdminName(hostname), newAdminName(hostname)
		if name == second && name == third {
			t.Errorf("%q: the name is always %q, want a new name for each machine", hostname, name)
		}
	}
}
