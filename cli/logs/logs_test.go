package logs

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestMain(m *testing.M) {
	time.Local = time.UTC // times are local ones
	os.Exit(m.Run())
}

// newRig returns a rig with two servers, whose systemd writes time zones differently, and a cold standby.
func newRig(t *testing.T) *clitest.Rig {
	t.Helper()
	r := clitest.NewRig(t, func(env *command.Env) *cobra.Command {
		guests := &cobra.Command{Use: "guests"}
		k3s := &cobra.Command{Use: "k3s"}
		guests.AddCommand(GuestCommand(env))
		k3s.AddCommand(K3sCommand(env))
		return clitest.Root(env, guests, k3s)
	})

	r.Journals = map[string]string{
		"k3s-1":  "2026-11-25T14:00:01.000000+0000 k3s[7]: first\n2026-11-25T14:00:03.500000+0000 k3s[7]: panic: \x1b[2Jat\n                 main.go:1\n",
		"k3s-20": "2026-11-25T16:00:02.000000+02:00 k3s[9]: second\n",
	}
	for _, name := range []string{"k3s-1", "k3s-20", "k3s-cold", "db"} {
		g := &controllerv1.GuestStatus{Name: name, Role: homelabv1.Role_ROLE_SERVER, Health: controllerv1.Health_HEALTH_HEALTHY}
		switch name {
		case "k3s-cold":
			g.Health = controllerv1.Health_HEALTH_STANDBY
		case "db":
			g.Role = homelabv1.Role_ROLE_UNSPECIFIED
		}
		r.Fleet.Guests = append(r.Fleet.Guests, g)
	}
	return r
}

func TestLogsOfAllNodesAreSortedByTime(t *testing.T) {
	r := newRig(t)
	got := r.Run("k3s", "logs")
	clitest.Wants(t, got, 0)
	want := `k3s-1   Nov 25 14:00:01 k3s[7]: first
k3s-20  Nov 25 14:00:02 k3s[9]: second
k3s-1   Nov 25 14:00:03 k3s[7]: panic: ?[2Jat
k3s-1   Nov 25 14:00:03                  main.go:1
`
	if diff := cmp.Diff(want, got.Out); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
	got = r.Run("k3s", "logs", "k3s-20", "-o", "json")
	clitest.Wants(t, got, 0, `"guest": "k3s-20"`, `"time": "2026-11-25T14:00:02Z"`, `"text": "k3s[9]: second"`)
}

func TestJournalctlArguments(t *testing.T) {
	r := newRig(t)
	common := "journalctl --quiet --no-pager --no-hostname --output=short-iso-precise "
	for args, want := range map[string]string{
		"guests logs k3s-1":                       "--lines=100",
		"guests logs k3s-1 -n 5 -u ssh --unit=qa": "--unit=ssh --unit=qa --lines=5",
		"k3s logs k3s-1 --since 2026-11-25":       "--unit=k3s --unit=k3s-* --since=@1795564800",
	} {
		clitest.Wants(t, r.Run(strings.Fields(args)...), 0)
		if diff := cmp.Diff(common+want, strings.Join(r.Ran, " ")); diff != "" {
			t.Errorf("%s: -want +got:\n%s", args, diff)
		}
	}
	clitest.Fails(t, r.Run("guests", "logs", "k3s-1", "--since", "soon"), "--since soon is not a time; write 2h")
	clitest.Fails(t, r.Run("guests", "logs", "k3s-1", "-n", "-5"), "--lines -5: must be 0 or greater")
	clitest.Fails(t, r.Run("guests", "logs", "k3s-1", "-n", "5", "--since", "2h"), "--lines and --since")
}

func TestUnreadableGuestHidesNoOther(t *testing.T) {
	r := newRig(t)
	delete(r.Journals, "k3s-20")
	clitest.Wants(t, r.Run("k3s", "logs"), 3, "k3s[7]: first", "error: the Spec has no guest k3s-20")
	clitest.Fails(t, r.Run("k3s", "logs", "k3s-20"), "the Spec has no guest k3s-20")
	r.Journals["k3s-20"] = ""
	clitest.Wants(t, r.Run("k3s", "logs", "k3s-20"), 0, "no matching lines", "hlctl exec k3s-20 -- systemctl list-units")
	r.Fleet.Guests = nil
	clitest.Fails(t, r.Run("k3s", "logs"), "there is no cluster")
}

func TestFollowingEndsWithCtrlC(t *testing.T) {
	r := newRig(t)
	ctx, stop := context.WithCancel(t.Context())
	got := r.RunWith(ctx, strings.NewReader(""), func(env *command.Env) {
		env.Out.(*clitest.Buffer).OnWrite = func(all string) {
			if strings.Contains(all, "first") && strings.Contains(all, "second") && strings.Contains(all, "main.go") {
				stop()
			}
		}
	}, "k3s", "logs", "-f", "--since", "2h")

	clitest.Wants(t, got, 0)
	if got.Err != "" {
		t.Errorf("stderr = %q, want none", got.Err)
	}
	clitest.Contains(t, strings.Join(r.Ran, " "), "--follow --no-tail --since=@")

	// Through the QEMU guest agent, nothing would ever arrive.
	r.Fleet.Guests[1].Look = &homelabv1.GuestLook{Ssh: &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_NO, Reason: "refused"}}
	clitest.Fails(t, r.Run("guests", "logs", "k3s-20", "-f"), "cannot follow the logs of k3s-20 without SSH (refused)", "without --follow")
}
