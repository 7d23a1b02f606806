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

func TestReleasedGuestsKeepTheirDHCPLeases(t *testing.T) {
	runInParallel(t)
	commits := listReleases(t)
	if !sweepsAll() {
		commits = commits[:1] // the newest release already sends the client ids of today
	}

	forReleases(t, commits, func(t *testing.T, r release) {
		l := newReleasedLab(t, r)
		add := func(guest string) {
			l.spec = l.writeEditedSpec(l.spec, func(d doc) { at(d, "guests")[guest] = doc{"host": "pve1", "networks": []doc{{"network": "lan"}}} })
		}
		l.spec = l.writeEditedSpec(l.spec, func(d doc) {
			at(d, "defaults")["memory"] = "1GiB"
			at(d, "defaults", "timeouts")["soak"] = "1s"
			at(d, "guests", "k3s-2")["networks"] = []doc{{"network": "lan"}}
		})

		add("old")
		l.mustSay(l.releasedHlctl("apply", "-f", l.spec, "--yes"), 0)

		l.fault("controller-kill", "controller-1")
		l.fault("controller-start", "controller-1")
		l.awaitHosts()
		add("between") // by the release's agents
		l.mustApply(l.spec, 0)

		for _, host := range l.hostNames() {
			l.fault("agent-kill", host)
			l.fault("agent-start", host)
		}
		l.awaitHosts()
		l.eventually("the drivers have started", func() (bool, string) {
			r := l.hlctl("plan", "-f", l.spec)
			return !strings.Contains(r.stdout, "the driver"), r.String()
		})
		l.mustPlanNothing()

		add("new")
		l.spec = l.writeEditedSpec(l.spec, func(d doc) {
			guests := at(d, "guests")
			at(guests, "old")["was"] = "old"
			guests["renamed"] = guests["old"]
			delete(guests, "old")
		})
		l.mustApply(l.spec, 0)

		for _, guest := range []string{"renamed", "between", "new", "k3s-2"} { // as after a change of an address
			l.inGuest(guest, "mkdir -p /etc/cloud/cloud.cfg.d; echo 'updates: {network: {when: [boot]}}' >/etc/cloud/cloud.cfg.d/own.cfg")
		}
		snippets, _ := filepath.Glob(l.path("hosts/*/root/var/lib/vz/snippets/*.net"))
		if len(snippets) == 0 {
			t.Fatal("no guest has our network data")
		}
		for _, file := range snippets {
			mustWrite(t, file, "")
		}

		for _, command := range []string{"restart renamed between new k3s-2", "recreate new --destroy new", "recreate renamed --destroy renamed", "undo renamed"} {
			l.mustSay(l.hlctl(strings.Fields("guests "+command+" --yes")...), 0)
			if n := l.dhcpClients(); n != 4 {
				t.Fatalf("after %s, 4 guests have used %d client ids", command, n)
			}
		}
		l.inGuest("k3s-2", "test -e /etc/systemd/system/k3s-agent.service.d/hl-dns.conf")
	})
}
