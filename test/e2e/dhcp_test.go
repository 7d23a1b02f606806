//go:build e2e

package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// dhcpClients counts the client ids that have got a lease.
func (l *lab) dhcpClients() int {
	l.t.Helper()
	text, _ := os.ReadFile(l.path("dhcp.json"))
	var leases map[string]string
	if err := json.Unmarshal(text, &leases); err != nil {
		l.t.Fatal(err)
	}
	return len(leases)
}

func TestGuestsKeepTheirDHCPLeases(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 1})
	spec := l.writeEditedSpec(l.spec, func(d doc) {
		delete(d, "k3s")
		d["guests"] = doc{"first": doc{"host": "pve1", "memory": "1GiB", "networks": []doc{{"network": "lan"}}}}
	})
	l.mustApply(spec, 0)

	spec = l.writeEditedSpec(spec, func(d doc) {
		guests := at(d, "guests")
		at(guests, "first")["was"] = "first"
		guests["renamed"] = guests["first"]
		delete(guests, "first")
	})
	l.mustApply(spec, 0)

	// The guest reads its network data again at each boot, as after a change of its address.
	l.inGuest("renamed", "mkdir -p /etc/cloud/cloud.cfg.d; echo 'updates: {network: {when: [boot]}}' >/etc/cloud/cloud.cfg.d/own.cfg")
	snippets, _ := filepath.Glob(l.path("hosts/*/root/var/lib/vz/snippets/*.net"))
	if len(snippets) == 0 {
		t.Fatal("the guest does not have our network data")
	}
	for _, file := range snippets {
		mustWrite(t, file, "")
	}

	for _, command := range []string{"restart renamed", "recreate renamed --destroy renamed", "undo renamed"} {
		l.mustSay(l.hlctl(strings.Fields("guests "+command+" --yes")...), 0)
		if n := l.dhcpClients(); n != 1 {
			t.Fatalf("after %s, the guest has used %d client ids", command, n)
		}
	}
}
