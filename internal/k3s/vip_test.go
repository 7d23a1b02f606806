package k3s

import (
	"os/exec"
	"strings"
	"testing"
)

// handOverStubs stand in for a server with two kube-vips. Each sleep advances the clock, and the lease has the holder $AFTER from the
// third second on.
const handOverStubs = `mkdir 7 8
printf 'address=192.0.2.5\0vip_nodename=a\0' >7/environ
printf 'address=192.0.2.50\0vip_nodename=a\0' >8/environ
clock=0
sleep() { clock=$((clock + 1)); }
date() { echo $clock; }
pgrep() { echo 7 8; }
kill() { echo "$@"; }
timeout() { if [ $clock -lt 3 ]; then echo "$BEFORE"; else echo "$AFTER"; fi; }
ip() { if [ "$1" = -o ]; then echo "2: eth0 inet $5/32 scope global"; else echo "$@"; fi; }
`

func TestHandOverKeepsTheVIPUntilAnotherServerHasIt(t *testing.T) {
	for name, tc := range map[string]struct {
		before, after, want string
		fails               bool
	}{
		"another server takes over":     {before: "a", after: "b", want: "-STOP 8 -KILL 8 addr del 192.0.2.50/32 dev eth0 -CONT 8"},
		"no server takes over":          {before: "a", after: "a", want: "-STOP 8 -CONT 8", fails: true},
		"the lease has no holder":       {before: "a", want: "-STOP 8 -CONT 8", fails: true},
		"the address has moved already": {before: "b", after: "b"},
	} {
		script := handOverStubs + strings.ReplaceAll(handOverVIPSh, "/proc/", "")
		cmd := exec.CommandContext(t.Context(), "sh", "-c", script, "sh", "192.0.2.50")
		cmd.Dir = t.TempDir()
		cmd.Env = append(cmd.Environ(), "BEFORE="+tc.before, "AFTER="+tc.after)

		out, err := cmd.Output()
		if (err != nil) != tc.fails {
			t.Errorf("%s: the error is %v; want one: %t", name, err, tc.fails)
		}
		if got := strings.Join(strings.Fields(string(out)), " "); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
