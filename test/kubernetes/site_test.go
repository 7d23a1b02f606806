//go:build kubernetes

package kubernetes

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// site holds the lab, its guests and the client, in namespaces for processes, mounts and the network. All of that ends
// with the site's first process. Inside, its folder is /run/site.
type site struct {
	bin string // the checkout's bin
	pid int    // the first process; 0 if the site does not run
}

// path returns a file of the site, as seen from outside.
func (s *site) path(elem ...string) string {
	return filepath.Join(s.bin, ".kubernetes", filepath.Join(elem...))
}

// cgroup returns the name of the control group that the guests are in.
func (s *site) cgroup() string { return fmt.Sprintf("hl%.4x", sha256.Sum256([]byte(s.bin))) }

// attach finds the site that an earlier run has kept, and reports whether it still runs.
func (s *site) attach() bool {
	pid, _ := os.ReadFile(s.path("pid"))
	arguments, _ := os.ReadFile("/proc/" + string(pid) + "/cmdline")
	if strings.HasSuffix(string(arguments), "\x00"+s.path()+"\x00") {
		s.pid, _ = strconv.Atoi(string(pid))
	}
	return s.pid != 0
}

// open makes an empty site. Unless it is to be kept, it dies with the tests, however they end.
func (s *site) open(keep bool) error {
	if err := s.remove(); err != nil {
		return err
	}
	cmd := exec.Command("sh", "-eu", "testdata/site.sh", s.path(), filepath.Join(s.bin, "deps"), "testdata")
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWPID, Setsid: true}
	if !keep {
		cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("make namespaces, which needs root: %w", err)
	}
	s.pid = cmd.Process.Pid
	if said, _ := io.ReadAll(out); string(said) != "ready\n" {
		return errors.New("site.sh has failed")
	}
	return errors.Join(os.WriteFile(s.path("pid"), []byte(strconv.Itoa(s.pid)), 0o644), os.WriteFile(s.path("cgroup"), []byte(s.cgroup()), 0o644))
}

// install copies the programs into the site. HOMELAB_BIN names another folder for the product's, such as a release.
func (s *site) install() error {
	product := cmp.Or(os.Getenv("HOMELAB_BIN"), s.bin)
	out, err := exec.Command("install", "-D", "-t", s.path("shared", "bin"),
		product+"/hlctl", product+"/hl-agent", product+"/hl-controller",
		s.bin+"/kubernetes/hl-lab", s.bin+"/kubernetes/k3s-stand-in", s.bin+"/kubernetes/app",
		s.bin+"/crictl", s.bin+"/local-path-provisioner").CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %smake e2e-kubernetes builds the programs", err, out)
	}
	return nil
}

// remove ends the site, and deletes its control groups and its folder.
func (s *site) remove() error {
	if s.pid != 0 {
		if err := syscall.Kill(s.pid, syscall.SIGKILL); err != nil {
			return err
		}
	}
	return poll(30*time.Second, func() error {
		for _, tree := range []string{"", "systemd", "unified"} {
			group := filepath.Join("/sys/fs/cgroup", tree, s.cgroup())
			out, _ := exec.Command("find", group, "-depth", "-type", "d", "-delete").CombinedOutput()
			if _, err := os.Stat(group); err == nil {
				return fmt.Errorf("%s is left: %s", group, out)
			}
		}
		return os.RemoveAll(s.path())
	})
}

// inSite returns a command that runs inside the site.
func inSite(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "./enter.sh", args...)
	cmd.WaitDelay = time.Second
	return cmd
}

// poll repeats check until it succeeds. At the limit, it returns the last error.
func poll(limit time.Duration, check func() error) error {
	deadline := time.Now().Add(limit)
	for {
		err := check()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(time.Second)
	}
}
