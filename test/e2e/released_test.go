//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// released is the oldest commit that counts as released.
const released = "185ad63"

// programs is a folder with the programs, and a lab that runs from there.
type programs struct {
	t   *testing.T
	bin string
	dir string // the lab's
}

// releasedPrograms builds the released programs in a folder of their own.
func releasedPrograms(t *testing.T) *programs {
	t.Helper()
	if out, err := exec.Command("git", "cat-file", "-e", released+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("this clone lacks the released commit %s: %s", released, out)
	}
	source, lab := t.TempDir(), shortDir(t)
	p := &programs{t: t, bin: filepath.Join(source, "bin"), dir: lab}
	archive := filepath.Join(source, "source.tar")
	for _, args := range [][]string{
		{"git", "-C", "../..", "archive", "--output", archive, released},
		{"tar", "-x", "-f", archive, "-C", source},
		{"go", "-C", source, "build", "-trimpath", "-o", p.bin + "/", "./cli/hlctl", "./agent/hl-agent", "./controller/hl-controller"},
		// The released lab does not know all that the current agents ask k3s.
		{"cp", filepath.Join(bin, "hl-lab"), p.bin},
	} {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	t.Cleanup(func() { p.run(0, filepath.Join(p.bin, "hl-lab"), "down", "--dir", p.dir) })
	p.run(0, filepath.Join(p.bin, "hl-lab"), "up", "--dir", p.dir, "--detach", "--learner-tick", "500ms")
	allowSnippets(t, p.dir) // the release cannot
	return p
}

// shortDir is a folder whose path leaves room for the names of sockets.
func shortDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "hl") //nolint:usetesting // a short path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// run runs a program, which must end with exit, and gives what it printed.
func (p *programs) run(exit int, program string, args ...string) string {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(p.t.Context()), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	_ = cmd.Run() // its exit code is looked at
	if cmd.ProcessState.ExitCode() != exit {
		p.t.Fatalf("%s %s: exit %d, %d was expected\n%s", filepath.Base(program), strings.Join(args, " "), cmd.ProcessState.ExitCode(), exit, &out)
	}
	return out.String()
}

// hlctl is one command of the released hlctl, or of the current one.
func (p *programs) hlctl(from string, args ...string) string {
	p.t.Helper()
	return p.run(0, filepath.Join(from, "hlctl"), append([]string{"--config", filepath.Join(p.dir, "hlctl.yaml")}, args...)...)
}

// upgrade puts a current program in the place of the released one and starts it again.
func (p *programs) upgrade(program, kind string, names ...string) {
	p.t.Helper()
	for _, name := range names {
		p.run(0, filepath.Join(p.bin, "hl-lab"), "fault", "--dir", p.dir, kind+"-kill", name)
	}
	data, err := os.ReadFile(filepath.Join(bin, program))
	if err == nil {
		err = os.Remove(filepath.Join(p.bin, program)) // some may still run
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(p.bin, program), data, 0o755)
	}
	if err != nil {
		p.t.Fatal(err)
	}
	for _, name := range names {
		p.run(0, filepath.Join(p.bin, "hl-lab"), "fault", "--dir", p.dir, kind+"-start", name)
	}
}

// nothingToDo waits until a command finds nothing to do: a program that was just started
// has not heard of all others yet.
func (p *programs) nothingToDo(from string) {
	p.t.Helper()
	var out string
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
		cmd := exec.Command(filepath.Join(from, "hlctl"), "--config", filepath.Join(p.dir, "hlctl.yaml"), "plan", "-f", filepath.Join(p.dir, "homelab.yaml"))
		text, err := cmd.CombinedOutput()
		if out = string(text); err == nil && strings.Contains(out, "nothing to do") {
			return
		}
	}
	p.t.Fatalf("there is something to do:\n%s", out)
}

// What a release made is taken over as it is, while old and new programs work together:
// the controller is upgraded first, then the agents.
func TestTheReleasedProgramsAndTheCurrentOnesWorkTogether(t *testing.T) {
	begin(t)
	p := releasedPrograms(t)
	old := filepath.Join(p.bin, "old")
	if err := os.Mkdir(old, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Link(filepath.Join(p.bin, "hlctl"), filepath.Join(old, "hlctl")); err != nil {
		t.Fatal(err)
	}
	spec := filepath.Join(p.dir, "homelab.yaml")
	p.hlctl(old, "apply", "-f", spec, "--yes")
	members := p.hlctl(old, "k3s", "members")

	p.upgrade("hl-controller", "controller", "controller-1")
	p.nothingToDo(bin)
	p.nothingToDo(old)
	if now := p.hlctl(old, "k3s", "members"); now != members {
		t.Errorf("members\n%s\nwere\n%s", now, members)
	}
	// A whole recreation through agents of the release.
	if out := p.hlctl(old, "guests", "recreate", "k3s-2", "--destroy", "k3s-2", "--yes"); !strings.Contains(out, "destroyed") || !strings.Contains(out, "created") {
		t.Errorf("k3s-2 was not recreated:\n%s", out)
	}
	p.nothingToDo(bin)

	p.upgrade("hl-agent", "agent", "pve1", "pve2", "pve3")
	p.nothingToDo(bin)
	p.nothingToDo(old)
	for _, args := range [][]string{{"status"}, {"hosts"}, {"guests", "-o", "json"}, {"k3s", "status"}, {"runs"}, {"images"}, {"trust"}, {"why", "k3s-2"}} {
		p.hlctl(old, args...)
	}
}
