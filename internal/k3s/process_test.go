package k3s

import (
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

func TestReportsCountOnlyFromCurrentKubelet(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(1_000_000+int64(second), 0) }
	for name, tc := range map[string]struct {
		change func(*Process, *Node)
		want   bool
	}{
		"reported since the start":        {func(*Process, *Node) {}, true},
		"reported before the start":       {func(_ *Process, n *Node) { n.Heartbeat = at(-5) }, false},
		"in the second of the start":      {func(_ *Process, n *Node) { n.Heartbeat = at(0) }, false},
		"k3s has ended since":             {func(l *Process, _ *Node) { l.Active = false }, false},
		"reported in an earlier boot":     {func(_ *Process, n *Node) { n.BootID = "earlier" }, false},
		"by a clock that was ahead":       {func(_ *Process, n *Node) { n.Heartbeat = at(600) }, false},
		"unchanged, with a young lease":   {func(l *Process, n *Node) { n.Heartbeat, l.LeaseRenewed = at(-5), at(21) }, false},
		"unchanged, with a settled lease": {func(l *Process, n *Node) { n.Heartbeat, l.LeaseRenewed = at(-5), at(31) }, true},
		"the clock was set back since":    {func(l *Process, _ *Node) { l.Now, l.LeaseRenewed = at(-3600), at(-3605) }, true},
	} {
		l := Process{Active: true, Started: at(0), ActiveAt: at(20), Now: at(40), BootID: "b"}
		n := Node{Heartbeat: at(22), BootID: "b"}
		tc.change(&l, &n)
		if l.Reported(n) != tc.want {
			t.Errorf("%s: %t expected", name, tc.want)
		}
	}
}

func TestProcessStateIsReadFromSystemd(t *testing.T) {
	g := &fakeGuest{commands: map[string]reply{
		"systemctl": {out: "ActiveState=active\nActiveEnterTimestamp=Fri 2026-12-18 02:03:49 UTC\nExecMainStartTimestamp=Fri 2026-12-18 02:03:20 UTC\n"},
		"cat":       {out: "6c761f87-c2b2-47c8-93ba-3c32fc1ef565\n"}, "date": {out: "1797559500\n"},
	}}
	l, err := ParseProcess(g.run(t, ProcessScript(Server)))
	if err != nil {
		t.Fatal(err)
	}

	data, _ := os.ReadFile("testdata/records/nodes-3-servers-1-agent.json")
	nodes, err := ParseNodes(data)
	if err != nil {
		t.Fatalf("ParseNodes: %v", err)
	}
	if !l.Reported(nodes[0]) {
		t.Errorf("%+v has not reported %+v", l, nodes[0])
	}
}

func TestCriticalSettingsAreComparedAsK3sDoes(t *testing.T) {
	for _, tc := range [][3]string{
		{"{}", "secrets-encryption: true", "secrets-encryption"},
		{"{}", "{secrets-encryption: false, cluster-cidr: 10.42.0.0/16, disable: [traefik], kubelet-arg: [v=2]}", ""},
		{"disable: [servicelb]", "disable: traefik", "disable"},
		{"cluster-cidr: [10.0.0.0/16, 'fd00::/56']", "cluster-cidr: '10.0.0.0/16,fd00::/56'", ""},
		{"flannel-backend: none", "{}", "flannel-backend"},
	} {
		var keys []string
		for _, s := range DiffCritical(Settings(tc[0]), Settings(tc[1])) {
			keys = append(keys, s.Key)
		}
		if got := strings.Join(keys, " "); got != tc[2] {
			t.Errorf("%s and %s differ in %q", tc[0], tc[1], got)
		}
	}
}

func TestPodRangeListNeedsMatchingAddresses(t *testing.T) {
	var config map[string]any
	if err := yaml.Unmarshal([]byte("cluster-cidr: [10.42.0.0/16, 'fd00:42::/56']"), &config); err != nil {
		t.Fatal(err)
	}
	if got, err := NodeIPs(config, []netip.Addr{netip.MustParseAddr("192.0.2.1")}); err == nil {
		t.Errorf("a guest without IPv6 gets %v", got)
	}
}
