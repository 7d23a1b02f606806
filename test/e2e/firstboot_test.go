//go:build e2e

package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The lab's image has a group admin, its router announces a link-local DNS server, and its DHCP server looks reservations
// up by client id.
func TestAFirstBootMeetsARealImageAndRouter(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 1})
	const mac = "bc:24:11:00:00:07"
	mustWrite(t, l.path("dhcp.json"), `{"`+mac+`": "`+l.net+`.77"}`)
	spec := l.edited(l.hasty(l.spec), func(d doc) {
		at(d, "networks", "lan")["dns"] = []string{"192.0.2.53"}
		at(d, "guests", "k3s-1")["user"] = "admin"
		at(d, "guests", "k3s-1")["networks"] = []doc{{"network": "lan", "mac": mac}}
	})
	l.mustApply(spec, 0)
	l.mustSay(l.hlctl("guests"), 0, l.net+".77")
	l.mustSay(l.hlctl("kubeconfig"), 0, "This kubeconfig expires on 2")
	podsUse := func(server string) {
		t.Helper()
		l.inGuest("k3s-1", `file=$(journalctl -u k3s | grep -o 'resolv-conf=[^"]*' | tail -n 1 | cut -d = -f 2); [ "$(cat $file)" = "nameserver `+server+`" ]`)
	}
	podsUse("192.0.2.53")

	l.inGuest("k3s-1", "sed -i 's/53$/54/' /etc/resolv.conf") // as a real systemd-resolved would
	l.mustApply(l.edited(spec, func(d doc) { at(d, "networks", "lan")["dns"] = []string{"192.0.2.54"} }), 0)
	podsUse("192.0.2.54")
}

func TestAClusterWithAnAgentTokenIsJoined(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 4})
	all := l.hasty(l.spec)
	all = l.edited(all, func(d doc) {
		own := doc{"path": "/etc/rancher/k3s/config.yaml.d/own.yaml", "content": "agent-token: zebra\n"}
		at(d, "guests", "k3s-1")["cloudInit"] = doc{"write_files": []doc{own}}
	})
	l.mustApply(l.edited(all, func(d doc) { d["guests"] = doc{"k3s-1": at(d, "guests", "k3s-1")} }), 0)
	mustHaveIt := func() {
		t.Helper()
		l.restartTwice(names(3)...)
		l.mustBeHealthy(names(4)...)
		l.inGuest("k3s-2", "grep -q ::node:zebra /var/lib/rancher/k3s/server/agent-token")
		l.inGuest("k3s-4", "grep -q ::node:zebra /etc/rancher/k3s/token")
		l.mustChangeNothing(all)
	}
	l.mustApply(all, 0)
	mustHaveIt()

	// k3s-2 restarts before it has the new token.
	l.inGuest("k3s-1", "k3s token rotate --new-token=other")
	l.inGuest("k3s-2", "! systemctl restart k3s")
	l.eventually("apply repairs k3s-2", func() (bool, string) {
		r := l.hlctl("apply", "-f", all, "--yes")
		return r.exit == 0, r.String()
	})
	mustHaveIt()

	l.mustDo(0, "k3s", "snapshot", "--name", "before")
	l.mustDo(0, restoreBefore...)
	mustHaveIt()
}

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

func TestDHCPGuestsOfAReleaseKeepTheirLeases(t *testing.T) {
	begin(t)
	forEachRelease(t, func(t *testing.T, r release) {
		l := newReleasedLab(t, r)
		add := func(guest string) {
			l.spec = l.edited(l.spec, func(d doc) { at(d, "guests")[guest] = doc{"host": "pve1", "networks": []doc{{"network": "lan"}}} })
		}
		l.spec = l.edited(l.spec, func(d doc) {
			at(d, "defaults")["memory"] = "1GiB"
			at(d, "defaults", "timeouts")["soak"] = "1s"
			at(d, "guests", "k3s-2")["networks"] = []doc{{"network": "lan"}}
		})

		add("old")
		l.mustSay(l.old("apply", "-f", l.spec, "--yes"), 0)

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
		l.mustPlanNothing()

		add("new")
		l.spec = l.edited(l.spec, func(d doc) {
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
