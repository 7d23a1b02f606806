//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// release is a commit of test/releases.txt, with its programs and its package for hosts.
type release struct {
	commit string
	bin    string
	pack   builtPackage
	// isLast is false for the oldest release, which lacks backups, metrics and some commands.
	isLast bool
}

// forEachRelease runs a subtest for the last release, and in the release check also for the oldest.
func forEachRelease(t *testing.T, test func(*testing.T, release)) {
	t.Helper()
	list, err := os.ReadFile("../releases.txt")
	expect.NoError(t, "ReadFile", err)
	all := strings.Fields(regexp.MustCompile(`#.*`).ReplaceAllString(string(list), ""))

	commits := []string{all[len(all)-1]}
	if sweepsAll() {
		commits = append(commits, all[0])
	}
	for i, commit := range commits {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			r := buildRelease(t, commit)
			r.isLast = i == 0
			test(t, r)
		})
	}
}

// buildRelease builds the programs of a release unless they are there, and packs them with its units and scripts.
func buildRelease(t *testing.T, commit string) release {
	t.Helper()
	needsDebian(t)
	if out, err := inOwnSession(exec.CommandContext(t.Context(), "../build-release.sh", commit)).CombinedOutput(); err != nil {
		t.Fatalf("test/build-release.sh %s: %v\n%s", commit, err, out)
	}

	dir, err := filepath.Abs(filepath.Join("../../bin/releases", commit))
	expect.NoError(t, "Abs", err)
	if _, err := os.Stat(filepath.Join(dir, "deploy")); err != nil {
		t.Fatalf("%v. Delete %s, and it is built again", err, dir)
	}
	return release{commit: commit, bin: dir, pack: buildPackage(t, "0.0~"+commit, dir, dir)}
}

// releasedSite is a site that was installed with a release. The methods of site use the current hlctl.
type releasedSite struct {
	*site
	release release
}

func (s releasedSite) stage(name string, test func(releasedSite)) {
	s.t.Helper()
	s.site.stage(name, func(in *site) { test(releasedSite{in, s.release}) })
}

// releasedHlctl runs the release's hlctl.
func (s releasedSite) releasedHlctl(args ...string) result {
	s.t.Helper()
	program, err := filepath.Rel(bin, filepath.Join(s.release.bin, "hlctl"))
	expect.NoError(s.t, "Rel", err)
	return runIn(s.t, s.networkPrefix(), program, append([]string{"--config", s.config}, args...)...)
}
