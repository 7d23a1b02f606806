package guest

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestUbuntu2604KeepsItsLeaseWhenItsInterfaceIsRenamed(t *testing.T) {
	l := newLab(t)
	g := l.newGuest(1, "web")
	g.machine.Image = "ubuntu-26.04"
	g.addr = l.prefix + ".150"

	got := g.start().waitForBoot().mustRun("ip -o addr")
	expect.Contains(t, got, "ens18")
	if strings.Contains(got, l.prefix+".101/") {
		t.Errorf("the guest has its static address, want only the lease:\n%s", got)
	}
}
