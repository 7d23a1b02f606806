package hosts

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/onhost/onhosttest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/sys/version"
	"github.com/homeiac/homelab/test/expect"
)

// newRemovalRig returns a fleet of two hosts with one valid certificate each, and a controller that is on neither host.
func newRemovalRig(t *testing.T) (*hostsRig, []*onhosttest.Host) {
	t.Helper()
	r := newHostsRig(t)
	hosts := []*onhosttest.Host{r.StartEnrolledHost("pve1", onhosttest.Current), r.StartEnrolledHost("pve2", onhosttest.Current)}
	r.Trusted = &controllerv1.TrustResponse{Certificates: []*controllerv1.CertificateStatus{
		{Role: "admin", Name: "laptop", Serial: "1a"}, {Role: "agent", Name: "pve1", Serial: "1b"},
		{Role: "agent", Name: "pve2", Serial: "1c"}, {Role: "controller", Name: "controller-1", Serial: "1d"},
	}}
	r.AddGuests("pve2", "k3s-1", "k3s-2")
	r.Fleet.Hosts[1].Observation = &homelabv1.Observation{Vms: []*homelabv1.VirtualMachine{
		{Vmid: 201, Mark: "hl1:homelab:k3s-1:1:00112233445566778899aabbccddeeff", Power: homelabv1.Power_POWER_RUNNING},
		{Vmid: 205, Mark: "hl1:homelab:old:3:00112233445566778899aabbccddeeff", Power: homelabv1.Power_POWER_STOPPED},
		{Vmid: 100, Power: homelabv1.Power_POWER_RUNNING},
	}}
	return r, hosts
}

// remove runs hosts remove with the host's SSH address.
func (r *hostsRig) remove(m *onhosttest.Host, args ...string) clitest.Result {
	return r.Run(append([]string{"hosts", "remove", m.Hostname, "--ssh", m.Target()}, args...)...)
}

// wantFleetUntouched fails the test unless nothing was done to the fleet.
func (r *hostsRig) wantFleetUntouched(m *onhosttest.Host) {
	r.T.Helper()
	if did := m.TakePackageChanges(); did != "" {
		r.T.Errorf("changes on the host = %q, want none", did)
	}
	r.wantLockedOut(0)
	r.wantNoPause()
}

func TestRemovalOfAJobsLastHostHandsThePruningOver(t *testing.T) {
	const command = "pvesh set /cluster/backup/homelab-home-abcdef --prune-backups keep-last=2"
	for name, c := range map[string]struct {
		hosts        []string
		risk         string
		runs, prints bool
	}{
		"the last host":      {hosts: []string{"pve2"}, runs: true},
		"another host stays": {hosts: []string{"pve1", "pve2"}},
		"a foreign archive":  {hosts: []string{"pve2"}, risk: "homelab has not made it", prints: true},
	} {
		t.Run(name, func(t *testing.T) {
			r, hosts := newRemovalRig(t)
			job := &homelabv1.BackupJob{Id: "homelab-home-abcdef", Retention: "keep-last=2", Comment: "handed over"}
			r.Fleet.SpecState = &controllerv1.SpecState{Handovers: []*homelabv1.JobHandover{{Job: job, Hosts: c.hosts, Risk: c.risk}}}

			result := r.remove(hosts[1], "--yes")
			clitest.Wants(t, result, 0)
			expect.Equal(t, "runs the command", strings.Contains(strings.Join(hosts[1].TakeMutatingCalls(), "\n"), command), c.runs)
			expect.Equal(t, "prints the command", strings.Contains(result.Out, command), c.prints)
		})
	}
}

func TestRemovedHostHasNoPackageNoCertificateAndNoGossipKey(t *testing.T) {
	r, hosts := newRemovalRig(t)
	clitest.Fails(t, r.remove(hosts[1]), "confirm with --yes")
	clitest.Wants(t, r.remove(hosts[1], "--yes", "--dry-run", "-o", "json"), 2, "uninstall/pve2", "revoke/pve2/agent@pve2")
	r.wantFleetUntouched(hosts[1])

	hosts[1].Before = func(argv []string) {
		r.wantLockedOut(0) // not before the last command on the host
	}
	got := r.remove(hosts[1], "--yes")
	const want = `pve2: stop the host agent and controller, and remove package 1.3.0
  revoke the certificates of agent@pve2
  rotate the gossip key
  these guests are not changed, but will no longer be managed:
    k3s-1 (VM 201), running
    k3s-2 (VM 202), running
    old (VM 205), stopped
pve2 is removed.
These hosts will receive the new gossip key later: pve4
The Spec still has k3s-1 and k3s-2 on the removed host. Set another host or
  delete the entry, then run: hlctl plan
`
	if diff := cmp.Diff(clitest.Result{Out: want}, got); diff != "" {
		t.Errorf("result (-want +got):\n%s", diff)
	}
	if got, want := hosts[1].TakePackageChanges(), "disable, remove homelab"; got != want {
		t.Errorf("changes on the host = %q, want %q", got, want)
	}
	r.wantLockedOut(1, "agent@pve2")
	r.wantNoPause()

	// Remove the host again. Only its data is left, and an earlier attempt may have stopped before the rotation.
	hosts[1].Before = nil
	got = r.remove(hosts[1], "--yes", "--purge", "-o", "json")
	var doc removalDoc
	clitest.Succeeds(t, got)
	clitest.Decode(t, got, &doc)
	if want := "purged"; doc.Package != want {
		t.Errorf("package = %q, want %q", doc.Package, want)
	}
	if len(doc.Revoked) != 0 {
		t.Errorf("revoked certificates = %v, want 0", len(doc.Revoked))
	}
	if len(doc.Kept) != 1 {
		t.Errorf("kept folders = %v, want 1", len(doc.Kept))
	}
	if got, want := hosts[1].TakePackageChanges(), "purge homelab"; got != want {
		t.Errorf("changes on the host = %q, want %q", got, want)
	}
	if r.Rotated != 2 {
		t.Errorf("rotations = %v, want 2", r.Rotated)
	}

	clitest.Fails(t, r.Run("hosts", "remove", "pve9"), "there is no host pve9 (there are pve1, pve2)")
}

func TestUnreachableHostIsOnlyLockedOut(t *testing.T) {
	r, hosts := newRemovalRig(t)
	hosts[1].PowerOff()
	got := r.remove(hosts[1], "--yes")
	clitest.Succeeds(t, got, "no longer be managed (last known state):\n    k3s-1 (VM 201), running\n",
		"pve2 will only be locked out, and everything on it keeps running: ssh to 127.0.0.1:", "The host agent was not stopped.")
	r.wantLockedOut(1, "agent@pve2")

	// If the login is refused, the user must decide, because another machine may answer at that address.
	hosts[0].Lock()
	hosts[0].Authorized = nil
	hosts[0].Unlock()
	got = r.remove(hosts[0], "--yes")
	clitest.Fails(t, got, "hlctl hosts remove pve1 --no-ssh")
	r.wantLockedOut(1, "agent@pve2")

	clitest.Succeeds(t, r.Run("hosts", "remove", "pve1", "--yes", "--no-ssh"))
	if r.Rotated != 2 {
		t.Errorf("rotations = %v, want 2", r.Rotated)
	}
	if !slices.Contains(r.RevokedSubjects, "agent@pve1") {
		t.Errorf("revoked = %q, want agent@pve1 among them", r.RevokedSubjects)
	}
}

func TestLastControllerIsNotRemoved(t *testing.T) {
	r, hosts := newRemovalRig(t)
	hosts[0].InstallController("controller-1")
	clitest.Fails(t, r.remove(hosts[0], "--yes"), "nothing was done: pve1 has the last reachable controller (controller-1)", "hlctl hosts add --controller")
	r.wantFleetUntouched(hosts[0])
	// An unreachable host is known by its address, or by its name.
	address, _, _ := strings.Cut(r.Address, ":")
	r.Fleet.Hosts[0].Address = address + ":8400"
	clitest.Fails(t, r.Run("hosts", "remove", "pve1", "--yes", "--no-ssh"), "the last reachable controller")
	r.wantFleetUntouched(hosts[0])
}

func TestLastHostIsRemovedWithItsController(t *testing.T) {
	r, hosts := newRemovalRig(t)
	hosts[1].InstallController("controller-1")
	r.Trusted.Certificates = slices.Delete(r.Trusted.Certificates, 1, 2) // pve1 was removed before
	address, _, _ := strings.Cut(r.Address, ":")
	r.Fleet.Hosts[1].Address = address + ":8400"
	clitest.Fails(t, r.Run("hosts", "remove", "pve2", "--yes", "--no-ssh"), "nothing was done", "can only be removed over SSH", "hlctl hosts remove pve2 --ssh root@HOST")
	r.wantFleetUntouched(hosts[1])

	hosts[1].Before = func([]string) {
		if r.Paused != "" {
			t.Error("the pause stays in the store of the controller")
		}
	}
	got := r.remove(hosts[1], "--yes")
	const want = `pve2: stop the host agent and controller, and remove package 1.3.0
  this is the last host, with the last controller controller-1
  these guests are not changed, but will no longer be managed:
    k3s-1 (VM 201), running
    k3s-2 (VM 202), running
    old (VM 205), stopped
pve2 is removed.
homelab is removed from all hosts. What is left:
  on pve2: the VMs listed above, with their disks; to see them: qm list
  on pve2: its data and keys; to remove them: dpkg --purge homelab
  on this machine: DIR/hlctl.yaml, and the keys next to it
`
	if diff := cmp.Diff(clitest.Result{Out: want}, got); diff != "" {
		t.Errorf("result (-want +got):\n%s", diff)
	}
	if got, want := hosts[1].TakePackageChanges(), "disable, remove homelab"; got != want {
		t.Errorf("changes on the host = %q, want %q", got, want)
	}
	r.wantLockedOut(0)
}

// secondController is another controller of the same fleet.
type secondController struct{ *clitest.Fake }

func (secondController) Version(context.Context, *controllerv1.VersionRequest) (*controllerv1.VersionResponse, error) {
	return &controllerv1.VersionResponse{Version: version.String(), Name: "controller-2"}, nil
}

func (secondController) RevokeCertificate(context.Context, *controllerv1.RevokeCertificateRequest) (*controllerv1.RevokeCertificateResponse, error) {
	return nil, errdefs.Errorf(errdefs.ErrRefused, "it is asked to take back its own")
}

func TestOneOfTwoControllersIsRemovedByTheOther(t *testing.T) {
	r, hosts := newRemovalRig(t)
	hosts[0].InstallController("controller-2")
	r.Issue("second", pki.Identity{Role: pki.RoleController, Name: "controller-2"}, time.Hour)
	r.Trusted.Certificates = append(r.Trusted.Certificates, &controllerv1.CertificateStatus{Role: "controller", Name: "controller-2", Serial: "1e"})
	issuing := pki.IssuingName("controller-2", "homelab")
	r.Trusted.Authorities = append(r.Trusted.Authorities, &controllerv1.CertificateStatus{Role: "issuing", Name: issuing, Serial: "1f"})
	r.Trusted.Certificates = append(r.Trusted.Certificates, &controllerv1.CertificateStatus{Role: "agent", Name: "pve2", Serial: "20", Issuer: issuing})
	other := r.Serve("second", secondController{r.Fake})
	r.Configure(other, r.Address)

	got := r.remove(hosts[0], "--yes")
	clitest.Succeeds(t, got, "The controller's issuing CA stays valid, because it signed the certificates of agent@pve2",
		"Controller controller-2 is removed: "+other+" is removed from DIR/hlctl.yaml")
	if diff := cmp.Diff([]string{"agent@pve1", "controller@controller-2"}, r.RevokedSubjects); diff != "" {
		t.Errorf("revoked (-want +got):\n%s", diff)
	}

	// Only the admin's context loses the address.
	config := clitest.ReadFile(t, r.Path("hlctl.yaml"))
	if n := strings.Count(config, other); n != 1 {
		t.Errorf("contexts with the removed controller = %v, want 1", n)
	}
	if n := strings.Count(config, r.Address); n != 2 {
		t.Errorf("contexts with the remaining controller = %v, want 2", n)
	}
}

func TestRemoveChangesNoHostDuringARun(t *testing.T) {
	r, hosts := newRemovalRig(t)
	r.Fleet.Run = 7
	clitest.Fails(t, r.remove(hosts[1], "--yes"), "nothing was done: run 7 is still running")
	r.wantFleetUntouched(hosts[1])
	// A run that starts at the last moment.
	r.Fleet.Run = 0
	hosts[1].Before = func([]string) {
		r.Mu.Lock()
		defer r.Mu.Unlock()
		r.Fleet.Run = 8
	}
	clitest.Fails(t, r.remove(hosts[1], "--yes"), "nothing was done: run 8 is still running")
	r.wantFleetUntouched(hosts[1])
}

func TestRemoveRevokesNothingIfTheUninstallFails(t *testing.T) {
	r, hosts := newRemovalRig(t)
	hosts[1].Fails["dpkg --remove"] = "dpkg: error: the archive is damaged"
	got := r.remove(hosts[1], "--yes")
	clitest.Fails(t, got, "dpkg --remove: exit 2: dpkg: error: the archive is damaged\n  the host agent and controller may be stopped, but the certificates are not revoked yet\n  to try again: hlctl hosts remove pve2")
	r.wantLockedOut(0)
	r.wantNoPause()

	delete(hosts[1].Fails, "dpkg --remove")
	clitest.Succeeds(t, r.remove(hosts[1], "--yes"))
	if r.Rotated != 1 {
		t.Errorf("rotations = %v, want 1", r.Rotated)
	}
}

func TestRemoveNamesTheNextStepIfItLosesTheController(t *testing.T) {
	r, hosts := newRemovalRig(t)
	r.ready.release = time.Millisecond
	hosts[1].Before = func(argv []string) {
		if slices.Contains(argv, "--remove") { // from here on, the controller refuses us
			if err := os.Rename(r.Path("admin.key"), r.Path("lost.key")); err != nil {
				t.Error(err)
			}
		}
	}

	clitest.Fails(t, r.remove(hosts[1], "--yes"), "agent and controller are stopped, and not all certificates are revoked yet\n  to try again: hlctl hosts remove pve2")
	if got, want := hosts[1].TakePackageChanges(), "disable, remove homelab"; got != want {
		t.Errorf("changes on the host = %q, want %q", got, want)
	}
	if len(r.RevokedSubjects) != 0 {
		t.Errorf("revoked = %q, want none", r.RevokedSubjects)
	}
}

func TestCtrlCAtTheQuestionRemovesNothing(t *testing.T) {
	r, hosts := newRemovalRig(t)
	ctx, stop := context.WithCancel(t.Context())
	question := &clitest.Buffer{OnWrite: func(all string) {
		if strings.Contains(all, "Remove pve2 from the fleet?") {
			stop()
		}
	}}
	clitest.Fails(t, r.RunWith(ctx, blockingReader{}, func(env *command.Env) {
		env.InIsTerm = true
		env.ErrOut = question
	}, "hosts", "remove", "pve2", "--ssh", hosts[1].Target()))
	r.wantFleetUntouched(hosts[1])

	got := r.RunWith(t.Context(), strings.NewReader("y\n"), func(env *command.Env) { env.InIsTerm = true }, "hosts", "remove", "pve2", "--ssh", hosts[1].Target())
	clitest.Succeeds(t, got)
	if r.Rotated != 1 {
		t.Errorf("rotations = %v, want 1", r.Rotated)
	}
}

// blockingReader is standard input of a terminal at which nobody types.
type blockingReader struct{}

func (blockingReader) Read([]byte) (int, error) { select {} }

func TestRemoveRefusesAHostWithAnotherName(t *testing.T) {
	r, hosts := newRemovalRig(t)
	for _, purge := range [][]string{nil, {"--purge"}} {
		got := r.Run(append([]string{"hosts", "remove", "pve1", "--ssh", hosts[1].Target(), "--yes"}, purge...)...)
		clitest.Fails(t, got, "is not pve1: its /etc/homelab/agent.yaml has the name pve2", "nothing was done")
		r.wantFleetUntouched(hosts[1])
		// The data belongs to the other host too, even after its package is removed.
		clitest.Succeeds(t, r.remove(hosts[1], "--yes"))
		hosts[1].TakePackageChanges()
		r.Rotated = 0
		r.RevokedSubjects = nil
	}
}

func TestRemoveWarnsOfTheSnapshotsOnTheHost(t *testing.T) {
	r, hosts := newRemovalRig(t)
	r.SnapshotList = &controllerv1.ListSnapshotsResponse{Snapshots: []*homelabv1.Snapshot{
		{Name: "new", Host: "pve1"}, {Name: "new", Host: "pve2"}, {Name: "old", Host: "pve2"},
	}}

	clitest.Wants(t, r.remove(hosts[1], "--dry-run", "-o", "json"), 2, "pve2 stores 2 etcd snapshots")
	clitest.Succeeds(t, r.remove(hosts[1], "--yes"), "pve2 stores 2 etcd snapshots")
}

func TestHostWithAnUnknownCertificateIsRevokedByName(t *testing.T) {
	r, _ := newRemovalRig(t)
	r.Trusted.Certificates = slices.DeleteFunc(r.Trusted.Certificates, func(c *controllerv1.CertificateStatus) bool { return c.GetName() == "pve2" })

	clitest.Succeeds(t, r.Run("hosts", "remove", "pve2", "--yes", "--no-ssh"), "revoke the certificates of agent@pve2")
	if !slices.Contains(r.RevokedSubjects, "agent@pve2") {
		t.Errorf("revoked = %q, want agent@pve2 among them", r.RevokedSubjects)
	}
}
