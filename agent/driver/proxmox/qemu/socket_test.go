package qemu

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"path/filepath"
	"testing"
)

func TestEndlessGuestAgentOutputDoesNotExhaustMemory(t *testing.T) {
	t.Chdir(t.TempDir()) // socket paths are short
	l, err := net.Listen("unix", "201.qga")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	sent := make(chan int, 1)
	go func() {
		n := 0
		defer func() { sent <- n }()
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		for junk := bytes.Repeat([]byte("x"), 64<<10); ; {
			m, err := conn.Write(junk)
			n += m
			if err != nil {
				return
			}
		}
	}()

	if _, err := queryAgent(t.Context(), filepath.Join(".", "201.qga"), socketTimeout); err == nil {
		t.Error("an agent that never finishes a line is said to answer")
	}
	if n := <-sent; n > maxConversationBytes+(4<<20) { // allows for the socket buffers
		t.Errorf("%d bytes were read", n)
	}
}

// serveQMP serves one client: it greets, and calls answer for each command.
func serveQMP(t *testing.T, answer func(c net.Conn)) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "qmp")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		fmt.Fprintln(c, `{"QMP": {}}`)
		for commands := bufio.NewScanner(c); commands.Scan(); {
			answer(c)
		}
	}()
	return path
}

// Seen with ten real VMs that started at once: qm start got our answer, and failed.
func TestLateAnswerToOurQueryIsDrained(t *testing.T) {
	timedOut := make(chan struct{})
	written := make(chan error)
	path := serveQMP(t, func(c net.Conn) {
		<-timedOut
		_, err := fmt.Fprintln(c, `{"return": {}}`)
		written <- err
	})
	if status, err := queryStatus(t.Context(), path); err == nil {
		t.Fatalf("status %q without an answer", status)
	}
	close(timedOut)
	if err := <-written; err != nil {
		t.Errorf("the answer goes to the next client: %v", err)
	}
}

func TestLateAnswerToProxmoxIsSkipped(t *testing.T) {
	path := serveQMP(t, func(c net.Conn) {
		fmt.Fprintln(c, `{"return": {"status": "running"}}`+"\n"+`{"return": {"status": "prelaunch"}, "id": "4711:1"}`)
	})
	if status, err := queryStatus(t.Context(), path); status != "running" {
		t.Errorf("queryStatus = %q, %v, want running", status, err)
	}
}
