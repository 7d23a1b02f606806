package archive

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

var (
	serverDisk = noise(1, chunkSize+5000)
	testServer = Server{Repository: "root@pam@[::1]:store", Snapshot: "vm/201/T", Namespace: "a,b", Fingerprint: "aa:bb"}
)

// TestMain lets the test binary stand in for qemu-nbd, and for an agent that is killed.
func TestMain(m *testing.M) {
	switch filepath.Base(os.Args[0]) {
	case "qemu-nbd":
		fmt.Fprintln(os.Stderr, serveNBD())
		os.Exit(1)
	case "agent":
		a, _ := (&Store{Root: os.Args[1]}).Open(context.Background(), serverLocation("stalls"), Options{Verify: true, Progress: func(int64, int64) { fmt.Println() }})
		_, err := a.OpenDisk(context.Background(), "scsi0")
		panic(err)
	}
	os.Exit(m.Run())
}

// serveNBD serves serverDisk. The password selects what happens at the second chunk. The result is the last message.
func serveNBD() string {
	const options = "driver=pbs,repository=root@pam@[::1]:store,snapshot=vm/201/T,archive=drive-scsi0.img.fidx,namespace=a,,b"
	socket := os.Args[3]
	if strings.Contains(os.Args[5], "drive-scsi9") {
		return "PBS open_image failed: open file failed - No such file or directory (os error 2)"
	}
	if strings.Join(os.Args[1:], " ") != "--read-only --socket "+socket+" --image-opts "+options || os.Getenv("PBS_FINGERPRINT") != "aa:bb" {
		return "unexpected arguments"
	}
	fault := os.Getenv("PBS_PASSWORD")
	if fault == "wrong" {
		return "PBS connect failed: permission check failed"
	}

	_ = os.WriteFile(os.Args[0]+".pid", fmt.Append(nil, os.Getpid()), 0o600)
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return err.Error()
	}
	conn, _ := listener.Accept()
	be := binary.BigEndian
	_, _ = io.WriteString(conn, "NBDMAGICIHAVEOPT\x00\x03")
	request := make([]byte, 28)
	if _, _ = io.ReadFull(conn, request[:20]); string(request[:20]) != "\x00\x00\x00\x01IHAVEOPT\x00\x00\x00\x01\x00\x00\x00\x00" {
		return "unexpected option"
	}
	_, _ = conn.Write(append(be.AppendUint64(nil, uint64(len(serverDisk))), make([]byte, 126)...))

	for {
		if _, err := io.ReadFull(conn, request); err != nil || string(request[:8]) != "\x25\x60\x95\x13\x00\x00\x00\x00" {
			return "unexpected request"
		}
		offset := be.Uint64(request[16:])
		reply := append([]byte("\x67\x44\x66\x98\x00\x00\x00\x00"), request[8:16]...)
		reply = append(reply, serverDisk[offset:][:be.Uint32(request[24:])]...)

		switch {
		case offset == 0 || fault == "":
		case fault == "stalls":
			continue
		case fault == "dies":
			_, _ = conn.Write(reply[:100])
			return ""
		case fault == "confuses requests":
			reply[15]++
		default:
			fmt.Fprintln(os.Stderr, "error during PBS read:", fault)
			reply[7] = byte(syscall.EIO)
		}
		_, _ = conn.Write(reply)
	}
}

func serverLocation(password string) Location {
	server := testServer
	server.Password = password
	return Location{Volid: "pbs:backup/vm/201/T", VMID: 201, Server: &server}
}

func newServerSite(t *testing.T) *site {
	t.Parallel()
	s := newSite(t)
	s.Root = t.TempDir()
	self, err := os.Executable()
	expect.NoError(t, "find the test binary", err)
	expect.NoError(t, "mkdir", os.MkdirAll(s.Root+"/usr/bin", 0o700))
	expect.NoError(t, "link", os.Symlink(self, s.Root+"/usr/bin/qemu-nbd"))
	return s
}

func (s *site) serverPID() (pid int) {
	text, _ := os.ReadFile(s.Root + "/usr/bin/qemu-nbd.pid")
	_, err := fmt.Sscan(string(text), &pid)
	expect.NoError(s.t, "read the process ID", err)
	return pid
}

func TestBackupServerServesItsDiskUntilClose(t *testing.T) {
	s := newServerSite(t)
	var done int64
	a := s.open(serverLocation(""), Options{Verify: true, Progress: func(n, _ int64) { done = n }})
	wantDisk(t, a, "scsi0", serverDisk)
	expect.Equal(t, "verified bytes", done, int64(len(serverDisk)))

	_, err := a.OpenDisk(t.Context(), "scsi9")
	expect.Error(t, err, errdefs.ErrNotFound)
	a.Close()
	expect.Error(t, unix.Kill(s.serverPID(), 0), unix.ESRCH)
}

func TestOnlyAWrongOrMissingChunkOnABackupServerIsDamage(t *testing.T) {
	s := newServerSite(t)
	for _, c := range []struct {
		fault, text string
		kind        error
	}{
		{"Data blob has wrong CRC checksum.", "wrong CRC", ErrDamaged},
		{"detected chunk with wrong digest.", "wrong digest", ErrDamaged},
		{`reading file "/store/.chunks/4f2a/4f2a9c" failed: No such file or directory (os error 2)`, ".chunks", ErrDamaged},
		{"connection reset", "connection reset", errdefs.ErrUnavailable},
		{"wrong", "permission check failed", errdefs.ErrUnavailable},
		{"dies", "unexpected EOF", errdefs.ErrUnavailable},
		{"confuses requests", "does not match", errdefs.ErrUnavailable},
	} {
		_, err := s.open(serverLocation(c.fault), Options{Verify: true}).OpenDisk(t.Context(), "scsi0")
		expect.ErrorOf(t, c.fault, err, c.kind, c.text)
	}

	s.Root = t.TempDir()
	_, err := s.open(serverLocation(""), Options{}).OpenDisk(t.Context(), "scsi0")
	wantOtherError(t, err, "qemu-nbd", "no such file")
}

func TestReadFromABackupServerEndsWithItsContext(t *testing.T) {
	s := newServerSite(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	a := s.open(serverLocation("stalls"), Options{Verify: true, Progress: func(int64, int64) { go cancel() }})
	_, err := a.OpenDisk(ctx, "scsi0")
	expect.Error(t, err, context.Canceled)
}

func TestQemuNBDEndsWithAKilledAgent(t *testing.T) {
	s := newServerSite(t)
	agent := &exec.Cmd{Path: s.Root + "/usr/bin/qemu-nbd", Args: []string{"agent", s.Root}}
	out, err := agent.StdoutPipe()
	expect.NoError(t, "pipe", err)
	expect.NoError(t, "start the agent", agent.Start())
	_, err = bufio.NewReader(out).ReadString('\n')
	expect.NoError(t, "wait for the first chunk", err)

	server, err := unix.PidfdOpen(s.serverPID(), 0)
	expect.NoError(t, "find qemu-nbd", err)
	defer unix.Close(server)
	expect.NoError(t, "stop qemu-nbd, so that it cannot notice the lost connection", unix.PidfdSendSignal(server, unix.SIGSTOP, nil, 0))
	expect.NoError(t, "kill the agent", agent.Process.Kill())
	_ = agent.Wait()

	ended, err := 0, error(unix.EINTR)
	for errors.Is(err, unix.EINTR) {
		ended, err = unix.Poll([]unix.PollFd{{Fd: int32(server), Events: unix.POLLIN}}, 10_000)
	}
	_ = unix.PidfdSendSignal(server, unix.SIGKILL, nil, 0)
	expect.Equal(t, "qemu-nbd has ended", ended, 1)
}
