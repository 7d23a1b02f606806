package test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homeiac/homelab/agent"
	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox"
	"github.com/homeiac/homelab/cli"
	"github.com/homeiac/homelab/controller"
	"github.com/homeiac/homelab/internal/sys/version"
	"github.com/homeiac/homelab/lab"
	"github.com/homeiac/homelab/lab/labtest"
)

// TestMain makes this test binary each of the four programs too, by the name
// that it is called with: the main job runs in real processes, under the race
// detector, without building anything.
func TestMain(m *testing.M) {
	if code, ok := lab.Simulate(os.Args); ok {
		labtest.Exit(code)
	}
	if program, ok := programs[filepath.Base(os.Args[0])]; ok {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		code := program(ctx, os.Args[1:])
		stop()
		labtest.Exit(code)
	}
	labtest.Run(m)
}

// programs do what the mains do; nothing may import those. Only the command
// lines that a lab uses are understood.
var programs = map[string]func(ctx context.Context, args []string) int{
	"hl-agent": func(ctx context.Context, args []string) int {
		if len(args) > 0 && args[0] == "driver" {
			signal.Ignore(os.Interrupt)
			cfg := proxmox.Config{Root: flagValue(args, "--root"), Proc: flagValue(args, "--proc"), State: flagValue(args, "--state"), Log: driver.PluginLog()}
			d := proxmox.New(cfg)
			context.AfterFunc(ctx, d.BeginShutdown)
			driver.Serve(d)
			return 0
		}
		cfg, err := agent.LoadConfig(flagValue(args, "--config"))
		if err != nil {
			return exitCode(err)
		}
		return exitCode(agent.New(cfg, slog.New(slog.NewTextHandler(os.Stderr, nil))).Run(ctx))
	},
	"hl-controller": func(ctx context.Context, args []string) int {
		cfg, err := controller.LoadConfig(flagValue(args, "--config"))
		if err != nil {
			return exitCode(err)
		}
		c, err := controller.New(cfg, version.String(), slog.New(slog.NewTextHandler(os.Stderr, nil)))
		if err != nil {
			return exitCode(err)
		}
		return exitCode(c.Run(ctx))
	},
	"hl-lab": func(ctx context.Context, args []string) int {
		cmd := lab.Command()
		cmd.SetArgs(args)
		return exitCode(cmd.ExecuteContext(ctx))
	},
	"hlctl": func(ctx context.Context, args []string) int {
		return cli.Main(ctx, args, os.Stdin, os.Stdout, os.Stderr)
	},
	// hl-undertaker stops a lab after the test process has exited, because a timeout and Ctrl-C run no cleanup.
	"hl-undertaker": func(_ context.Context, args []string) int {
		_, _ = io.Copy(io.Discard, os.Stdin)
		dir := flagValue(args, "--dir")
		var down error
		if l, err := lab.Open(dir); err == nil {
			down = l.Down()
		}
		makeWritable(dir)
		return exitCode(errors.Join(down, os.RemoveAll(dir)))
	},
}

func exitCode(err error) int {
	if err == nil {
		return 0
	}
	fmt.Fprintln(os.Stderr, err)
	return 1
}

// flagValue returns the value of a flag.
func flagValue(args []string, flag string) string {
	for i, a := range args {
		if v, ok := strings.CutPrefix(a, flag+"="); ok {
			return v
		}
		if a == flag && i+1 < len(args) {
			return args[i+1]
		}
	}
	return ""
}

// linkPrograms puts this test binary into a folder under the programs' names.
// Hard links, so that a process is known by its executable's name as well.
func linkPrograms(t *testing.T, dir string) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for name := range programs {
		if err := os.Link(self, filepath.Join(dir, name)); err == nil {
			continue
		}
		data, err := os.ReadFile(self) // on another file system
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), data, 0o755)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// stopLabAfterTest stops and removes the lab in dir when the test finishes or is killed.
// Cleanups that are registered later still see the lab's files.
func stopLabAfterTest(t *testing.T, bin, dir string) {
	t.Helper()
	undertaker := exec.Command(filepath.Join(bin, "hl-undertaker"), "--dir", dir)
	undertaker.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	lifeline, err := undertaker.StdinPipe()
	if err == nil {
		err = undertaker.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = lifeline.Close()
		if err := undertaker.Wait(); err != nil {
			t.Errorf("the lab in %s was not ended: %v", dir, err)
		}
	})
}

// hangTimeout stops a command that hangs, so that its output is shown. It is not a speed requirement.
const hangTimeout = 5 * time.Minute

// The main job once, in real processes: three hosts, one file in, a cluster
// out, and the second run does nothing.
func TestMainJob(t *testing.T) {
	dir, err := os.MkdirTemp("", "hl") //nolint:usetesting // the sockets in it need a short path
	if err != nil {
		t.Fatal(err)
	}
	bin := t.TempDir()
	linkPrograms(t, bin)
	stopLabAfterTest(t, bin, dir)

	o := lab.Options{
		Dir: dir, Hosts: 3, Bin: bin, LearnerTick: 500 * time.Millisecond, Boot: 100 * time.Millisecond, CloudInit: 100 * time.Millisecond,
		ReadyTimeout: hangTimeout, ImageBytes: 1 << 20,
	}
	t.Cleanup(func() {
		if l, err := lab.Open(dir); err == nil {
			if err := l.Down(); err != nil {
				t.Error(err)
			}
		}
		reportRaces(t, dir)
	})
	if _, err := lab.Up(t.Context(), o); err != nil {
		t.Fatal(err)
	}

	spec := filepath.Join(dir, "homelab.yaml")
	hlctl := func(exit int, args ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
		defer cancel()
		cmd := exec.CommandContext(ctx, filepath.Join(bin, "hlctl"), append([]string{"--config", filepath.Join(dir, "hlctl.yaml")}, args...)...)
		var out, errw bytes.Buffer
		cmd.Stdout, cmd.Stderr = &out, &errw
		err := cmd.Run()

		var ended *exec.ExitError
		if err != nil && !errors.As(err, &ended) {
			t.Fatal(err)
		}
		if cmd.ProcessState.ExitCode() != exit {
			t.Fatalf("hlctl %s: exit %d, want %d\n%s%s", strings.Join(args, " "), cmd.ProcessState.ExitCode(), exit, out.String(), errw.String())
		}
		return out.String()
	}

	mustBeInEverydayWords(t, hlctl(0, "status"))
	mustBeInEverydayWords(t, hlctl(2, "plan", "-f", spec))
	hlctl(0, "apply", "-f", spec, "--yes", "-o", "json")
	mustBeInEverydayWords(t, hlctl(0, "status"))

	var guests []struct{ Name, Health string }
	if err := json.Unmarshal([]byte(hlctl(0, "guests", "-o", "json")), &guests); err != nil {
		t.Fatal(err)
	}
	for _, g := range guests {
		if g.Health != "healthy" {
			t.Errorf("%s is %s", g.Name, g.Health)
		}
	}
	if len(guests) != 3 {
		t.Errorf("guests = %+v, want 3", guests)
	}

	calls := readFile(t, filepath.Join(dir, "calls.jsonl"))
	if again := hlctl(0, "apply", "-f", spec, "--yes", "-o", "json"); !strings.Contains(again, `"mutatingCalls":0,`) {
		t.Errorf("the second apply changed something:\n%s", again)
	}
	if readFile(t, filepath.Join(dir, "calls.jsonl")) != calls {
		t.Error("the second apply called programs")
	}
	hlctl(0, "plan", "-f", spec)
}

// advancedTerms are the terms that the everyday screens do without. Those need only Spec, host, guest, cluster, plan, snapshot
// and backup, k3s's server and agent, and Proxmox's snippets.
var advancedTerms = regexp.MustCompile(`(?i)\b(fleet|voter|learner|quorum|etcd|member|run|goal|template|clone|generation|holder|policy|soak|standby)s?\b`)

func mustBeInEverydayWords(t *testing.T, screen string) {
	t.Helper()
	if terms := advancedTerms.FindAllString(screen, -1); len(terms) > 0 {
		t.Errorf("an everyday screen says %q:\n%s", terms, screen)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// reportRaces looks for what the race detector found in the lab's processes, and
// after a failure shows the end of each log.
func reportRaces(t *testing.T, dir string) {
	t.Helper()
	logs, _ := filepath.Glob(filepath.Join(dir, "log/*.log"))
	guests, _ := filepath.Glob(filepath.Join(dir, "hosts/*/root/var/log/kvm/*.log"))
	for _, file := range append(logs, guests...) {
		text := readFile(t, file)
		if i := strings.Index(text, "DATA RACE"); i >= 0 {
			t.Errorf("%s reports a data race: %.4000s", file, text[i:])
		}
		if t.Failed() && text != "" {
			t.Logf("%s: ... %s", filepath.Base(file), text[max(0, len(text)-1500):])
		}
	}
}

// makeWritable makes the folders of guests writable, which they are not always.
func makeWritable(dir string) {
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, _ error) error {
		if d != nil && d.IsDir() {
			return os.Chmod(path, 0o700)
		}
		return nil
	})
}
