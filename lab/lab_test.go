package lab

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homeiac/homelab/lab/labtest"
	"github.com/homeiac/homelab/test/expect"
)

// TestMain lets the test binary be the process that a test stops, and the programs
// of a lab's hosts.
func TestMain(m *testing.M) {
	programs = append(programs, "lab.test")
	if code, ok := Simulate(os.Args); ok {
		labtest.Exit(code)
	}

	if filepath.Base(os.Args[0]) == "hl-lab" {
		if Command().Execute() != nil {
			labtest.Exit(1)
		}
		labtest.Exit(0)
	}

	if address := os.Getenv("HL_TEST_LISTEN"); address != "" {
		ln, err := net.Listen("tcp", address)
		if err != nil {
			os.Exit(1)
		}
		os.Stdout.WriteString(ln.Addr().String() + "\n")
		for {
			conn, err := ln.Accept()
			if err != nil {
				os.Exit(1)
			}
			_ = conn.Close()
		}
	}

	labtest.Run(m)
}

func TestStoppedProcessLooksSwitchedOff(t *testing.T) {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "HL_TEST_LISTEN=127.0.0.1:0")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()

	line := make([]byte, 64)
	n, err := out.Read(line)
	if err != nil {
		t.Fatal(err)
	}
	address := netip.MustParseAddrPort(strings.TrimSpace(string(line[:n])))

	if err := cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	found, err := listenAddresses([]int{cmd.Process.Pid})
	if err != nil {
		t.Fatalf("listeners: %v", err)
	}
	if len(found) != 1 || found[0] != address {
		t.Fatalf("listeners = %v, want only %v", found, address)
	}

	if err := fillQueue(address); err != nil {
		t.Fatal(err)
	}
	conn, err := net.DialTimeout("tcp", address.String(), 300*time.Millisecond)
	if err == nil {
		_ = conn.Close()
		t.Fatal("a connection to a host without power was accepted")
	}
	var timeout net.Error
	if !errors.As(err, &timeout) || !timeout.Timeout() {
		t.Errorf("it must time out, not be refused: %v", err)
	}
}

func TestProcAddressesAreInHostOrder(t *testing.T) {
	got, err := parseProcAddress("0100007F:1F90")
	if err != nil || got != netip.MustParseAddrPort("127.0.0.1:8080") {
		t.Errorf("parseProcAddress = %v, %v, want 127.0.0.1:8080", got, err)
	}
	for _, bad := range []string{"", "0100007F", "xyz:1F90", "0100007F:10000"} {
		if _, err := parseProcAddress(bad); err == nil {
			t.Errorf("%q was taken for an address", bad)
		}
	}
}

func TestUpRefusesInvalidOptions(t *testing.T) {
	used := t.TempDir()
	if err := os.WriteFile(filepath.Join(used, "photos.tar"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		o    Options
		want string
	}{
		"a folder with other things in it": {Options{Dir: used}, "not empty and no lab"},
		"a path too long for sockets":      {Options{Dir: "/tmp/" + strings.Repeat("x", 80)}, "too long"},
		"a path with blanks":               {Options{Dir: "/tmp/a b"}, "characters"},
		"too many hosts":                   {Options{Dir: "/tmp/hl-never", Hosts: 100}, "1 to 99"},
		"an unknown cost":                  {Options{Dir: "/tmp/hl-never", QMCost: "some"}, "real or none"},
		"an unknown kind of cluster":       {Options{Dir: "/tmp/hl-never", PVE: "both"}, "cluster or standalone"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Up(context.Background(), c.o)
			expect.ErrorText(t, "the call", err, c.want)
			if _, err := os.Stat("/tmp/hl-never"); err == nil {
				t.Error("something was made all the same")
			}
		})
	}
}

func TestOpenSaysHowToStartALab(t *testing.T) {
	_, err := Open(t.TempDir())
	if !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Open = %v, want %v", err, os.ErrNotExist)
	}
	expect.ErrorText(t, "the call", err, "hl-lab up --dir")
}

func TestFaultRefusesInvalidArguments(t *testing.T) {
	l := &Lab{Dir: t.TempDir(), Hosts: 2, Controllers: 1}
	for _, c := range []struct {
		kind, target string
		values       []string
		want         string
	}{
		{kind: "host-of", target: "pve1", values: nil, want: "there are:"},
		{kind: "host-off", target: "pve3", values: nil, want: "no host"},
		{kind: "host-off", target: "pve1", values: []string{"now"}, want: "takes no value"},
		{kind: "host-on", target: "pve1", values: []string{"soon"}, want: "no time"},
		{kind: "controller-kill", target: "controller-2", values: nil, want: "there are controller-1"},
		{kind: "bridge-down", target: "pve1", values: nil, want: "HOST/NAME"},
		{kind: "storage-full", target: "pve1/local", values: []string{"on"}, want: "no value but off"},
		{kind: "guest-stop", target: "k3s-9", values: nil, want: "no VM named"},
		{kind: "guest-hang", target: "k3s-9", values: []string{"on"}, want: "no value but off"},
		{kind: "guest-crash", target: "k3s-9", values: []string{"off"}, want: "takes no value"},
		{kind: "ssh-wrong", target: "k3s-9", values: nil, want: "no VM named"},
		{kind: "qm-hang", target: "pve3", values: nil, want: "no host"},
		{kind: "clock-skew", target: "pve1", values: nil, want: "takes a DURATION"},
	} {
		err := l.Fault(c.kind, c.target, c.values...)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("fault %s %s %v: got %v, want %q", c.kind, c.target, c.values, err, c.want)
		}
	}
}
