//go:build e2e

package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The first release that has a feature.
const (
	sinceMetrics        = "5e43cae"
	sinceNewSpec        = "5e43cae"
	sinceBackups        = "a7c18d1"
	sinceShortSpecs     = "a7c18d1"
	sinceSeveralSpecs   = "c594e4f"
	sinceAllowsSnippets = "c594e4f"
	sinceUpdates        = "c594e4f"
	sinceShortHelp      = "c594e4f"
)

// lastToUninstall is the last release whose restore uninstalls k3s.
const lastToUninstall = "ab94077"

// lastWithoutTakeover is the last release that cannot take k3s over.
const lastWithoutTakeover = "743c08f"

// release is a commit of test/releases.txt, with its programs.
type release struct {
	t      *testing.T
	commit string
	bin    string
}

// forEachRelease runs a subtest for the oldest and the newest release, and in the release check for each one.
func forEachRelease(t *testing.T, test func(*testing.T, release)) {
	t.Helper()
	forReleases(t, sample(listReleases(t), 2), test)
}

// listReleases returns the commits of the releases, oldest first.
func listReleases(t *testing.T) []string {
	t.Helper()
	list, err := os.ReadFile("../releases.txt")
	if err != nil {
		t.Fatal(err)
	}
	commits := strings.Fields(regexp.MustCompile(`#.*`).ReplaceAllString(string(list), ""))
	if len(commits) == 0 {
		t.Fatal("test/releases.txt lists no release")
	}
	return commits
}

// forReleases runs a subtest for each of the given releases.
func forReleases(t *testing.T, commits []string, test func(*testing.T, release)) {
	t.Helper()
	for _, commit := range commits {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			test(t, buildRelease(t, commit))
		})
	}
}

// buildRelease builds the programs of a release, unless they are there.
func buildRelease(t *testing.T, commit string) release {
	t.Helper()
	if out, err := inOwnSession(exec.CommandContext(t.Context(), "../build-release.sh", commit)).CombinedOutput(); err != nil {
		t.Fatalf("test/build-release.sh %s: %v\n%s", commit, err, out)
	}

	dir, err := filepath.Abs(filepath.Join("../../bin/releases", commit))
	if err != nil {
		t.Fatal(err)
	}
	for _, program := range []string{"hlctl", "hl-agent", "hl-controller"} {
		if _, err := os.Stat(filepath.Join(dir, program)); err != nil {
			t.Fatalf("%v. Delete %s, and it is built again", err, dir)
		}
	}
	return release{t, commit, dir}
}

// has reports whether the release is the given commit, or a later one.
func (r release) has(since string) bool {
	r.t.Helper()
	cmd := exec.CommandContext(r.t.Context(), "git", "merge-base", "--is-ancestor", since, r.commit)
	out, err := cmd.CombinedOutput()
	if err != nil && cmd.ProcessState.ExitCode() != 1 {
		r.t.Fatalf("%v: %sFetch the releases: git fetch --unshallow", err, out)
	}
	return err == nil
}

// runFrom is like run for a program in another folder.
func runFrom(t *testing.T, dir, program string, args ...string) result {
	t.Helper()
	path, err := filepath.Rel(bin, filepath.Join(dir, program))
	if err != nil {
		t.Fatal(err)
	}
	return run(t, path, args...)
}

// releasedLab is a lab that began with the controller and the agents of a release.
// The methods of lab use the current programs, so fault starts a current controller or agent.
type releasedLab struct {
	*lab
	release release
	// starter is a folder whose hl-lab starts the programs of the release.
	starter string
	// aside is the file of a Spec that the release has set aside, or empty.
	aside string
}

// newReleasedLab starts two hosts and a controller. The simulator is the current one, because a
// released one does not know all that the current agents ask.
func newReleasedLab(t *testing.T, r release) *releasedLab {
	t.Helper()
	starter := t.TempDir()
	// hl-lab starts the programs beside it. It follows a link to itself, so it is copied, and by
	// another process: a file that this one writes can be "busy" in the child of another test.
	err := errors.Join(
		exec.CommandContext(t.Context(), "cp", filepath.Join(bin, "hl-lab"), starter).Run(),
		os.Symlink(filepath.Join(r.bin, "hl-agent"), filepath.Join(starter, "hl-agent")),
		os.Symlink(filepath.Join(r.bin, "hl-controller"), filepath.Join(starter, "hl-controller")),
	)
	if err != nil {
		t.Fatal(err)
	}

	l := &releasedLab{lab: emptyLab(t), release: r, starter: starter}
	// Health is compared, so a busy machine must not make a Node NotReady.
	l.mustSay(runFrom(t, starter, "hl-lab", "up", "--dir", l.dir, "--detach", "--hosts", "2", "--learner-tick", "200ms", "--node-grace", "40s"), 0, "ready")
	if !r.has(sinceAllowsSnippets) {
		allowSnippets(t, l.dir)
	}
	l.net = l.readConfig().Net
	return l
}

// allowSnippets prepares the hosts for a release that cannot enable snippets.
func allowSnippets(t *testing.T, dir string) {
	t.Helper()
	links, _ := filepath.Glob(filepath.Join(dir, "hosts", "*", "root", "etc", "pve", "storage.cfg"))
	for _, link := range links {
		file, _ := filepath.EvalSymlinks(link)
		text, err := os.ReadFile(file)
		if err == nil && !strings.Contains(string(text), "snippets") {
			text = []byte(strings.Replace(string(text), ",import", ",import,snippets", 1))
			err = errors.Join(os.WriteFile(file+".new", text, 0o640), os.Rename(file+".new", file))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// releasedHlctl runs the release's hlctl.
func (l *releasedLab) releasedHlctl(args ...string) result {
	l.t.Helper()
	return runFrom(l.t, l.release.bin, "hlctl", append([]string{"--config", l.config}, args...)...)
}

// restartOld restarts an agent or a controller with the program of the release.
func (l *releasedLab) restartOld(role, name string) {
	l.t.Helper()
	l.fault(role+"-kill", name)
	l.mustSay(runFrom(l.t, l.starter, "hl-lab", "fault", "--dir", l.dir, role+"-start", name), 0)
}
