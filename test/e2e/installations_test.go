//go:build e2e && dist

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// workstation is the user's machine at a site. It has no internet, and its commands run outside of any checkout.
type workstation struct {
	*site
	env []string
}

// sh runs a command line, which must succeed, and returns its output.
func (w *workstation) sh(line string) string {
	w.t.Helper()
	argv := slices.Concat(w.networkPrefix(), w.env, []string{"sh", "-euc", line})
	cmd := exec.CommandContext(w.t.Context(), argv[0], argv[1:]...)
	cmd.Dir = w.home
	out, err := cmd.CombinedOutput()
	w.t.Logf("$ %s\n%s", line, out)
	if err != nil {
		w.t.Fatal(err)
	}
	return string(out)
}

func (w *workstation) mustSee(line, want string) {
	w.t.Helper()
	if !strings.Contains(w.sh(line), want) {
		w.t.Errorf("%s does not say %q", line, want)
	}
}

// newWorkstation returns a machine whose Go gets the libraries from this machine's module cache, and homelab from a
// clone in its home.
func newWorkstation(t *testing.T, dist, checkout string) *workstation {
	out, err := exec.CommandContext(t.Context(), "go", "env", "GOMODCACHE", "GOCACHE").Output()
	if err != nil {
		t.Fatal(err)
	}
	modules, cache, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	s := newSite(t, 1)
	return &workstation{s, []string{
		"DIST=" + dist, "CHECKOUT=" + checkout, "PATH=" + s.home + "/bin:" + os.Getenv("PATH"), "XDG_CONFIG_HOME=", "XDG_CACHE_HOME=",
		"GOPROXY=file://" + modules + "/cache/download", "GOSUMDB=off", "GOPRIVATE=github.com/homeiac/homelab", "GOTOOLCHAIN=local",
		"GOMODCACHE=" + s.home + "/modules", "GOBIN=" + s.home + "/bin",
		// These let go install use what make has compiled.
		"GOCACHE=" + cache, "GOFLAGS=-trimpath -tags=grpcnotrace", "CGO_ENABLED=0",
	}}
}

// make dist-check runs this, with the release of a commit and a checkout of it.
func TestDistEachInstallationAddsAHostAndAppliesASpec(t *testing.T) {
	dist := os.Getenv("HOMELAB_DIST")
	checkout := os.Getenv("HOMELAB_CHECKOUT")
	if dist == "" || checkout == "" {
		t.Skip("HOMELAB_DIST and HOMELAB_CHECKOUT are not set; make dist-check sets them")
	}

	for _, c := range []struct{ name, install string }{
		{"make install", `make -s -C "$CHECKOUT" install PREFIX="$HOME" 2>log || { cat log; false; }`},
		{"archive", `tar xzf "$DIST"/hlctl_*_linux_` + runtime.GOARCH + `.tar.gz && mkdir bin && ln -s "$PWD"/hlctl_*/hlctl bin/`},
		{"go install", `git clone -q --bare "$CHECKOUT" homelab.git && git -C homelab.git update-ref refs/heads/main HEAD
git config --global url."file://$HOME/homelab.git".insteadOf https://github.com/homeiac/homelab
go install github.com/homeiac/homelab/cli/hlctl@main 2>log || { cat log; false; }`},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorkstation(t, dist, checkout)
			w.sh(c.install)
			w.mustSee("command -v hlctl", w.home)
			w.mustBeginAFleet()
			// Another hlctl of the commit has nothing to upgrade, and sees no other version.
			release := `"$DIST"/hlctl-linux-` + runtime.GOARCH
			w.mustSee(release+" hosts upgrade", " already.")
			w.mustSee(release+" doctor || true", "all programs are at version")
		})
	}

	t.Run("package", func(t *testing.T) {
		// The package needs a Debian, so hlctl runs on the host itself.
		w := newWorkstation(t, dist, checkout)
		m := w.machines[0]
		debs, err := filepath.Glob(dist + "/hlctl_*_amd64.deb")
		if err != nil {
			t.Fatalf("filepath.Glob: %v", err)
		}
		if len(debs) != 1 {
			t.Fatalf("debs = %v, want one", debs)
		}

		m.copy(debs[0], "/root/hlctl.deb")
		m.copy(w.spec, "/root/lab.yaml")
		m.copy(w.key(), "/root/.ssh/id_ed25519")
		m.copy(w.path("home", ".ssh", "known_hosts"), "/root/.ssh/known_hosts")
		t.Log(m.mustRunAsRoot("chmod 600 /root/.ssh/id_ed25519 && dpkg -i /root/hlctl.deb"))
		w.sh(`mkdir bin && echo '#!/bin/sh
exec ssh -F none -i .ssh/id_ed25519 -o UserKnownHostsFile=.ssh/known_hosts root@` + m.address + ` hlctl "$@"' >bin/hlctl && chmod +x bin/hlctl`)
		w.mustBeginAFleet()
	})
}

// mustBeginAFleet types the commands of the README.
func (w *workstation) mustBeginAFleet() {
	w.t.Helper()
	host := w.machines[0].address
	w.sh("cp " + w.spec + " lab.yaml")
	w.mustSee("hlctl init root@"+host+" --yes", "Wrote homelab.yaml with a new cluster.")
	w.sh("hlctl apply -f lab.yaml --yes")
	w.mustSee("hlctl apply -f lab.yaml", "nothing to do")
}
