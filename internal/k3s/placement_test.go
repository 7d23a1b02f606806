package k3s

import (
	"strings"
	"testing"
)

func TestHostWithServerMajority(t *testing.T) {
	for hosts, want := range map[string]string{
		"":      ":",
		"a":     ":",
		"ab":    ":",
		"aa":    "a:1,2",
		"abc":   ":",
		"bab":   "b:1,3",
		"aaa":   "a:1,2,3",
		"aabb":  ":",
		"aabbc": ":",
		"abaca": "a:1,3,5",
	} {
		hostOfServer := map[string]string{}
		for i, host := range hosts {
			hostOfServer[string(rune('1'+i))] = string(host)
		}
		host, servers := HostWithServerMajority(hostOfServer)
		if got := host + ":" + strings.Join(servers, ","); got != want {
			t.Errorf("servers on %q: %q, want %q", hosts, got, want)
		}
	}
}
