package guest

import (
	"strings"
	"testing"
)

func TestUbuntu2604KeepsItsLeaseWhenItsInterfaceIsRenamed(t *testing.T) {
	l := newLab(t)
	g := l.guest(1, "web")
	g.machine.Image = "ubuntu-26.04"
	g.addr = l.prefix + ".150"
	if got := g.start().booted().must("ip -o addr"); !strings.Contains(got, "ens18") || strings.Contains(got, l.prefix+".101/") {
		t.Error(got)
	}
}
