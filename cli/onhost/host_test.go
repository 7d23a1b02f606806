package onhost_test

import (
	"context"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/onhost/onhosttest"
	"github.com/homeiac/homelab/cli/remote"
	"github.com/homeiac/homelab/internal/errdefs"
)

// openHost opens the shell of a host.
func openHost(t *testing.T, h *onhosttest.Host) *onhost.Host {
	t.Helper()
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("SSH_AUTH_SOCK", "")
	h.AddToKnownHosts(t, home)
	target, err := remote.ParseTarget(h.Target())
	if err != nil {
		t.Fatal(err)
	}
	options := remote.Options{Identity: h.NewIdentityFile(t, ""), Config: remote.NoConfig}
	on, err := onhost.Open(t.Context(), func(ctx context.Context) (*remote.Host, error) { return remote.Dial(ctx, target, options) })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = on.Close() })
	return on
}

// installedHost returns a host that runs version 1.2.0 of our package.
func installedHost(t *testing.T) (*onhosttest.Host, *onhost.Host) {
	h := onhosttest.Start(t, "pve1")
	h.InstallAgent("1.2.0")
	return h, openHost(t, h)
}

func TestInspectReadsAHostAndChangesNothing(t *testing.T) {
	h := onhosttest.Start(t, "pve1")
	h.InstallAgent("1.2.0")
	h.InstallController("c1")
	h.Units[onhost.AgentService].Enabled = false // it runs all the same

	on := openHost(t, h)
	if diff := cmp.Diff([]string{"1.2.0", "v1.2.0", "c1"}, []string{on.Installed, on.Program, on.Controller}); diff != "" {
		t.Errorf("package, program and controller (-want +got):\n%s", diff)
	}
	if on.Broken {
		t.Error("Broken = true, want false")
	}
	if diff := cmp.Diff([]string{onhost.AgentService, onhost.ControllerService}, on.Services); diff != "" {
		t.Errorf("services (-want +got):\n%s", diff)
	}

	h.HalfInstalled = true
	seen, err := onhost.Inspect(t.Context(), on.Root)
	if err != nil {
		t.Fatalf("Inspect: %v", err)
	}
	if diff := cmp.Diff([]string{"pve1", "pve1", "c1"}, []string{seen.Hostname, seen.Config.Name, seen.ControllerName}); diff != "" {
		t.Errorf("names of host, agent and controller (-want +got):\n%s", diff)
	}
	if want := "9.2.11"; seen.Proxmox != want {
		t.Errorf("Proxmox = %q, want %q", seen.Proxmox, want)
	}
	if len(seen.Addresses) != 2 {
		t.Errorf("addresses = %v, want 2", len(seen.Addresses))
	}

	if !seen.Broken {
		t.Error("Broken = false for a half-installed package, want true")
	}
	if seen.Cert != nil {
		t.Errorf("certificate = %v, want nil", seen.Cert)
	}
	if diff := cmp.Diff(onhost.Unit{Active: true}, seen.Agent); diff != "" {
		t.Errorf("agent (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(onhost.Unit{Active: true, Enabled: true}, seen.Controller); diff != "" {
		t.Errorf("controller (-want +got):\n%s", diff)
	}

	h.Files[onhost.AgentConfig] = "name: [\n"
	_, err = onhost.Inspect(t.Context(), on.Root)
	onhost.WantError(t, err, errdefs.ErrInvalid, "/etc/homelab/agent.yaml on pve1: ")
	if left := h.TakeMutatingCalls(); len(left) > 0 {
		t.Errorf("ran %q, want nothing", left)
	}
}

func TestDpkgRetriesWhileLocked(t *testing.T) {
	h, on := installedHost(t)
	h.Files[onhost.PackagePath("1.3.0")] = onhosttest.Deb("1.3.0")
	const install = "dpkg --install"
	h.Fails[install] = "dpkg: error: dpkg frontend lock was locked by another process with pid 71"
	tries := 0
	h.Before = func(argv []string) {
		if strings.HasPrefix(strings.Join(argv, " "), install) {
			tries++
			if tries == 3 {
				delete(h.Fails, install)
			}
		}
	}

	root := on.Root.WithShortLockPoll()
	said, err := root.Dpkg(t.Context(), "--install", onhost.PackagePath("1.3.0"))
	if err != nil {
		t.Fatalf("Dpkg: %v", err)
	}
	if tries != 3 {
		t.Errorf("tries = %v, want 3", tries)
	}
	if want := "Setting up homelab (1.3.0) ..."; said != want {
		t.Errorf("output = %q, want %q", said, want)
	}

	// Other errors are not retried.
	h.Fails[install] = "dpkg: error: the archive is damaged"
	tries = 3
	_, err = root.Dpkg(t.Context(), "--install", onhost.PackagePath("1.3.0"))
	onhost.WantError(t, err, nil, "dpkg --install: exit 2: dpkg: error: the archive is damaged")
	if tries != 4 {
		t.Errorf("tries = %v, want 4", tries)
	}
}

func TestPackagesAreKeptForRollback(t *testing.T) {
	h, on := installedHost(t)
	ctx := t.Context()
	for _, version := range []string{"1.0.0", "1.3.0"} {
		if err := on.PutPackage(ctx, onhost.Package{Version: version, Data: []byte(onhosttest.Deb(version))}); err != nil {
			t.Fatalf("PutPackage: %v", err)
		}
		if got, want := h.Modes[onhost.PackagePath(version)], "0644"; got != want {
			t.Errorf("mode = %q, want %q", got, want)
		}
	}

	h.Files[onhost.PackageFolder+"/notes"] = "a person's"
	h.Files[onhost.PackagePath("1.1.0")] = onhosttest.Deb("1.0.0")
	for version, want := range map[string]bool{"1.2.0": true, "1.3.0": true, "1.1.0": false, "0.9.0": false} {
		kept, err := on.HasPackage(ctx, version)
		if err != nil {
			t.Fatalf("HasPackage: %v", err)
		}
		if kept != want {
			t.Errorf("HasPackage(%s) = %v, want %v", version, kept, want)
		}
	}

	h.TakeMutatingCalls()
	if err := on.PrunePackages(ctx, "1.3.0", "1.2.0"); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"rm -f -- " + onhost.PackagePath("1.0.0") + " " + onhost.PackagePath("1.1.0")}, h.TakeMutatingCalls()); diff != "" {
		t.Errorf("commands (-want +got):\n%s", diff)
	}

	if err := on.PrunePackages(ctx, "1.3.0", "1.2.0"); err != nil {
		t.Fatalf("second PrunePackages: %v", err)
	}
	if ran := h.TakeMutatingCalls(); len(ran) > 0 {
		t.Errorf("the second PrunePackages ran %q, want nothing", ran)
	}

	later, err := on.IsNewer(ctx, "1.3.0", "1.2.0")
	if err != nil {
		t.Fatalf("IsNewer: %v", err)
	}
	if !later {
		t.Error("IsNewer(1.3.0, 1.2.0) = false, want true")
	}
}

func TestStartServicesRestartsAFailedService(t *testing.T) {
	h, on := installedHost(t)
	ctx := t.Context()
	h.BrokenVersions["1.3.0"] = true
	for _, version := range []string{"1.3.0", "1.2.0"} {
		if err := on.PutPackage(ctx, onhost.Package{Version: version, Data: []byte(onhosttest.Deb(version))}); err != nil {
			t.Fatal(err)
		}
		if _, err := on.Dpkg(ctx, "--install", onhost.PackagePath(version)); err != nil {
			t.Fatal(err)
		}

		unit, err := on.UnitState(ctx, onhost.AgentService)
		if err != nil {
			t.Fatalf("UnitState: %v", err)
		}
		if unit != (onhost.Unit{Enabled: true}) {
			t.Errorf("unit with %s = %+v, want it enabled and inactive", version, unit)
		}
	}

	onhost.WantError(t, on.CheckActive(ctx, onhost.AgentService), nil, "hl-agent.service is failed; on the host: journalctl -u hl-agent.service")
	want := "\n    2026-03-01T14:02:00+00:00 pve1 hl-agent[12]: ?[1mdevel begins\n    2026-03-01T14:02:00+00:00 pve1 hl-agent[12]: it went ?[31mwrong"
	if diff := cmp.Diff(want, on.Journal(ctx, onhost.AgentService)); diff != "" {
		t.Errorf("journal (-want +got):\n%s", diff)
	}

	for range 2 { // a running service is not restarted
		if err := on.StartServices(ctx, on.Services...); err != nil {
			t.Error(err)
		}
	}
	if err := on.CheckActive(ctx, onhost.AgentService); err != nil {
		t.Error(err)
	}

	ran := h.TakeMutatingCalls()
	if got, want := ran[len(ran)-1], "systemctl restart --no-block hl-agent.service"; got != want {
		t.Errorf("last command = %q, want %q", got, want)
	}
	if strings.HasPrefix(ran[len(ran)-2], "systemctl") {
		t.Errorf("ran %q, want only one restart", ran)
	}
	if on.Journal(ctx, onhost.ControllerService) != "" {
		t.Error("one that never ran has a journal")
	}
}

func TestQueryTellsConnectionErrorsFromFailures(t *testing.T) {
	h, on := installedHost(t)
	h.DisconnectAt = "hostname"
	if _, err := on.Query(t.Context(), "hostname"); !onhost.IsConnectionError(err) {
		t.Errorf("Query = %v, want a connection error", err)
	}

	h.Lock()
	h.DisconnectAt = ""
	h.Unlock()
	if err := on.Reconnect(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := on.Query(t.Context(), "pvesh"); onhost.IsConnectionError(err) || !onhost.IsExitError(err) {
		t.Errorf("Query = %v, want a failure of the program and not of the connection", err)
	}

	if err := on.Disable(t.Context()); err != nil {
		t.Fatalf("Disable: %v", err)
	}
	if got, want := h.TakePackageChanges(), "disable"; got != want {
		t.Errorf("changes = %q, want %q", got, want)
	}
	if unit := *h.Units[onhost.AgentService]; unit != (onhosttest.Unit{}) {
		t.Errorf("unit = %+v, want it disabled and inactive", unit)
	}
}
