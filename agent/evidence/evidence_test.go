package evidence

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/sshexec"
	"github.com/homeiac/homelab/internal/text/redact"
	"github.com/homeiac/homelab/test/expect"
)

func TestHugeOutputLeavesItsMaskedEnd(t *testing.T) {
	var stderr sshexec.Output
	megabyte := bytes.Repeat([]byte("some progress..\n"), 1<<16)
	for range 100 {
		_, _ = stderr.Write(megabyte)
	}
	fmt.Fprint(&stderr, "using hunter22\nlevel=fatal msg=full\na\nb\nc\n")

	collector := &Collector{Host: host.New(t.TempDir())}
	handler := collector.Wrap(func(context.Context, *agentv1.RunRequest, step.Emit) (*agentv1.StepResult, error) {
		return nil, guest.Result{Exit: 1, Stderr: stderr.Bytes()}.Check("reset")
	})

	var text string
	_, err := handler(t.Context(), &agentv1.RunRequest{CollectsEvidence: true, Token: []byte("K10ab::server:hunter22")}, func(e *homelabv1.Event) { text = e.GetEvidence()[0].GetText() })
	expect.Equal(t, "error", fmt.Sprint(err), "reset: exit 1: level=fatal msg=full")
	expect.Equal(t, "the evidence is small", len(text) <= redact.MaxLogBytes, true)
	expect.Contains(t, text, "using ***")
}

func TestConsoleKeepsItsEndAndIsFreed(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket must be short
	var c consoles
	c.record(t.Context(), 200, "serial")

	l, err := net.Listen("unix", "serial")
	expect.NoError(t, "Listen", err)
	defer l.Close()
	conn, err := l.Accept()
	expect.NoError(t, "Accept", err)
	defer conn.Close()

	fmt.Fprint(conn, strings.Repeat("booting\n", 20_000), "Kernel panic")
	expect.NoError(t, "CloseWrite", conn.(*net.UnixConn).CloseWrite())
	<-c.byVMID[200].done

	text := c.stop(200)
	expect.Equal(t, "size", len(text), redact.MaxLogBytes)
	expect.Contains(t, text, "Kernel panic")
	_, err = io.ReadAll(conn)
	expect.NoError(t, "the wait for the client to leave", err)
}
