package host

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"
)

func TestVersionsThatCorruptVXLAN(t *testing.T) {
	for _, c := range []struct {
		qemu, server string
		want         bool
	}{
		{qemu: "10.2.1-1", server: "9.1.9", want: true},
		{qemu: "11.0.0-3", server: "9.1.18"},
		{qemu: "10.1.2-7", server: "9.1.9"},
		{qemu: "10.2.1-1"},
	} {
		h := New(t.TempDir())
		status := fmt.Appendf(nil, "Package: pve-qemu-kvm\nVersion: %s\n\nPackage: qemu-server\nVersion: %s\n", c.qemu, c.server)
		if err := errors.Join(os.MkdirAll(h.Path("var/lib/dpkg"), 0o700), os.WriteFile(h.Path("var/lib/dpkg/status"), status, 0o600)); err != nil {
			t.Fatal(err)
		}
		if got := h.Observe(time.Now()).GetCorruptsVxlan(); got != c.want {
			t.Errorf("QEMU %s with qemu-server %s: affected is %t, want %t", c.qemu, c.server, got, c.want)
		}
	}
}
