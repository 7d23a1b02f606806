package parse_test

import (
	"testing"

	"github.com/homeiac/homelab/internal/pve/parse"
)

func TestValuesAreComparedAsProxmoxMeansThem(t *testing.T) {
	for _, c := range []struct {
		name, have, want string
		same, includes   bool
	}{
		{name: "hotplug", have: "disk,network", want: "network;disk", same: true, includes: true},
		{name: "hotplug", have: "disk,usb", want: "network,usb", same: false, includes: false},
		{name: "hotplug", have: "network,disk,usb", want: "usb", same: false, includes: false},
		{name: "hotplug", have: "", want: "usb,disk,network", same: true, includes: true},
		{name: "hotplug", have: "1", want: "0", same: false, includes: false},
		{name: "affinity", have: "0,2,4", want: "1,3,4", same: false, includes: false},
		{name: "trunks", have: "10;20", want: "20;10", same: true, includes: true},
		{name: "cpu", have: "host,flags=+aes;-pcid", want: "flags=-pcid;+aes,cputype=host", same: true, includes: true},
		{name: "cpu", have: "host,flags=+aes", want: "host", same: false, includes: true},
		{name: "cpu", have: "host,hidden=1", want: "host,hidden=0", same: false, includes: false},
		{name: "cpu", have: "host", want: "host,hidden=0", same: true, includes: true},
		{name: "rng0", have: "source=/dev/urandom", want: "/dev/urandom", same: true, includes: true},
		{name: "numa", have: "", want: "0", same: true, includes: true},
		{name: "kvm", have: "", want: "0", same: false, includes: false},
		{name: "kvm", have: "1", want: "0", same: false, includes: false},
		{name: "tablet", have: "1", want: "Yes", same: true, includes: true},
		{name: "balloon", have: "", want: "0", same: false, includes: false},
		{name: "rate", have: "12.5", want: "12.50", same: true, includes: true},
		{name: "serial", have: "007", want: "7", same: false, includes: false},
		{name: "args", have: "-a x,b", want: "-a y,b", same: false, includes: false},
		{
			name: "net0", have: "virtio=BC:24:11:00:00:01,bridge=vmbr0,firewall=1",
			want: "virtio=BC:24:11:00:00:01,firewall=on,bridge=vmbr0", same: true, includes: true,
		},
	} {
		if got := parse.SameValue(c.name, c.have, c.want); got != c.same {
			t.Errorf("Same(%q, %q, %q) = %v, want %v", c.name, c.have, c.want, got, c.same)
		}
		if got := parse.Includes(c.name, c.have, c.want); got != c.includes {
			t.Errorf("Includes(%q, %q, %q) = %v, want %v", c.name, c.have, c.want, got, c.includes)
		}
	}
}
