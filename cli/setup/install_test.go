package setup

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/cli/firstspec"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

func TestInitAsksOnceAndInstallsTheWholeProxmoxCluster(t *testing.T) {
	f, hosts, _, identity := newInitRigWithHosts(t)
	args := []string{"init", hosts[1].target(), "--identity", identity, "--ssh-config", "none", "--host-key", ssh.FingerprintSHA256(hosts[1].ssh.HostKey())}
	var installed []string
	f.install = func(_ context.Context, _ *command.Env, target string, _ command.SSHFlags) error {
		installed = append(installed, target)
		if len(installed) == 3 {
			return errors.New("the disk is full")
		}
		return nil
	}
	person := terminal.Terminal{InIsTerm: true}

	clitest.Fails(t, f.run("", args...), "confirm with --yes")
	clitest.Wants(t, f.run("", append(args, "--dry-run", "--yes")...), 2)
	clitest.Wants(t, f.runOn(person, "n\n", args...), 1)
	clitest.Fails(t, f.run("", append(args, "home")...), "name either hosts or a fleet")
	clitest.Fails(t, f.run("", append(args, "--controller", "c@192.0.2.12")...), "does not go with root@HOST")
	expect.None(t, "installed hosts", installed)
	expect.Equal(t, "the root key before the confirmation", f.files()["conf/root-ca.key"], "")

	got := f.runOn(person, "y\n", args...)
	clitest.Fails(t, got, "pve3: the disk is full", "run the same hlctl init again", "pve2 also gets the service hl-controller")
	expect.Equal(t, "questions", strings.Count(got.Err, "[y/N]"), 1)
	expect.DeepEqual(t, "installed hosts", installed, []string{hosts[1].target(), "root@192.0.2.11", "root@192.0.2.13"})
	expect.Contains(t, f.files()["conf/hlctl.yaml"], "192.0.2.12:8401")
	expect.Equal(t, "the Spec after a failure", f.files()["homelab.yaml"], "")
}

// installedRig is a host with its agent online, and a VM that cannot be looked into.
type installedRig struct {
	*clitest.Rig
	from fromHosts
	vm   *homelabv1.VirtualMachine
}

func newInstalledRig(t *testing.T) *installedRig {
	archive, err := txtar.ParseFile("testdata/hosts/fresh.txtar")
	expect.NoError(t, "ParseFile", err)
	s := readScene(archive)
	found, err := s.from.inspectHosts(t.Context(), &firstspec.Dotenv{}, func(string) {})
	expect.NoError(t, "inspectHosts", err)

	r := &installedRig{Rig: clitest.NewRig(t, nil), from: s.from}
	r.vm = &homelabv1.VirtualMachine{Vmid: 101, Name: "router", Readable: fact.Yes(""), Power: homelabv1.Power_POWER_RUNNING}
	seen := found.Hosts[0].Observation
	seen.Vms = []*homelabv1.VirtualMachine{r.vm}
	r.Fleet.Hosts = []*homelabv1.HostStatus{{Name: "pve1", Address: "192.168.4.11:8400", State: homelabv1.HostState_HOST_STATE_ONLINE, Observation: seen}}
	t.Chdir(t.TempDir())
	return r
}

// init types answers on a terminal, or has no terminal if there are none. It returns the Spec too.
func (r *installedRig) init(answers string, flags ...string) (clitest.Result, string) {
	var out, errw clitest.Buffer
	env := command.New(&terminal.Terminal{In: strings.NewReader(answers), InIsTerm: answers != "", Out: &out, ErrOut: &errw, Now: time.Now, Columns: 80})
	args := append([]string{"--config", r.Path("hlctl.yaml"), "init", "root@192.168.4.11"}, flags...)
	code := env.Run(r.T.Context(), clitest.Root(env, initCommand(env, nil, r.from)), args)
	text, _ := os.ReadFile("homelab.yaml") // a missing file is empty
	return clitest.Result{Code: code, Out: out.String(), Err: errw.String()}, string(text)
}

func (r *installedRig) mustWriteNoSpec(says, answers string, flags ...string) {
	r.T.Helper()
	got, text := r.init(answers, flags...)
	clitest.Fails(r.T, got, says)
	expect.Equal(r.T, "the Spec", text, "")
}

func TestInitWritesANewClusterOnlyIfNoneMayRun(t *testing.T) {
	r := newInstalledRig(t)
	r.mustWriteNoSpec("VM 101 (router) on pve1", "")
	r.mustWriteNoSpec("apply would build a second cluster", "y\n")

	r.from.probeAPIPort = func(context.Context, []netip.Addr) []discover.Answer {
		return []discover.Answer{{Address: netip.MustParseAddr("192.168.4.9"), K3s: true}}
	}
	r.mustWriteNoSpec("a k3s API responds on 192.168.4.9:6443", "", "--yes")

	r.from.probeAPIPort = nothingListens
	got, text := r.init("", "--yes")
	clitest.Succeeds(t, got, "with a new cluster")
	expect.Contains(t, text, "\nguests:\n  server:\n", "\n  manifests: [manifests]", "# range:")
}

func TestInitAsksForTheRangeAndNeverOverwritesASpec(t *testing.T) {
	r := newInstalledRig(t)
	r.vm.Power = homelabv1.Power_POWER_STOPPED
	got, text := r.init("many\n10.0.0.20-10.0.0.49\n192.168.4.20-192.168.4.49\n")
	clitest.Succeeds(t, got)
	expect.Contains(t, got.Err, `"many"`, "10.0.0.20-10.0.0.49 is not in 192.168.4.0/24")
	expect.Contains(t, text, "\n    range: 192.168.4.20-192.168.4.49")

	got, again := r.init("", "--yes")
	clitest.Succeeds(t, got, "already exists")
	expect.Equal(t, "the Spec", again, text)
}

func TestInitWritesNoSpecThatCouldLackAGuest(t *testing.T) {
	r := newInstalledRig(t)
	r.Fleet.Guests = []*controllerv1.GuestStatus{{Name: "server-1"}}
	r.mustWriteNoSpec("to get its file back: hlctl spec", "", "--yes")

	r.Fleet.Guests = nil
	r.Fleet.Hosts[0].Observation.VmsKnown = fact.Unknown("/etc/pve is not mounted")
	r.mustWriteNoSpec("the VMs on pve1 cannot be listed", "", "--yes")
}
