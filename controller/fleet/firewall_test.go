package fleet

import (
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestOnlyLongUnreachableHostIsProbed(t *testing.T) {
	now := time.Now()
	const unreachable, gone = homelabv1.HostState_HOST_STATE_SILENT, homelabv1.HostState_HOST_STATE_AGENT_GONE
	for _, c := range []struct {
		host HostState
		want string
	}{
		{HostState{State: unreachable, Address: "192.0.2.11:8400", Since: now.Add(-time.Hour)}, "192.0.2.11:8006"},
		{HostState{State: unreachable, Address: "192.0.2.11:8400", Since: now.Add(-time.Minute)}, ""},
		{HostState{State: gone, Address: "192.0.2.11:8400", Since: now.Add(-time.Hour)}, ""},
		{HostState{State: unreachable, Since: now.Add(-time.Hour)}, ""},
	} {
		if got := webAddress(c.host, now); got != c.want {
			t.Errorf("webAddress(%+v) = %q, want %q", c.host, got, c.want)
		}
	}
}
