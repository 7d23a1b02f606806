//go:build e2e

package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// needsProgram returns the path of a program, or skips the test.
func needsProgram(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		skipForMissing(t, name)
	}
	return path
}

// tiedSession is like inOwnSession. Linux also kills the program when the thread that started it ends.
func tiedSession(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
}

// startTied starts a program that does not outlive the test binary. The caller must end it and wait for it.
func startTied(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	tiedSession(cmd)
	started := make(chan error)
	ended := make(chan struct{})
	t.Cleanup(func() { close(ended) })

	go func() {
		runtime.LockOSThread() // otherwise another test could take this thread and end it
		defer runtime.UnlockOSThread()
		started <- cmd.Start()
		<-ended
	}()
	expect.NoError(t, "start "+cmd.Path, <-started)
}

// startProgram runs a program in a folder until the test ends.
func startProgram(t *testing.T, dir, program string, args ...string) *os.Process {
	t.Helper()
	var log bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	cmd.Stdout, cmd.Stderr = &log, &log
	startTied(t, cmd)

	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("the end of the log of %s:\n%s", program, log.Bytes()[max(0, log.Len()-1000):])
		}
	})
	return cmd.Process
}

// realNodeGrace are flags for a lab in which no test waits for a Node to become NotReady. A busy machine then causes none.
var realNodeGrace = []string{"--node-grace", "40s"}
